//! An array with checkpoints and results runs while tasks are preempted, nodes are cut off, uploads fail and leaders die.
//!
//! | what fails | what each side then believes |
//! |---|---|
//! | a leader, before an answer is durable | the next one finds the upload due in the job's records, and orders it again |
//! | a link, during an upload | the leader takes the order for failed, and the node forgets it |
//! | a link, for so long that its tasks are lost | the node still uploads for attempts that are superseded; that is ignored |

use crate::{Planted, Violation, descriptions, leader::AGENT_TIMEOUT, world::World};
use headroom_jobs::{
    engine::{Packed, Upload, UploadKind, UploadOrder, Uploaded},
    stored::Archive,
};
use headroom_proto::v1::{Checkpointing, FrameworkInfo, JobTask};
use headroom_types::{
    ids::TaskHandle,
    resources::Amounts,
    task_status::{Reason, TaskState},
};
use std::{collections::BTreeMap, time::Duration};

const TASKS: u32 = 6;
/// The steps of work of each task.
const WORK: u64 = 600;
const STORM: Duration = Duration::from_secs(60);
const LONGEST: Duration = Duration::from_secs(1_200);

/// One attempt's work.
#[derive(Debug)]
struct Sandbox {
    task: String,
    done: u64,
}

#[derive(Debug, Default)]
struct Run {
    planted: Option<Planted>,
    sandboxes: BTreeMap<TaskHandle, Sandbox>,
    /// For each task, the work that its next attempt must find.
    owed: BTreeMap<String, u64>,
    /// Each with the epoch of its leader.
    orders: Vec<(u32, UploadOrder)>,
    /// Without it, no preempted task may lose any work.
    loses_nodes: bool,
    resumed: usize,
}

/// Returns how many attempts have begun with a checkpoint.
pub(crate) fn run(seed: u64, planted: Option<Planted>) -> Result<usize, Violation> {
    let mut world = World::new(seed, 3, Amounts::of(300, 64_000_000), planted)?;
    world.advance()?;
    let checkpoint = Some(Checkpointing { directory: "state".into(), interval_ms: 2_000 });
    let array = JobTask { checkpoint, ..descriptions::array(TASKS, "train") };
    world.leader.submit(
        "root",
        FrameworkInfo {
            outputs: vec!["model".into()],
            ..descriptions::framework(None, vec![array])
        },
    )?;
    let mut run = Run { planted, loses_nodes: seed % 2 == 1, ..Run::default() };
    while stored_results(&world) < TASKS as usize {
        if world.now >= LONGEST {
            return Err(Violation::NotSettled { right: stored_results(&world), wrong: None });
        }
        if world.now < STORM {
            run.break_something(&mut world);
        }
        world.advance()?;
        run.work(&mut world)?;
        run.upload(&mut world);
    }
    Ok(run.resumed)
}

fn stored_results(world: &World) -> usize {
    world.leader.jobs.engine.job(1).map_or(0, |job| job.manifest().files("job").count())
}

impl Run {
    fn break_something(&mut self, world: &mut World) {
        if world.seed.per_mille(5) {
            world.doom_leader();
        }
        let at = world.seed.below(world.agents.len());
        if world.seed.per_mille(5) {
            world
                .cut(at, if self.loses_nodes { AGENT_TIMEOUT * 2 } else { Duration::from_secs(2) });
        }
        let victim = world.agents[at].tasks.iter_mut().find(|(_, task)| task.serves());
        if let Some((handle, task)) = victim.filter(|_| world.seed.per_mille(20)) {
            task.end(TaskState::Killed, Reason::Preempted);
            let sandbox = self.sandboxes.get(handle).filter(|_| !self.loses_nodes);
            self.owed.extend(sandbox.map(|it| (it.task.clone(), it.done)));
        }
    }

    fn work(&mut self, world: &mut World) -> Result<(), Violation> {
        for (handle, task) in world.agents.iter_mut().flat_map(|agent| &mut agent.tasks) {
            let name = &task.held.name;
            if !self.sandboxes.contains_key(handle) {
                let found = task
                    .input
                    .as_ref()
                    .and_then(|uri| uri.rsplit(':').next()?.parse().ok())
                    .unwrap_or(0);
                let owed = self.owed.insert(name.clone(), found).unwrap_or(0);
                if found < owed {
                    return Err(Violation::WorkLost { task: name.clone(), found, owed });
                }
                self.resumed += usize::from(found > 0);
                self.sandboxes.insert(*handle, Sandbox { task: name.clone(), done: found });
            }
            if let Some(sandbox) = self.sandboxes.get_mut(handle).filter(|_| task.serves()) {
                sandbox.done += 1;
                if sandbox.done >= WORK {
                    task.exit(0);
                }
            }
        }
        Ok(())
    }

    fn answer(&self, kind: UploadKind, upload: &Upload) -> Uploaded {
        let done = self.sandboxes.get(&upload.handle).map_or(0, |sandbox| sandbox.done);
        let archive = |path: &str| Archive {
            path: path.to_owned(),
            id: done.to_string(),
            ..Archive::default()
        };
        match (kind, self.planted) {
            (UploadKind::Output, _) => Uploaded::Output(None),
            (UploadKind::LastCheckpoint, Some(Planted::LastCheckpointSkipped)) => {
                Uploaded::Unchanged
            }
            (UploadKind::Results, Some(Planted::ResultsRefused)) => {
                Uploaded::Refused("no space".into())
            }
            _ => Uploaded::Archives(Packed {
                archives: upload.paths.iter().map(|path| archive(&path.name)).collect(),
                version: done + 1,
                ..Packed::default()
            }),
        }
    }

    fn upload(&mut self, world: &mut World) {
        for order in world.finished_uploads(&mut self.orders) {
            let has_failed =
                !world.is_linked(order.agent) || (world.now < STORM && world.seed.per_mille(200));
            let answer = |upload| {
                if has_failed {
                    Uploaded::Failed("away".into())
                } else {
                    self.answer(order.kind, upload)
                }
            };
            let answers = order.uploads.iter().map(answer).collect();
            world.answer_upload(order, answers);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_saved_work_is_lost_and_all_results_are_stored() {
        let resumed =
            (0..20).map(|seed| run(seed, None).unwrap_or_else(|it| panic!("seed {seed}: {it}")));
        assert!(resumed.sum::<usize>() > 50);
    }

    #[test]
    fn planted_bugs_are_found() {
        assert!(matches!(
            run(0, Some(Planted::LastCheckpointSkipped)),
            Err(Violation::WorkLost { .. })
        ));
        assert!(matches!(run(0, Some(Planted::ResultsRefused)), Err(Violation::NotSettled { .. })));
        assert!((0..10).any(|seed| run(seed, Some(Planted::NothingStored)).is_err()));
    }
}
