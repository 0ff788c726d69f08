//! A task that never gets anywhere fails at a stated bound.

use super::{Coverage, Disturbance, JobKind, Run};
use crate::agent::Task;
use headroom_jobs::{
    interruptions::{MAX_INTERRUPTIONS, MAX_SUSPECT_INTERRUPTIONS},
    task::Outcome,
};
use std::time::Duration;

/// The number of starts, and why the job has failed, if `stop` meets each start.
fn until_failure(kind: JobKind, kills_leaders: bool, stop: impl Fn(&mut Task)) -> (usize, String) {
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
        let tasks = run.world.agents.iter_mut().flat_map(|agent| agent.tasks.values_mut());
        tasks.filter(|task| task.serves()).for_each(&stop);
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
