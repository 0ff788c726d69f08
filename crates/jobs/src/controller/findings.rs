//! Gathers what the job knows about an attempt, and gives the attempt its verdict.

use super::nodes;
use crate::{
    attempt::{Attempt, OutputSet},
    context::Context,
    diagnosis::{Cause, Times},
    exit_wording::MADE_ROOM,
    job::Job,
    judge::{self, Findings},
    lent_sizes,
    sizing::growth::Growth,
    spec::TaskSpec,
    task::Outcome,
    verdict::{Failure, Interruption, Verdict},
};
use headroom_types::{task_status::Reason, time_use::TimeUse};

/// A task that so many nodes cannot start is taken to be wrong itself.
const MAX_UNSTARTABLE_ON: usize = 5;
/// A shorter freeze explains no failure.
const MIN_PAUSE_MS: u64 = 5_000;
/// A rank is killed as soon as another one has given up on it, which cuts its freeze short.
const MIN_PEER_PAUSE_MS: u64 = 1_000;
const LOST_PROCESS: &str = "the kernel killed one of its processes for lack of memory";
const SETUP_FAILED: &str = "it could not prepare its program; its error output has the reason";

/// For the attempt that the task at `position` waits for.
pub(super) fn judge_current(
    job: &mut Job,
    cx: &Context<'_>,
    position: usize,
    attempt: &mut Attempt,
    growth: Option<Growth>,
) {
    let memory = lent_sizes::exited(job, cx, position, attempt, growth);
    let is_wanted = job.is_live() && job.tasks.get(position).stop.is_none();
    let min_pause_ms = match attempt.reason {
        Reason::KilledByFramework => MIN_PEER_PAUSE_MS,
        _ => MIN_PAUSE_MS,
    };
    let has_not_started = attempt.reason == Reason::LaunchFailed
        || attempt.signal.is_some()
            && attempt.signal == job.spec().task(position).start_failure_signal;
    let findings = Findings {
        memory,
        was_frozen: frozen_ms(attempt) >= min_pause_ms && !job.spec().task(position).no_requeue,
        has_peers: job.spec().gang.is_some() && is_wanted,
        is_killed_only_for_drain: is_wanted && job.spec().hands_over(),
        was_starved: was_starved(job, attempt),
        has_untried_node: has_not_started
            && job.tasks.get(position).unstartable_on.len() + 1 < MAX_UNSTARTABLE_ON
            && nodes::has_other(job, cx, position, &attempt.hostname),
        ..Findings::default()
    };
    judge(job, Some(position), attempt, findings);
    let spec = job.spec().task(position);
    // A service runs until somebody stops it, and a pool's queue bounds the interruptions of each call.
    if let Verdict::Interrupted(interruption) = attempt.verdict
        && !spec.always
        && !spec.is_pool
    {
        let is_attended = job.spec().lease_ms.is_some();
        let interruptions = job.tasks.get(position).interruptions.plus(interruption, is_attended);
        job.tasks.update(position, |task| task.interruptions = interruptions);
        attempt.gave_up_after = interruptions.at_bound();
    }
}

/// For any attempt. `position` is `None` if the job has no specification.
pub(super) fn judge(job: &Job, position: Option<usize>, attempt: &mut Attempt, findings: Findings) {
    let unspecified = TaskSpec::default();
    let spec = position.map_or(&unspecified, |position| job.spec().task(position));
    let missing = position.map_or(OutputSet::NONE, |at| missing_outputs(job, at, attempt));
    let findings = Findings { lacks_output: missing != OutputSet::NONE, ..findings };
    let verdict = judge::judge(attempt, spec, findings);
    match verdict {
        Verdict::Failed(Failure::MissingOutput) => {
            let outputs = position.into_iter().flat_map(|at| job.required_outputs(at)).enumerate();
            let paths = outputs.filter(|(at, _)| missing.contains(*at)).map(|(_, it)| it.path);
            let paths = paths.collect::<Vec<_>>().join(", ");
            attempt.set_message(&match job.spec().gang {
                Some(_) => format!("no rank wrote {paths}"),
                None => format!("it wrote no {paths}"),
            });
        }
        Verdict::Failed(Failure::MemoryLimit) if attempt.reason != Reason::MemoryLimit => {
            attempt.set_message(LOST_PROCESS);
        }
        Verdict::Failed(Failure::CannotStart) if attempt.signal.is_some() => {
            attempt.set_message(SETUP_FAILED);
        }
        Verdict::Interrupted(Interruption::Preempted) if attempt.reason != Reason::Preempted => {
            attempt.set_message(MADE_ROOM);
        }
        _ => {}
    }
    attempt.set_verdict(verdict);
}

/// In most gangs one rank writes the results. So only the last rank to exit can lack an output, if all others do too.
fn missing_outputs(job: &Job, position: usize, attempt: &Attempt) -> OutputSet {
    if attempt.missing_outputs == OutputSet::NONE {
        return OutputSet::NONE;
    }
    let others = job.spec().gang_of(position).filter(|rank| *rank != position);
    others.fold(attempt.missing_outputs, |missing, rank| match job.tasks.get(rank).outcome() {
        Some(Outcome::Unused) => missing,
        Some(Outcome::Succeeded) => {
            let last = job.attempts.last_of(&job.spec().task_id(rank));
            last.map_or(OutputSet::NONE, |last| missing.intersection(last.missing_outputs))
        }
        _ => OutputSet::NONE,
    })
}

fn frozen_ms(attempt: &Attempt) -> u64 {
    attempt.time_use.as_ref().and_then(|time_use| time_use.frozen_ms).unwrap_or(0)
}

/// Backfill and operators count on a time limit, so it is never extended. A starved task starts again instead.
fn was_starved(job: &Job, attempt: &Attempt) -> bool {
    if attempt.reason != Reason::MaxCompletionTime && !attempt.facts.was_warned {
        return false;
    }
    let Some(times) = job.times_of(attempt) else { return false };
    // A task is also frozen for each of its own checkpoints.
    if !job.spec().has_checkpoints() && frozen_ms(attempt) >= MIN_PAUSE_MS.max(times.run_ms / 10) {
        return true;
    }
    // Only the time of its run counts, and a task that is frozen also looks idle.
    let time_use = TimeUse { idle_ms: 0, ..times.time_use };
    let of_run = Times { queued_ms: None, fetching_ms: None, lost_ms: 0, time_use, ..times };
    match of_run.diagnose().map(|diagnosis| diagnosis.cause) {
        Some(Cause::Guard | Cause::Frozen) => true,
        // A guaranteed task has got the CPUs that it has requested.
        Some(Cause::BusyCpus) => attempt.is_lent,
        _ => false,
    }
}
