//! A job's record in words and as JSON, for `job list`, `job status`, `inspect` and `wait`.

use headroom_proto::v1::{
    ExitCause, JobCounts, JobRecord, JobResult, JobState, TaskAttempt, Verdict,
};
use serde::Serialize;

use crate::job_client::Target;
use crate::render::outcome::{self, RunOutcome};
use crate::render::output::Tone;
use crate::{duration, exit, render::state};

/// Times are in milliseconds since 1970.
#[derive(Debug, Serialize)]
pub(crate) struct Summary {
    number: u64,
    kind: String,
    state: String,
    /// Null: it has not finished.
    exit_code: Option<u32>,
    counts: Counts,
    failures: u32,
    /// Successful attempts of which the kernel has killed a process for lack of memory.
    memory_kills: u32,
    submitted_ms: u64,
    started_ms: Option<u64>,
    finished_ms: Option<u64>,
    next_start_ms: Option<u64>,
    last_attempt: Option<Attempt>,
    /// Why it has failed, if no attempt is to blame.
    problem: Option<String>,
    /// What its tasks have lacked: results of other jobs, or a part of a checkpoint.
    input_warnings: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Counts {
    total: u32,
    waiting: u32,
    running: u32,
    succeeded: u32,
    failed: u32,
    cancelled: u32,
}

#[derive(Debug, Serialize)]
pub(crate) struct Attempt {
    task_id: String,
    framework_id: String,
    start_id: String,
    hostname: String,
    container_id: String,
    state: String,
    reason: Option<String>,
    /// Null while it is active. The cause is null for a success too.
    verdict: Option<String>,
    cause: Option<String>,
    description: String,
    message: String,
    exit_code: Option<i32>,
    signal: Option<i32>,
    started_ms: Option<u64>,
    finished_ms: Option<u64>,
    cpu_seconds: Option<f64>,
    peak_memory_mib: Option<f64>,
    memory_kills: u64,
    results_expire_ms: Option<u64>,
    has_stored_results: bool,
    /// Why its results are only on its node.
    store_problem: Option<String>,
    time: Option<super::time_use::Record>,
}

impl From<&JobRecord> for Summary {
    fn from(job: &JobRecord) -> Self {
        let JobCounts { total, waiting, running, succeeded, failed, cancelled } =
            job.counts.unwrap_or_default();
        Self {
            number: job.number,
            kind: kind(job),
            state: job.state().word(),
            exit_code: job.result.as_ref().map(|result| result.exit_code),
            counts: Counts { total, waiting, running, succeeded, failed, cancelled },
            failures: job.failures,
            memory_kills: job.memory_kills,
            submitted_ms: job.submitted_ms,
            started_ms: job.started_ms,
            finished_ms: job.finished_ms,
            next_start_ms: job.next_start_ms,
            last_attempt: job.last_attempt.as_deref().cloned().map(Attempt::from),
            problem: job.result.as_ref().map(|it| it.problem.clone()).filter(|it| !it.is_empty()),
            input_warnings: job.input_warnings.clone(),
        }
    }
}

impl From<TaskAttempt> for Attempt {
    fn from(it: TaskAttempt) -> Self {
        Self {
            state: state::state_word(it.state),
            reason: state::reason_word(it.reason),
            verdict: (it.verdict() != Verdict::Unspecified)
                .then(|| word(it.verdict().as_str_name(), "VERDICT_")),
            cause: (it.exit_cause() != ExitCause::Unspecified)
                .then(|| word(it.exit_cause().as_str_name(), "EXIT_CAUSE_")),
            time: it.time_use.as_deref().map(Into::into),
            description: it.description,
            task_id: it.task_id,
            framework_id: it.framework_id,
            start_id: it.start_id,
            hostname: it.hostname,
            container_id: it.container_id,
            message: it.message,
            exit_code: it.exit_code,
            signal: it.signal,
            results_expire_ms: it.results_expire_ms,
            has_stored_results: it.has_stored_results,
            store_problem: Some(it.store_problem).filter(|it| !it.is_empty()),
            started_ms: it.started_ms,
            finished_ms: it.finished_ms,
            cpu_seconds: it.cpu_seconds,
            peak_memory_mib: it.peak_memory_mib,
            memory_kills: it.memory_kills,
        }
    }
}

pub(crate) fn kind(job: &JobRecord) -> String {
    word(job.kind().as_str_name(), "JOB_KIND_")
}

fn word(enum_value: &str, prefix: &str) -> String {
    enum_value.trim_start_matches(prefix).to_ascii_lowercase()
}

pub(crate) const fn tone(state: JobState) -> Tone {
    match state {
        JobState::Running => Tone::Good,
        JobState::Failing | JobState::Failed => Tone::Bad,
        JobState::Succeeded | JobState::Cancelled | JobState::Scheduled => Tone::Faint,
        _ => Tone::Attention,
    }
}

/// `4 succeeded, 1 failed`, without those of which there are none.
pub(crate) fn counts(counts: JobCounts) -> String {
    let JobCounts { waiting, running, succeeded, failed, cancelled, .. } = counts;
    let all = [
        (succeeded, "succeeded"),
        (failed, "failed"),
        (cancelled, "cancelled"),
        (running, "running"),
        (waiting, "waiting"),
    ];
    let some = all.into_iter().filter(|(count, _)| *count > 0);
    some.map(|(count, word)| format!("{count} {word}")).collect::<Vec<_>>().join(", ")
}

/// How a finished attempt has exited: `exit code 3`.
pub(crate) fn exit(attempt: &TaskAttempt) -> String {
    if attempt.continues {
        return "exit code 85, to go on from its checkpoint".to_owned();
    }
    let Some(ending) = outcome::of_attempt(attempt, false) else { return String::new() };
    ending.message.unwrap_or_else(|| format!("exit code {}", ending.code))
}

fn failures(job: &JobRecord) -> Option<String> {
    let last = job.last_attempt.as_deref()?;
    // It may have been preempted after the failures.
    let has_failed = last.verdict() == Verdict::Failed;
    let last = exit(last);
    Some(match (job.failures, has_failed) {
        (0, _) => return None,
        (1, true) => format!("failed once: {last}"),
        (1, false) => format!("failed once; a later attempt: {last}"),
        (count, true) => format!("failed {count} times, last: {last}"),
        (count, false) => format!("failed {count} times; a later attempt: {last}"),
    })
}

/// What there is to know besides the state: `failed 15 times, last: exit code 3; next start in 40s`.
pub(crate) fn details(job: &JobRecord) -> String {
    let next = job.next_start_ms.map(|at_ms| match job.state() {
        JobState::Failing => format!("next start in {}", duration::until(at_ms)),
        _ => format!("next start at {}", duration::local_time(at_ms)),
    });
    let last = job.last_attempt.as_deref().map(exit);
    let waits_for: Vec<_> = job.waits_for.iter().map(|earlier| &*earlier.name).collect();
    let first = match (job.state(), &job.result) {
        (JobState::Succeeded, _) => None,
        (JobState::Cancelled, _) => {
            Some(&job.cancelled_by).filter(|by| !by.is_empty()).map(|by| format!("by {by}"))
        }
        (_, Some(result)) if !result.problem.is_empty() => Some(result.problem.clone()),
        (_, Some(result)) => {
            Some(result.attempt.as_deref().map_or(format!("exit code {}", result.exit_code), exit))
        }
        _ if !waits_for.is_empty() => Some(format!("after {}", waits_for.join(", "))),
        (JobState::Scheduled | JobState::Paused, _) => last.map(|last| format!("last run: {last}")),
        _ => failures(job),
    };
    // An executor fails by its calls, while its worker succeeds.
    let is_single_failure = job.state() == JobState::Failed
        && job.counts.is_some_and(|it| it.total == 1)
        && job.result.as_ref().is_some_and(|it| it.problem.is_empty());
    let late_success = job
        .last_attempt
        .as_deref()
        .filter(|it| is_single_failure && it.verdict() == Verdict::Succeeded);
    let orphan = job
        .is_orphan
        .then(|| "the restored backup lacks it, so none of its tasks starts again".to_owned());
    let checkpoint = (!job.checkpoint_problem.is_empty())
        .then(|| format!("checkpoint of {}", job.checkpoint_problem));
    first
        .into_iter()
        .chain(late_success.map(|attempt| format!("it {}", attempt.description)))
        .chain(next)
        .chain(orphan)
        .chain(job.input_warnings.iter().cloned())
        .chain(checkpoint)
        .collect::<Vec<_>>()
        .join("; ")
}

/// Of a job or task in a final state, or after a job that has failed.
pub(crate) fn outcome(target: &Target) -> RunOutcome {
    let (job, counts) = (&target.job, target.job.counts.unwrap_or_default());
    let result = target.named_task().map_or(&job.result, |task| &task.result);
    let JobResult { exit_code, attempt, problem } = result.clone().unwrap_or_default();
    let code = u8::try_from(exit_code).unwrap_or(exit::RUN_FAILED);
    let of_attempt =
        attempt.as_ref().and_then(|it| Some((&it.task_id, outcome::of_attempt(it, false)?)));
    let by = if job.cancelled_by.is_empty() {
        String::new()
    } else {
        format!(" by {}", job.cancelled_by)
    };
    let message = |message: String| RunOutcome { code, message: Some(message), hint: None };
    let has_many = counts.total > 1 && !target.is_task;
    match (target.state(), of_attempt) {
        _ if !target.failed_dependency.is_empty() => RunOutcome {
            code: exit::RUN_FAILED,
            message: Some(target.failed_dependency.clone()),
            hint: Some(
                format!(
                    "it stays queued until that job is retried; `headroom job cancel {}` gives up",
                    job.number
                )
                .into(),
            ),
        },
        (JobState::Failed, _) if !problem.is_empty() => message(format!("has failed: {problem}")),
        (JobState::Succeeded, _) if !job.input_warnings.is_empty() => {
            message(format!("has succeeded, but {}", details(job)))
        }
        (JobState::Cancelled, _) if has_many => {
            message(format!("was cancelled{by}: {}", self::counts(counts)))
        }
        (JobState::Cancelled, Some(_)) if !by.is_empty() => message(format!("was killed{by}")),
        (JobState::Cancelled, None) => message(format!("was cancelled{by}")),
        (JobState::Failed, Some((task, ending))) if has_many => RunOutcome {
            hint: Some(format!("`headroom inspect {}` lists what failed", job.number).into()),
            ..message(format!(
                "has a task that failed: {task}{}; {}",
                ending.how(),
                self::counts(counts)
            ))
        },
        (_, Some((_, ending))) => RunOutcome { code, ..ending },
        (JobState::Failed, None) if code == exit::RUN_FAILED => {
            message("failed: no node has reported its exit".into())
        }
        (_, None) => RunOutcome { code, message: None, hint: None },
    }
}
