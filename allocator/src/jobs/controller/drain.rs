//! Tasks on a node that is drained. A service starts elsewhere before it ends there.

use super::{JobController, launch::NO_ROOM_AFTER};
use crate::jobs::snapshot::SeenTask;
use headroom_allocator_core::{
    command::Command,
    ids::{AgentId, TaskHandle},
};
use headroom_jobs::{
    job_state::{Stage, TaskEvent},
    restart::End,
};
use headroom_proto::v1::Peer;

/// A launch that runs on until its successor is well.
#[derive(Debug)]
pub(super) struct Left {
    at: usize,
    handle: TaskHandle,
    pub(super) peer: Option<(AgentId, Peer)>,
}

impl JobController {
    pub(super) fn leave(&mut self, at: usize, seen: &SeenTask) {
        let one = &self.job.tasks[at];
        let is_bound = self.job.stays || !one.data.is_empty() || one.hostnames.len() == 1;
        let moves = one.always && !one.outdated && !is_bound && self.job.gang.is_none();
        let serves = matches!(self.progress.stage(self.now, at), Stage::Healthy | Stage::Unhealthy);
        if moves && serves && seen.runs {
            self.left.push(Left { at, handle: seen.handle, peer: self.peer(at) });
            self.call(Command::HandOver(self.caller, seen.name.to_string()));
            self.instances[at].handle = Some(seen.handle);
            self.note(at, TaskEvent::Ended(End::Displaced), false);
        } else if self.progress.end(at) {
            self.kill(at, "its node is drained");
        }
    }

    pub(super) fn is_leaving(&self, handle: TaskHandle) -> bool {
        self.left.iter().any(|left| left.handle == handle)
    }

    /// They end together, because they may need one another. If the cluster has no room, the drain goes first.
    pub(super) fn end_left(&mut self) {
        let is_there = |left: &Left| {
            matches!(self.progress.stage(self.now, left.at), Stage::Healthy | Stage::Over(_))
        };
        let has_no_room = |left: &Left| self.has_waited(left.at) >= NO_ROOM_AFTER;
        if self.left.iter().all(is_there) || self.left.iter().any(has_no_room) {
            for left in std::mem::take(&mut self.left) {
                self.call(Command::OperatorKill(left.handle, None));
            }
        }
    }
}
