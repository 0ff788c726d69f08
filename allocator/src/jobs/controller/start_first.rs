//! Replaces an instance start-first: its old launch gives up the task's ID, and serves until the new one is healthy.
//!
//! | what may fail | what follows |
//! |---|---|
//! | the new launch | the old one serves on, until a launch of the earlier description is healthy |
//! | the node has no capacity for both | the old one is killed first |
//! | somebody submits the job again | the core lists the old launch, and the next controller goes on with it |
//! | the allocator | the next leader kills the old launch at once, as for a stop-first replacement |

use super::JobController;
use crate::jobs::{snapshot::HandedOver, task_updates};
use headroom_allocator_core::{
    command::Command,
    ids::{AgentId, TaskHandle},
};
use headroom_jobs::{
    job_state::{Stage, TaskEvent},
    restart::End,
};
use headroom_proto::v1::{Overlap, Peer};
use std::time::Duration;

/// How long a replacement waits for capacity beside the old launch.
const CAPACITY_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for the requests that the old launch has taken last.
const DRAIN: Duration = Duration::from_secs(1);

/// An old launch that has not exited.
#[derive(Debug)]
pub(super) struct Replaced {
    /// `None`: the job has no such task any more.
    at: Option<usize>,
    handle: TaskHandle,
    pub(super) peer: Option<(AgentId, Peer)>,
    /// Since when its successor is healthy.
    relieved_at: Option<Duration>,
    is_killed: bool,
}

impl JobController {
    /// Begins to replace the tasks whose turn it is.
    pub(super) fn replace_outdated(&mut self) {
        let is_healthy = |at: &usize| self.progress.stage(self.now, *at) == Stage::Healthy;
        let overlapping = (0..self.instances.len()).filter(|at| self.instances[*at].can_overlap);
        let serving: Vec<_> = overlapping.filter(is_healthy).collect();
        while let Some(at) = self.progress.replace_next(self.now) {
            match self.instances[at]
                .handle
                .filter(|_| serving.contains(&at) && self.may_overlap(at))
            {
                Some(handle) => self.start_first(at, handle),
                None => self.kill(at, "its description has changed"),
            }
        }
    }

    /// Whether the task's present description allows that.
    fn may_overlap(&self, at: usize) -> bool {
        let instance =
            task_updates::docker(&self.job.tasks[at]).and_then(|docker| docker.instance.as_ref());
        instance.is_some_and(|instance| instance.overlap() != Overlap::Unspecified)
    }

    fn start_first(&mut self, at: usize, handle: TaskHandle) {
        let peer = self.peer(at).map(|(agent, peer)| (agent, Peer { is_well: true, ..peer }));
        self.replaced.push(Replaced {
            at: Some(at),
            handle,
            peer,
            relieved_at: None,
            is_killed: false,
        });
        self.call(Command::HandOver(
            self.caller,
            task_updates::name(&self.job.tasks[at]).to_owned(),
        ));
        self.note(at, TaskEvent::Ended(End::Displaced), false);
    }

    /// Follows the core's list, which also has the launches that an earlier controller has handed over.
    pub(super) fn sync_replaced(&mut self, listed: &[HandedOver]) {
        self.replaced.retain(|old| listed.iter().any(|one| one.handle == old.handle));
        for &HandedOver { ref name, handle } in listed {
            if !self.is_leaving(handle) && self.replaced.iter().all(|old| old.handle != handle) {
                let at = self.by_name.get(&**name).copied();
                self.replaced.push(Replaced {
                    at,
                    handle,
                    peer: None,
                    relieved_at: None,
                    is_killed: false,
                });
            }
        }
    }

    pub(super) fn kill_replaced(&mut self) {
        let mut replaced = std::mem::take(&mut self.replaced);
        for old in replaced.iter_mut().filter(|old| !old.is_killed) {
            let stage = old.at.map(|at| self.progress.stage(self.now, at));
            old.relieved_at =
                (stage == Some(Stage::Healthy)).then(|| old.relieved_at.unwrap_or(self.now));
            let is_in_the_way =
                |at| !self.may_overlap(at) || self.has_waited(at) >= CAPACITY_TIMEOUT;
            old.is_killed = old.relieved_at.is_some_and(|since| self.now >= since + DRAIN)
                || matches!(stage, Some(Stage::Over(_)))
                || old.at.is_none_or(is_in_the_way);
            if old.is_killed || old.relieved_at.is_some() {
                old.peer = None;
            }
            if old.is_killed {
                self.call(Command::OperatorKill(old.handle, None));
            }
        }
        self.replaced = replaced;
    }

    /// Whether an old launch of the task still holds resources.
    pub(super) fn has_predecessor(&self, at: usize) -> bool {
        self.replaced.iter().any(|old| old.at == Some(at))
    }

    /// Whether a job on one node stays there although no task has a place: its new images were pulled there.
    pub(super) fn is_redeploying(&self) -> bool {
        let is_changing =
            !self.replaced.is_empty() || self.job.tasks.iter().any(|one| one.former.is_some());
        is_changing && (0..self.job.tasks.len()).all(|at| self.has_waited(at) < CAPACITY_TIMEOUT)
    }
}
