//! Launches the tasks of an array in batches while they are so short that a launch would cost more than they do.
//!
//! A batch's tasks leave the window, and are stored with it before it is launched. Each update lists all that have
//! started. The last one that has started returns to the window unless it has succeeded, and those that will not start
//! are queued again.
//!
//! | what may fail | what follows |
//! |---|---|
//! | the allocator, before the launch | the next leader asks about the batch, hears that it is lost, and queues its tasks |
//! | the allocator, later | the agent repeats its update, and tasks that were counted have left the stored batch |
//! | the agent | the supervisor goes on, and the next agent reads its results |
//! | the supervisor | its current task is lost; the earlier ones have succeeded |
//! | the node | tasks whose success it has not reported run again: those of half a second |

use super::{JobController, updates::Heard};
use crate::{
    convert::task::container_status,
    jobs::{batch, placement, snapshot::SeenTask},
};
use headroom_allocator_core::{
    command::{Command, ExpectedAgent},
    effect::OfferMade,
    ids::AgentId,
    tasks::{TaskState, TaskStatus},
};
use headroom_proto::{
    jobs::{BATCH_TIME, MAX_BATCH_TASKS},
    v1::{self, JobTaskEnd},
};
use prost::Message as _;

/// Tasks that ran for longer than this are launched one by one.
const SHORT_MS: u64 = 100;
/// A smaller batch saves too little.
const LEAST_TASKS: usize = 2;
/// A batch takes at most this share of the queued tasks, so that a small array is spread over the nodes.
const MAX_SHARE: usize = 16;
/// Maximum size of what the tasks of a batch have of their own.
const MAX_BYTES: usize = 64 << 10;
/// A longer name of an array leaves no room for that of a batch.
const MAX_STEM_BYTES: usize = 200;

impl JobController {
    /// Asks what became of the batches that an earlier controller has stored.
    pub(super) fn reconcile_batches(&mut self) {
        let names = self.window.iter().flat_map(|window| window.array.batch_names());
        let names: Vec<_> = names.map(|name| (name, ExpectedAgent::Any)).collect();
        if !names.is_empty() {
            self.call(Command::Reconcile(self.caller, names));
        }
    }

    /// A node names a task's run time only if it could run such tasks in a batch.
    pub(super) fn note_run_time(&mut self, status: &TaskStatus) {
        let (Some(window), Some(agent)) = (&mut self.window, status.agent) else { return };
        if status.state == TaskState::Finished {
            let container = container_status(status.container.as_deref()).unwrap_or_default();
            match container.run_ms {
                Some(run_ms) if run_ms <= SHORT_MS => _ = window.run_ms.insert(agent, run_ms),
                Some(_) => _ = window.run_ms.remove(&agent),
                None => {}
            }
        }
    }

    fn batch_size(&self, agent: AgentId) -> Option<usize> {
        let window = self.window.as_ref().filter(|_| !self.may_borrow && self.may_launch())?;
        let template = window.array.template();
        let needs_disk = template.wanted.as_ref()?.resources.as_ref()?.disk_mib > 0.0;
        let fitting =
            BATCH_TIME.as_millis() as usize / (*window.run_ms.get(&agent)?).max(1) as usize;
        let bounds = [MAX_BATCH_TASKS, window.queued() / MAX_SHARE, window.array.batch_room()];
        let size = bounds.into_iter().fold(fitting, usize::min);
        let is_plain =
            template.max_running == 0 && !template.always && template.hostnames.is_empty();
        let has_name = template.task.as_ref()?.task_id.len() <= MAX_STEM_BYTES;
        (size >= LEAST_TASKS && is_plain && has_name && !needs_disk).then_some(size)
    }

    /// A batch with resources that it takes out of the offer. It begins with the tasks that are `due`.
    pub(super) fn launch_batch(
        &mut self,
        made: &OfferMade,
        offer: &mut v1::Offer,
        due: &mut Vec<usize>,
    ) -> Option<v1::TaskInfo> {
        let size = self.batch_size(made.agent)?;
        // A task that starts again has waited longer, and may need more memory.
        if due.iter().any(|at| !self.job.tasks[*at].never_launched) {
            return None;
        }
        let mut rest = offer.clone();
        let mut launch = placement::launch(self.window.as_ref()?.array.template(), &mut rest)?;
        let (mut positions, mut bytes) = (Vec::new(), 0);
        while positions.len() < size && bytes < MAX_BYTES {
            let position = match due.is_empty() {
                false => self.leave_window(due.remove(0)),
                true => self.window.as_mut()?.next_for_batch(),
            };
            let Some(position) = position else { break };
            let one = self.window.as_ref()?.batch_task(position);
            bytes += one.encoded_len();
            positions.push(position);
            launch.batch.push(one);
        }
        launch.task_id = self.window.as_mut()?.array.add_batch(&positions)?;
        (*offer, self.has_changed) = (rest, true);
        Some(launch)
    }

    /// The core spares a job's tasks on a drained node for a while, but nobody has to wait for a batch.
    pub(super) fn drain_batch(&mut self, seen: &SeenTask) {
        if seen.is_drained
            && self.window.as_ref().is_some_and(|it| it.array.batch(&seen.name).is_some())
        {
            self.kill_named(seen.name.to_string(), "its node is drained");
        }
    }

    /// Returns false if the update is about no batch of the job.
    pub(super) fn update_batch(&mut self, status: &TaskStatus, heard: &mut Heard) -> bool {
        let Some(window) = &mut self.window else { return false };
        let Some(mut open) = window.array.batch(&status.name) else { return false };
        let updates = batch::split(status, true, None).unwrap_or_default();
        let (has_exited, mut current, mut must_end) = (status.state.is_terminal(), None, false);
        if !has_exited && updates.is_empty() {
            return true;
        }
        for update in updates {
            let position = window.array.position(&update.status.name);
            let position = position.filter(|position| open.remove(position));
            match (position, update.status.state) {
                (Some(position), TaskState::Finished) => window.finish(position),
                (Some(position), _) => current = Some((position, update.status)),
                (None, state) => must_end |= !state.is_terminal(),
            }
        }
        open.into_iter().for_each(|position| window.queue_again(position));
        if !has_exited && let Some(agent) = status.agent {
            window.run_ms.remove(&agent);
        }
        let running = current.as_ref().map(|(position, _)| *position).filter(|_| !has_exited);
        window.array.set_batch(&status.name, running, has_exited);
        self.has_changed = true;
        if let Some((position, status)) = current {
            let one = window.array.member(position);
            must_end |= one.end() != JobTaskEnd::Unspecified || one.outdated;
            if has_exited && one.end() == JobTaskEnd::Unspecified {
                self.enter_window(position);
                self.update(TaskStatus { uuid: None, ..status }, heard);
            }
        }
        if must_end && !has_exited {
            self.kill_named(status.name.clone(), "its task was cancelled or retried");
        }
        true
    }
}
