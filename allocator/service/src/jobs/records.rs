//! Jobs, tasks and attempts as the wire has them, as far as the caller may see them.

mod results;
mod times;
mod verdict;

pub use results::{manifest_out, origin_out};
pub use times::{statistics_out, times_out};

use super::spec::{self, MAX_SINGLE_TASKS, after_out, dependency_out};
use crate::convert::{
    amounts::amounts_out,
    task::{reason_out, state_out, state_seen},
    time_use::time_use_in,
};
use headroom_allocator_core::machine::State;
use headroom_client::exit_code;
use headroom_jobs::{
    attempt::{Attempt, BatchTask, Cause, Container, Facts, MpiAbort, Usage},
    engine::{Engine, ResolveError, Selected, Viewer},
    job::{Counts, Job, JobState, Launch, TaskView},
    rows,
    spec::Kind,
    task::Outcome,
    verdict::{Interruption, Verdict},
};
use headroom_proto::v1;
use headroom_types::{
    ids::TaskHandle,
    task_status::{Eviction, TaskState},
};
use prost::Message as _;
use std::collections::BTreeSet;

/// Maximum number of attempts that are listed of one task: the latest.
const MAX_LISTED_ATTEMPTS: usize = 20;
/// Maximum number of tasks that one page looks at for a filter.
const MAX_SCANNED: usize = 10_000;
/// A page of tasks ends when their rows and results have this size, so that it fits into a message.
const MAX_PAGE_ROW_BYTES: usize = 1 << 20;
const MAX_NODES: usize = 10;
const SIGTERM: i32 = 15;
const CAUSES: [(Cause, v1::FailureCause); 4] = [
    (Cause::UnknownUser, v1::FailureCause::UnknownUser),
    (Cause::NoSpace, v1::FailureCause::NoSpace),
    (Cause::InputUnavailable, v1::FailureCause::InputUnavailable),
    (Cause::DiskLimit, v1::FailureCause::DiskLimit),
];
pub(crate) const KINDS: [(Kind, v1::JobKind); 6] = [
    (Kind::Task, v1::JobKind::Task),
    (Kind::Service, v1::JobKind::Service),
    (Kind::Array, v1::JobKind::Array),
    (Kind::Cron, v1::JobKind::Cron),
    (Kind::Gang, v1::JobKind::Gang),
    (Kind::Compose, v1::JobKind::Compose),
];

pub(super) fn container_in(status: v1::ContainerStatus) -> Container {
    let batch_task = |task: v1::BatchTaskStatus| {
        let v1::BatchTaskStatus {
            task_id,
            container_id,
            started_ms,
            succeeded_ms,
            cpu_seconds,
            peak_memory_mib,
            cpu_wait_seconds,
        } = task;
        let usage = Usage { cpu_seconds, cpu_wait_seconds, peak_memory_mib, memory_kills: 0 };
        BatchTask { task_id, container_id, started_ms, succeeded_ms, usage }
    };
    let v1::ContainerStatus {
        cpu_seconds, cpu_wait_seconds, peak_memory_mib, memory_kills, ..
    } = status;
    Container {
        cause: CAUSES.iter().find(|(_, wire)| *wire == status.cause()).map(|(cause, _)| *cause),
        id: status.container_id,
        time_use: status.time_use.as_deref().map(time_use_in),
        usage: Usage { cpu_seconds, cpu_wait_seconds, peak_memory_mib, memory_kills },
        results_kept_s: status.results_kept_s,
        facts: Facts {
            was_warned: status.was_warned,
            disk_was_full: status.disk_was_full,
            was_paused: status.was_paused,
            memory_ran_out_elsewhere: status.memory_ran_out_elsewhere,
        },
        missing_outputs: status.missing_outputs.into_iter().collect(),
        mpi_abort: status.mpi_abort.map(|v1::MpiAbort { rank, code }| MpiAbort { rank, code }),
        eviction: match status.evicted_disk_mib {
            Some(held_mib) => {
                Some(Eviction::DiskSpace { held_mib, held_inodes: status.evicted_inodes })
            }
            None => status.evicted_by_owner.then_some(Eviction::ByOwner),
        },
        run_ms: status.run_ms,
        batch: status.batch.into_iter().map(batch_task).collect(),
        image_id: status.image_id,
        has_anonymous_volumes: status.has_own_volumes,
        can_overlap: status.can_overlap,
        reports_health: status.reports_health,
        endpoint: Some((status.peer_key, status.peer_port)).filter(|(key, _)| !key.is_empty()),
    }
}

pub(crate) const fn state_of(state: JobState) -> v1::JobState {
    match state {
        JobState::Waiting => v1::JobState::Waiting,
        JobState::Scheduled => v1::JobState::Scheduled,
        JobState::Paused => v1::JobState::Paused,
        JobState::Running => v1::JobState::Running,
        JobState::Failing => v1::JobState::Failing,
        JobState::Cancelling => v1::JobState::Cancelling,
        JobState::Finished(Outcome::Succeeded) => v1::JobState::Succeeded,
        JobState::Finished(Outcome::Failed) => v1::JobState::Failed,
        JobState::Finished(Outcome::Cancelled | Outcome::Unused) => v1::JobState::Cancelled,
    }
}

pub(super) fn kind_out(kind: Kind) -> i32 {
    KINDS.iter().find(|(own, _)| *own == kind).map_or(0, |(_, wire)| (*wire).into())
}

const fn end_out(outcome: Option<Outcome>) -> v1::JobTaskEnd {
    match outcome {
        None => v1::JobTaskEnd::Unspecified,
        Some(Outcome::Succeeded) => v1::JobTaskEnd::Succeeded,
        Some(Outcome::Failed) => v1::JobTaskEnd::Failed,
        Some(Outcome::Cancelled | Outcome::Unused) => v1::JobTaskEnd::Stopped,
    }
}

fn text(id: Option<impl ToString>) -> String {
    id.map(|id| id.to_string()).unwrap_or_default()
}

/// Messages name programs and files.
pub fn attempt_out(job: &Job, attempt: &Attempt, with_message: bool) -> v1::TaskAttempt {
    let Usage { cpu_seconds, cpu_wait_seconds, peak_memory_mib, memory_kills } = attempt.usage;
    let (verdict, exit_cause) = verdict::verdict_out(attempt.verdict);
    let mut wire = v1::TaskAttempt {
        task_id: attempt.task_id.clone(),
        framework_id: attempt.framework.to_string(),
        start_id: text(attempt.handle),
        agent_id: text(attempt.agent),
        hostname: attempt.hostname.clone(),
        container_id: attempt.container_id.clone(),
        started_ms: attempt.started_ms,
        finished_ms: Some(attempt.finished_ms),
        state: state_out(attempt.state).into(),
        reason: reason_out(attempt.reason).into(),
        message: if with_message { attempt.message.clone() } else { String::new() },
        exit_code: attempt.exit_code,
        signal: attempt.signal,
        cpu_seconds,
        cpu_wait_seconds,
        peak_memory_mib,
        memory_kills,
        results_expire_ms: attempt.results_expire_ms,
        continues: attempt.verdict == Verdict::Interrupted(Interruption::Checkpoint),
        verdict: verdict.into(),
        exit_cause: exit_cause.into(),
        description: if with_message { attempt.explain() } else { attempt.describe() },
        advice: attempt.advice().unwrap_or_default().to_owned(),
        mpi_abort: attempt.mpi_abort.map(|MpiAbort { rank, code }| v1::MpiAbort { rank, code }),
        cause: CAUSES
            .iter()
            .find(|(cause, _)| Some(*cause) == attempt.cause)
            .map_or(0, |(_, wire)| (*wire).into()),
        resources: (!attempt.request.is_zero()).then(|| amounts_out(attempt.request)),
        revocable: attempt.is_lent,
        time_use: job.times_of(attempt).as_ref().map(times_out),
        ..v1::TaskAttempt::default()
    };
    if let Some(result) = attempt.handle.and_then(|it| job.results.find(&attempt.task_id, Some(it)))
    {
        results::add_to_attempt(job, result, with_message, &mut wire);
    }
    wire
}

fn active_attempt(
    state: &State,
    job: &Job,
    (handle, launch): (TaskHandle, &Launch),
) -> Option<v1::TaskAttempt> {
    let task = state.tasks.by_handle.get(&handle)?;
    // It has not exited for its job before its last update has come.
    let seen = Some(state_seen(state, task)).filter(|seen| !seen.is_terminal());
    let times = job.times_so_far(state, handle, launch);
    Some(v1::TaskAttempt {
        time_use: times.as_ref().map(times_out),
        cpu_seconds: times.map(|it| it.cpu_seconds),
        peak_memory_mib: times.and_then(|it| it.peak_memory_mib),
        task_id: launch.task_id.clone(),
        framework_id: task.framework.to_string(),
        start_id: handle.to_string(),
        agent_id: launch.agent.to_string(),
        hostname: launch.node.hostname.clone(),
        started_ms: launch.started_ms,
        state: state_out(
            seen.unwrap_or(launch.started_ms.map_or(TaskState::Staging, |_| TaskState::Running)),
        )
        .into(),
        resources: Some(amounts_out(task.request.amounts)),
        revocable: task.revocable,
        ..v1::TaskAttempt::default()
    })
}

/// As `headroom wait` would return it.
pub fn exit_code_of(job: &Job, attempt: &Attempt) -> u32 {
    result_out(job, Outcome::Failed, Some(attempt), true, false).exit_code
}

/// `has_started`: something has run, so that a cancellation counts as a kill.
fn result_out(
    job: &Job,
    outcome: Outcome,
    attempt: Option<&Attempt>,
    has_started: bool,
    with_message: bool,
) -> v1::JobResult {
    let attempt = attempt.map(|attempt| Box::new(attempt_out(job, attempt, with_message)));
    let status = attempt.as_ref().and_then(|attempt| attempt.terminal_status());
    let (exit_code, attempt) = match (outcome, status.map(|status| exit_code::of(&status))) {
        (Outcome::Succeeded, _) => (0, attempt),
        // A success before a retry or a restart says nothing about a task that was cancelled later.
        (Outcome::Cancelled, None | Some(0)) if has_started => {
            (exit_code::of_signal(SIGTERM), None)
        }
        (_, None | Some(0)) => (exit_code::UNKNOWN, None),
        (_, Some(code)) => (code, attempt),
    };
    let problem = match outcome {
        Outcome::Failed if with_message => job.header().problem.clone(),
        _ => String::new(),
    };
    v1::JobResult { exit_code: exit_code.into(), attempt, problem }
}

pub(super) fn job_result(job: &Job, with_message: bool) -> Option<v1::JobResult> {
    let (result, header) = (job.result()?, job.header());
    let own = result_out(
        job,
        result.outcome,
        result.attempt.as_ref(),
        header.started_ms.is_some(),
        with_message,
    );
    let reported = header.reported_exit_code.filter(|code| *code != own.exit_code);
    Some(reported.map_or(own, |exit_code| v1::JobResult { exit_code, ..v1::JobResult::default() }))
}

#[must_use]
pub fn job_out(job: &Job, viewer: &Viewer) -> v1::JobRecord {
    let (header, summary, sees_all) =
        (job.header(), job.summary().clone(), viewer.sees_all_of(job));
    let Counts { total, running, succeeded, failed, cancelled } = job.counts();
    let waiting = total.saturating_sub(running + succeeded + failed + cancelled);
    let launches = job.launches.values().filter(|_| !job.is_finished());
    let nodes: BTreeSet<_> = launches.map(|launch| &launch.node.hostname).collect();
    v1::JobRecord {
        number: header.number,
        name: summary.name,
        owner: summary.owner,
        kind: kind_out(summary.kind),
        state: state_of(job.state()).into(),
        counts: Some(v1::JobCounts { total, waiting, running, succeeded, failed, cancelled }),
        result: job_result(job, sees_all),
        framework_id: text(header.frameworks.last()),
        role: summary.role,
        user: summary.user,
        principal: summary.principal,
        command: if sees_all { summary.command } else { String::new() },
        submitted_ms: header.submitted_ms,
        started_ms: header.started_ms,
        finished_ms: job.result().map(|result| result.finished_ms),
        next_start_ms: job.next_start_ms(),
        waits_for: job.waits_for().map(dependency_out).collect(),
        last_attempt: job
            .attempts
            .last()
            .map(|attempt| Box::new(attempt_out(job, attempt, sees_all))),
        nodes: nodes.into_iter().take(MAX_NODES).cloned().collect(),
        outputs: if sees_all { summary.outputs } else { Vec::new() },
        optional_outputs: if sees_all { summary.optional_outputs } else { Vec::new() },
        cancelled_by: header.cancelled_by.clone(),
        failures: job.failures(),
        priority: summary.priority,
        labels: summary.labels,
        is_failing: false,
        held_by: header.held_by.clone().unwrap_or_default(),
        max_running: job.spec().any_array().map(|array| array.max_running.unwrap_or(0) as u32),
        columns: if sees_all { job.spec().columns.clone() } else { Vec::new() },
        memory_kills: header.memory_kills,
        gang_restarts: header.gang_restarts,
        rolled_back: if sees_all { header.rolled_back.clone() } else { String::new() },
        is_orphan: header.is_orphan,
        input_warnings: if sees_all { job.input_warnings() } else { Vec::new() },
        checkpoint_problem: match job.checkpoint_problems().next() {
            Some((task_id, problem)) if sees_all => format!("{task_id}: {problem}"),
            _ => String::new(),
        },
        is_spread: job.has_spec() && !job.spec().on_one_node,
        task_resources: None,
        revocable: false,
    }
}

/// For `ListJobsRequest::with_requests`.
pub fn add_request(state: &State, engine: &Engine, record: &mut v1::JobRecord) {
    let Some(job) = engine.job(record.number).filter(|job| job.has_spec()) else { return };
    if let Some(framework) = job.framework.and_then(|id| state.frameworks.get(&id)) {
        record.task_resources = Some(amounts_out(job.request(0)));
        record.revocable = framework.info.accepts_revocable;
    }
}

#[must_use]
#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map`")]
pub fn task_out(state: &State, job: &Job, task: TaskView<'_>, viewer: &Viewer) -> v1::TaskRecord {
    let sees_all = viewer.sees_all_of(job);
    let latest: Vec<_> = job.attempts.of_task(&task.id).rev().take(MAX_LISTED_ATTEMPTS).collect();
    let finished = latest.iter().rev().map(|attempt| attempt_out(job, attempt, sees_all));
    let row = task.position.and_then(|position| job.rows().get(position)).filter(|_| sees_all);
    let checkpoints =
        task.position.and_then(|at| job.tasks.get(at).checkpoints.as_ref()).filter(|_| sees_all);
    let checkpoint = checkpoints.map(|checkpoints| results::checkpoint_out(checkpoints));
    let results = if sees_all { results::of_task(job, &task.id) } else { Vec::new() };
    let JobState::Finished(outcome) = task.state else {
        let attempts =
            finished.chain(task.launch.and_then(|it| active_attempt(state, job, it))).collect();
        return v1::TaskRecord { checkpoint, results, ..live_task(job, &task, row, attempts) };
    };
    let of_job = job_result(job, sees_all)
        .filter(|_| job.summary().kind == Kind::Task && job.counts().total == 1);
    let result = of_job
        .unwrap_or_else(|| result_out(job, outcome, latest.first().copied(), false, sees_all));
    v1::TaskRecord {
        result: Some(result),
        checkpoint,
        results,
        ..live_task(job, &task, row, finished.collect())
    }
}

/// Without the job's specification, only the ID of a task tells its index: `NAME-INDEX`, or `NAME-INDEX.RANK`.
fn index_in_id(job: &Job, task_id: &str) -> Option<u32> {
    let numbers = task_id.strip_prefix(&job.summary().name)?.strip_prefix('-')?;
    numbers.split('.').next()?.parse().ok()
}

fn live_task(
    job: &Job,
    task: &TaskView<'_>,
    row: Option<&String>,
    attempts: Vec<v1::TaskAttempt>,
) -> v1::TaskRecord {
    let (spec, has_columns) = (job.spec(), !job.spec().columns.is_empty());
    let index = match task.position {
        Some(position) => spec.index(position),
        None if job.header().is_orphan => index_in_id(job, &task.id),
        None => None,
    };
    v1::TaskRecord {
        task_id: task.id.clone(),
        index,
        rank: task.position.filter(|_| spec.is_gang_array()).map(|at| spec.rank(at) as u32),
        service: text(task.position.map(|position| &spec.task(position).service.name)),
        state: state_of(task.state).into(),
        attempts,
        result: None,
        checkpoint: None,
        results: Vec::new(),
        next_start_ms: task.next_start_ms,
        failures: task
            .position
            .and_then(|position| job.tasks.get(position).failures)
            .map_or(0, |it| it.count),
        line: row.filter(|_| !has_columns).cloned(),
        cells: row
            .filter(|_| has_columns)
            .into_iter()
            .flat_map(|row| rows::cells(row))
            .map(str::to_owned)
            .collect(),
        details: task.position.filter(|_| index.is_none()).map(|position| details(job, position)),
    }
}

fn details(job: &Job, position: usize) -> v1::JobTaskState {
    let (spec, task) = (job.spec().task(position), job.tasks.get(position));
    let earlier = job.waits_for().map(|dependency| v1::After {
        task_id: dependency.name.clone(),
        milestone: v1::Milestone::Succeeded.into(),
        is_optional: false,
    });
    v1::JobTaskState {
        task_id: job.spec().task_id(position),
        service: spec.service.name.clone(),
        after: earlier.chain(spec.after.iter().map(after_out)).collect(),
        failures: task.counted_failures,
        recent_failures: task.failures.map(|failures| v1::RecentFailures {
            count: failures.count,
            reason: reason_out(failures.last_reason).into(),
            exit_code: failures.last_exit_code,
            next_start_ms: job.next_start_of(position),
        }),
        end: end_out(task.outcome()).into(),
        next_ms: task.cron.and_then(|cron| if cron.is_in_run { Some(0) } else { cron.next_ms }),
        outdated: task.is_outdated(),
        cpus_follow_use: spec.cpus_follow_use,
        memory_follows_use: spec.memory_follows_use,
        is_on_trial: spec.former.is_some(),
        home: text(job.home(position)),
    }
}

/// The job's description, with the progress that the wire has there.
pub fn specification_with_progress(job: &Job) -> v1::FrameworkInfo {
    let mut framework = spec::specification(job);
    let described = framework.job.iter_mut().flat_map(|described| &mut described.tasks);
    for ((first, spec), one) in job.spec().groups().zip(described) {
        if spec.indices.is_some() {
            one.ends = (first..first + spec.count())
                .map(|at| end_out(job.tasks.get(at).outcome()) as u8)
                .collect();
            continue;
        }
        let v1::JobTaskState { failures, end, next_ms, outdated, recent_failures, .. } =
            details(job, first);
        let task = job.tasks.get(first);
        let learned = task.learned.clone().unwrap_or_default();
        let (learnt_cpus, learnt_memory_mib, memory_mib) =
            (learned.cpus, learned.memory_mib, task.grown_memory_mib);
        let has_own_volumes = job.has_anonymous_volumes(first);
        let used = v1::UsedVolumes {
            names: learned.volumes,
            has_anonymous: learned.has_anonymous_volumes,
        };
        *one = v1::JobTask {
            used_volumes: Some(used).filter(|used| used.has_anonymous || !used.names.is_empty()),
            failures,
            end,
            next_ms,
            outdated,
            recent_failures,
            learnt_cpus,
            learnt_memory_mib,
            memory_mib,
            has_own_volumes,
            ..one.clone()
        };
    }
    framework
}

/// Adds a job to what operators see of its framework. Of a large array, that lists only the tasks that are launched or
/// have not succeeded.
pub fn add_to_framework(job: &Job, framework: &mut v1::FrameworkState) {
    let count = job.tasks.count();
    let is_shown = |position: &usize| {
        let task = job.tasks.get(*position);
        count <= MAX_SINGLE_TASKS
            || task.is_active()
            || task.outcome().is_some_and(|it| it != Outcome::Succeeded)
    };
    framework.job_tasks =
        (0..count).filter(is_shown).take(MAX_SINGLE_TASKS).map(|at| details(job, at)).collect();
    framework.job_tasks_omitted = (count - framework.job_tasks.len()) as u32;
    let names = [&job.summary().principal, &job.spec().submitter, &job.summary().user];
    framework.job_owner = text(names.into_iter().find(|name| !name.is_empty()));
    framework.job_is_spread = !job.spec().on_one_node;
    framework.job_undone.clone_from(&job.header().rolled_back);
}

/// # Errors
/// The selector names nothing that the caller sees, or only a job of another user.
pub fn resolve(
    engine: &Engine,
    viewer: &Viewer,
    selector: &v1::JobSelector,
) -> Result<Selected, ResolveError> {
    let v1::JobSelector { name, number, framework_id, task_id, .. } = selector;
    let (job, named) = match (number, framework_id.as_str()) {
        (0, "") if task_id.is_empty() => return engine.resolve(viewer, name),
        (0, "") => (engine.job(engine.resolve(viewer, name)?.number), name.clone()),
        (0, id) => (id.parse().ok().and_then(|id| engine.of_framework(id)), id.to_owned()),
        _ => (engine.job(*number), number.to_string()),
    };
    let job = job.filter(|job| [0, job.header().submitted_ms].contains(&selector.submitted_ms));
    match job.filter(|job| viewer.sees(job.summary())) {
        None => Err(ResolveError::Unknown(named)),
        Some(job) if task_id.is_empty() => Ok(Selected { number: job.number(), task_id: None }),
        Some(job) if job.task(task_id).is_some() => {
            Ok(Selected { number: job.number(), task_id: Some(task_id.clone()) })
        }
        Some(_) => Err(ResolveError::Unknown(format!("{named} with a task {task_id:?}"))),
    }
}

/// `None`: the job is gone.
pub fn describe(
    state: &State,
    engine: &Engine,
    viewer: &Viewer,
    selected: &Selected,
) -> Option<v1::GetJobResponse> {
    let job = engine.job(selected.number)?;
    let task = selected.task_id.as_ref().map_or_else(|| job.only_task(), |id| job.task(id));
    Some(v1::GetJobResponse {
        job: Some(job_out(job, viewer)),
        task: task.map(|task| task_out(state, job, task, viewer)),
        is_task: selected.task_id.is_some(),
        failed_dependency: engine.explain_failed_dependency(job, viewer).unwrap_or_default(),
        ..v1::GetJobResponse::default()
    })
}

/// At most `most` tasks from the position `page` on, in one of `states` unless that is empty.
pub fn list_tasks(
    state: &State,
    (job, viewer): (&Job, &Viewer),
    states: &[i32],
    (page, most): (usize, usize),
) -> v1::ListJobTasksResponse {
    let (mut listed, mut row_bytes) = (v1::ListJobTasksResponse::default(), 0);
    for (scanned, task) in job.task_views(page).enumerate() {
        if listed.tasks.len() == most || scanned == MAX_SCANNED || row_bytes > MAX_PAGE_ROW_BYTES {
            listed.next_page = (page + scanned) as u64;
            break;
        }
        if states.is_empty() || states.contains(&state_of(task.state).into()) {
            row_bytes +=
                task.position.and_then(|position| job.rows().get(position)).map_or(0, String::len);
            let record = task_out(state, job, task, viewer);
            row_bytes += record.results.iter().map(|it| it.encoded_len()).sum::<usize>();
            listed.tasks.push(record);
        }
    }
    listed
}

/// At most `most` jobs.
#[must_use]
pub fn list(
    engine: &Engine,
    viewer: &Viewer,
    request: &v1::ListJobsRequest,
    (most, now_ms): (usize, u64),
) -> v1::ListJobsResponse {
    let search = request.search.to_lowercase();
    let below = if request.page == 0 { u64::MAX } else { request.page };
    let preceding = |number: u64| {
        engine.all_below(number.saturating_add(1)).next().filter(|_| request.or_preceding)
    };
    let named: BTreeSet<_> = request
        .numbers
        .iter()
        .map(|number| preceding(*number).map_or(*number, Job::number))
        .collect();
    let jobs: Box<dyn Iterator<Item = &Job>> = match request.all {
        _ if !named.is_empty() => {
            Box::new(named.range(..below).rev().filter_map(|number| engine.job(*number)))
        }
        _ if !request.name.is_empty() => {
            Box::new(engine.namesakes(&request.name).filter(|job| job.number() < below))
        }
        true => Box::new(engine.all_below(below)),
        false => Box::new(engine.unfinished_below(below)),
    };
    let is = |wanted: &str, has: &str| wanted.is_empty() || wanted == has;
    let mut jobs = jobs.filter(|job| {
        let summary = job.summary();
        is(&request.owner, &summary.owner)
            && is(&request.name, &summary.name)
            && (request.label.is_empty() || summary.labels.contains_key(&request.label))
            && job
                .result()
                .is_none_or(|result| request.all && result.finished_ms >= request.finished_since_ms)
            && (search.is_empty() || summary.name.to_lowercase().contains(&search))
            && (request.kinds.is_empty() || request.kinds.contains(&kind_out(summary.kind)))
            && (request.states.is_empty() || request.states.contains(&state_of(job.state()).into()))
            && (!request.only_failing || job.is_failing(now_ms))
            && viewer.sees(summary)
    });
    let page = jobs
        .by_ref()
        .take(most)
        .map(|job| v1::JobRecord { is_failing: job.is_failing(now_ms), ..job_out(job, viewer) });
    v1::ListJobsResponse {
        jobs: page.collect(),
        next_page: jobs.next().map_or(0, |next| next.number() + 1),
    }
}
