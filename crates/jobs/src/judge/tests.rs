use super::*;
use crate::{attempt::Facts, spec::CheckpointSpec};
use Verdict::{Cancelled, Failed, Interrupted, Succeeded};
use headroom_types::ids::FrameworkId;
use {Failure as F, Interruption as I, Reason as R, TaskState as S};

fn reported(state: TaskState, reason: Reason) -> Attempt {
    Attempt { reason, ..Attempt::new("task".into(), FrameworkId::from_number(1), state, 0) }
}

fn exited(code: i32) -> Attempt {
    let attempt = match code {
        0 => reported(S::Finished, R::None),
        _ => reported(S::Failed, R::CommandFailed),
    };
    Attempt { exit_code: Some(code), ..attempt }
}

fn with(facts: Facts, attempt: Attempt) -> Attempt {
    Attempt { facts, ..attempt }
}

fn after_memory_kill(mut attempt: Attempt) -> Attempt {
    attempt.usage.memory_kills = 1;
    attempt
}

fn plain(attempt: &Attempt) -> Verdict {
    judge(attempt, &TaskSpec::default(), Findings::default())
}

#[test]
fn exit_code_0_is_no_success_if_anything_is_known_to_be_incomplete() {
    assert_eq!(plain(&exited(0)), Succeeded);
    assert_eq!(plain(&after_memory_kill(exited(0))), Failed(F::MemoryLimit));
    let warned = Facts { was_warned: true, ..Facts::default() };
    assert_eq!(plain(&with(warned, exited(0))), Failed(F::StoppedEarly));
    let full = Facts { disk_was_full: true, ..Facts::default() };
    assert_eq!(plain(&with(full, exited(0))), Interrupted(I::DiskFull));
    let lacking = Findings { lacks_output: true, ..Findings::default() };
    assert_eq!(judge(&exited(0), &TaskSpec::default(), lacking), Failed(F::MissingOutput));
}

#[test]
fn an_incomplete_attempt_never_shows_as_finished() {
    for verdict in [Failed(F::MissingOutput), Failed(F::StoppedEarly), Interrupted(I::DiskFull)] {
        assert_ne!(verdict.status(S::Finished, R::None).0, S::Finished);
    }
}

#[test]
fn what_stops_a_task_from_outside_counts_more_than_its_exit_code() {
    for (state, reason, verdict) in [
        (S::Killed, R::Preempted, Interrupted(I::Preempted)),
        (S::Killed, R::AgentDraining, Interrupted(I::Drained)),
        (S::Lost, R::AgentLost, Interrupted(I::NodeLost)),
        (S::Lost, R::AgentRestarted, Interrupted(I::NodeRestarted)),
        (S::Lost, R::KilledByOperator, Interrupted(I::SupervisorLost)),
        (S::Killed, R::KilledByOperator, Cancelled(Cancellation::KilledByUser)),
        (S::Killed, R::KilledByFramework, Cancelled(Cancellation::StoppedByJob)),
    ] {
        for exit_code in [None, Some(0), Some(1), Some(checkpoint::EXIT_CODE)] {
            assert_eq!(plain(&Attempt { exit_code, ..reported(state, reason) }), verdict);
        }
    }
}

#[test]
fn the_cluster_excuses_only_the_failures_that_it_can_cause() {
    let full = Facts { disk_was_full: true, ..Facts::default() };
    let paused = Facts { was_paused: true, ..Facts::default() };
    let elsewhere = Facts { memory_ran_out_elsewhere: true, ..Facts::default() };
    let overdue = || reported(S::Failed, R::MaxCompletionTime);
    for (attempt, verdict) in [
        (with(full, exited(1)), Interrupted(I::DiskFull)),
        (with(full, overdue()), Failed(F::TimeLimit)),
        (with(paused, overdue()), Interrupted(I::Paused)),
        (with(paused, exited(0)), Succeeded),
        (with(paused, after_memory_kill(exited(137))), Failed(F::MemoryLimit)),
        (with(elsewhere, after_memory_kill(exited(0))), Interrupted(I::NodeOutOfMemory)),
    ] {
        assert_eq!(plain(&attempt), verdict, "{attempt:?}");
    }
    let starved = Findings { was_starved: true, ..Findings::default() };
    assert_eq!(judge(&overdue(), &TaskSpec::default(), starved), Interrupted(I::Starved));
    assert_eq!(judge(&exited(1), &TaskSpec::default(), starved), Failed(F::ExitCode));
}

#[test]
fn an_exit_code_or_signal_has_a_special_meaning_only_if_the_job_says_so() {
    let spec = TaskSpec {
        checkpoint: Some(CheckpointSpec::default()),
        requeue_signal: Some(12),
        time_limit_signal: Some(14),
        start_failure_signal: Some(29),
        ..TaskSpec::default()
    };
    let signalled =
        |signal| Attempt { signal: Some(signal), ..reported(S::Failed, R::CommandFailed) };
    for (attempt, usually, special) in [
        (exited(85), Failed(F::ExitCode), Interrupted(I::Checkpoint)),
        (signalled(12), Failed(F::Signal), Interrupted(I::Requeued)),
        (signalled(14), Failed(F::Signal), Failed(F::TimeLimit)),
        (signalled(29), Failed(F::Signal), Failed(F::CannotStart)),
    ] {
        assert_eq!(plain(&attempt), usually);
        assert_eq!(judge(&attempt, &spec, Findings::default()), special);
    }
}

#[test]
fn a_failed_start_counts_once_no_other_node_is_left() {
    let unstarted = reported(S::Failed, R::LaunchFailed);
    let untried = Findings { has_untried_node: true, ..Findings::default() };
    assert_eq!(judge(&unstarted, &TaskSpec::default(), untried), Interrupted(I::NodeUnsuitable));
    assert_eq!(plain(&unstarted), Failed(F::CannotStart));
    let refused = Attempt { signal: Some(29), ..reported(S::Failed, R::CommandFailed) };
    let spec = TaskSpec { start_failure_signal: Some(29), ..TaskSpec::default() };
    assert_eq!(judge(&refused, &spec, untried), Interrupted(I::NodeUnsuitable));
    let no_space = Attempt { cause: Some(Cause::NoSpace), ..unstarted.clone() };
    assert_eq!(plain(&no_space), Interrupted(I::NodeNotReady));
    let no_program = Attempt { exit_code: Some(127), ..unstarted };
    assert_eq!(judge(&no_program, &TaskSpec::default(), untried), Failed(F::CannotStart));
}
