//! A node leaves with results that it has not uploaded.

use super::{job, pass, world};
use crate::{agent::STEADY, descriptions, world::World};
use headroom_allocator_core::command::Command;
use headroom_jobs::{
    engine::{Packed, RESULT_RETURN_TIME, Retry, Upload, UploadKind, Uploaded},
    job::JobState,
    stored::Archive,
    task::Outcome,
};
use headroom_proto::v1::JobTask;
use headroom_types::ids::AgentId;
use std::time::Duration;

const TASKS: u32 = 6;
const SUCCEEDED: JobState = JobState::Finished(Outcome::Succeeded);

/// Job 1 has succeeded on two nodes, of which the first uploads nothing. Job 2 takes its results.
struct Pipeline {
    world: World,
    silent: AgentId,
}

impl Pipeline {
    fn start(no_requeue: bool) -> Self {
        let mut world = world(2);
        let array = JobTask { no_requeue, ..descriptions::array(TASKS, STEADY) };
        let mut source = descriptions::framework(None, vec![array]);
        source.name = "run-part".into();
        source.outputs.push("out".into());
        source
            .job
            .iter_mut()
            .flat_map(|job| &mut job.tasks)
            .flat_map(|it| &mut it.wanted)
            .for_each(|wanted| {
                wanted.resources.get_or_insert_default().cpus = 1.0;
            });
        world.leader.submit("root", source).expect("a job");
        let mut consumer = descriptions::framework(None, vec![descriptions::task("sum", STEADY)]);
        consumer.name = "run-sum".into();
        consumer.job.get_or_insert_default().inputs_from.push(1);
        world.leader.submit("root", consumer).expect("a job");
        pass(&mut world, 1);
        let silent = world.agents[0].id.expect("a node");
        let mut pipeline = Self { world, silent };
        pipeline.pass(Duration::from_secs(20));
        assert_eq!(job(&pipeline.world, 1).state(), SUCCEEDED);
        assert!((1..TASKS as usize).contains(&pipeline.only_copies()));
        pipeline
    }

    fn only_copies(&self) -> usize {
        self.world.leader.jobs.engine.results_only_on(self.silent).count()
    }

    fn starts(&self) -> usize {
        job(&self.world, 1).attempts.count()
    }

    fn remove_node(&mut self) {
        self.world.cut(0, Duration::from_hours(9));
        self.world.leader.decide(Command::MarkGone(self.silent)).expect("a node");
    }

    fn pass(&mut self, time: Duration) {
        let until = self.world.now + time;
        while self.world.now < until {
            pass(&mut self.world, 1);
            let changed = self.world.leader.change(|jobs, core| {
                jobs.repeat_lost_tasks(core);
                for order in jobs.engine.take_uploads(core.now.time, 64, |it| it != self.silent) {
                    let answers = order.uploads.iter().map(|it| stored(order.kind, it)).collect();
                    jobs.engine.uploaded(core.now, order, answers);
                }
                Ok(())
            });
            changed.expect("a leader");
        }
    }
}

fn stored(kind: UploadKind, upload: &Upload) -> Uploaded {
    if kind == UploadKind::Output {
        return Uploaded::Output(None);
    }
    let archive =
        Archive { path: "out".into(), id: upload.handle.to_string(), ..Archive::default() };
    Uploaded::Archives(Packed { archives: vec![archive], ..Packed::default() })
}

#[test]
fn the_tasks_of_a_removed_node_run_again_at_once() {
    let mut pipeline = Pipeline::start(false);
    let lost = pipeline.only_copies();
    pipeline.remove_node();
    pipeline.pass(Duration::from_secs(30));
    assert_eq!(pipeline.starts(), TASKS as usize + lost);
    assert_eq!([1, 2].map(|number| job(&pipeline.world, number).state()), [SUCCEEDED; 2]);
}

#[test]
fn a_lost_node_has_time_to_return_and_its_tasks_then_run_again_once() {
    let mut pipeline = Pipeline::start(false);
    let lost = pipeline.only_copies();
    pipeline.world.cut(0, Duration::from_hours(9));
    pipeline.pass(RESULT_RETURN_TIME);
    assert_eq!(pipeline.starts(), TASKS as usize);
    pipeline.pass(RESULT_RETURN_TIME * 2);
    assert_eq!(pipeline.starts(), TASKS as usize + lost);
    assert_eq!(job(&pipeline.world, 2).state(), SUCCEEDED);
}

#[test]
fn tasks_that_may_start_only_once_wait_for_a_retry_of_what_has_failed() {
    let mut pipeline = Pipeline::start(true);
    let lost = pipeline.only_copies();
    pipeline.remove_node();
    pipeline.pass(Duration::from_secs(30));
    assert_eq!(pipeline.starts(), TASKS as usize);
    assert_eq!(job(&pipeline.world, 2).state(), JobState::Finished(Outcome::Failed));
    let retried =
        pipeline.world.leader.change(|jobs, core| jobs.retry(core, (1, &Retry::Failed), None));
    assert_eq!(retried.expect("a retry").len(), lost);
}
