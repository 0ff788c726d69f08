//! A task that never gets anywhere fails at a stated bound.

use super::{Coverage, Disturbance, JobKind, LOADING, Run};
use crate::agent::Task;
use headroom_jobs::{
    interruptions::{MAX_INTERRUPTIONS, MAX_SUSPECT_INTERRUPTIONS},
    task::Outcome,
};
use std::time::Duration;

/// The number of starts, and why the job has failed, if `stop` meets each start.
fn until_failure(kind: JobKind, kills_leaders: bool, stop: impl Fn(&mut Task)) -> (usize, String) {
    until_failure_of(kind, kills_leaders, |run| {
        let tasks = run.world.agents.iter_mut().flat_map(|agent| agent.tasks.values_mut());
        tasks.filter(|task| task.serves()).for_each(&stop);
    })
}

/// The same, if `disturb` follows each step.
fn until_failure_of(
    kind: JobKind,
    kills_leaders: bool,
    disturb: impl Fn(&mut Run<'_>),
) -> (usize, String) {
    let mut coverage = Coverage::new();
    let mut run = Run::new(0, None, &mut coverage).unwrap();
    run.world.step = Duration::from_millis(500);
    run.submit(kind).unwrap();
    loop {
        assert!(run.world.now < Duration::from_hours(3), "it starts again for ever");
        if kills_leaders && run.world.seed.per_mille(5) {
            run.world.doom_leader();
        }
        run.step().unwrap();
        disturb(&mut run);
        let job = run.world.leader.jobs.engine.job(1).unwrap();
        if let Some(result) = job.result() {
            assert_eq!(result.outcome, Outcome::Failed);
            return (run.sandboxes.len(), job.explain_failure().unwrap());
        }
    }
}

#[test]
fn a_task_that_is_interrupted_at_every_start_fails_with_that_cause() {
    for kind in [JobKind::Task, JobKind::CheckpointedTask] {
        let (starts, cause) =
            until_failure(kind, true, |task| _ = Disturbance::SignalThenExit85.stop(task));
        assert_eq!(starts, usize::from(MAX_INTERRUPTIONS));
        assert!(
            cause.ends_with("was preempted, and was given up after 100 interruptions"),
            "{cause}"
        );
    }
}

#[test]
fn a_task_that_may_exhaust_its_nodes_itself_fails_sooner() {
    for disturbance in
        [Disturbance::FullDisk, Disturbance::NodeOutOfMemory, Disturbance::FrozenUntilTimeLimit]
    {
        let (starts, cause) =
            until_failure(JobKind::Task, false, |task| _ = disturbance.stop(task));
        assert_eq!(starts, usize::from(MAX_SUSPECT_INTERRUPTIONS), "{cause}");
    }
}

#[test]
fn an_exit_with_85_that_nobody_has_asked_for_fails_without_a_checkpoint() {
    let (starts, cause) = until_failure(JobKind::CheckpointedTask, false, |task| task.exit(85));
    assert_eq!(starts, 1);
    assert!(cause.ends_with("the directory is empty"), "{cause}");
}

#[test]
fn a_program_that_saves_and_exits_with_85_at_once_does_not_start_for_ever() {
    let (starts, cause) = until_failure_of(JobKind::CheckpointedTask, false, |run| {
        for (handle, task) in run.world.agents.iter_mut().flat_map(|agent| &mut agent.tasks) {
            if task.serves()
                && let Some(sandbox) = run.sandboxes.get_mut(handle)
            {
                // Each checkpoint differs from the one before it.
                sandbox.done = LOADING + handle.number() % 2;
                task.exit(85);
            }
        }
    });
    assert_eq!(starts, usize::from(MAX_INTERRUPTIONS), "{cause}");
}
