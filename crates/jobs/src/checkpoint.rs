//! A directory that follows a task from one attempt to the next.
//!
//! It is saved at intervals while the task runs, and once more from the sandbox when the task has been stopped from
//! outside or has asked for that. So nobody who needs the resources back waits for it.

use crate::{attempt::Attempt, exit::Exit, stored::Archive};
use headroom_allocator_core::{
    ids::{AgentId, TaskHandle},
    tasks::Reason,
};
use serde::{Deserialize, Serialize};

/// As under HTCondor: the task has written a checkpoint, and wants to start again from it.
pub const EXIT_CODE: i32 = 85;
/// How many of a task's checkpoints are kept.
const GENERATIONS: usize = 2;
/// The next attempt waits at most so long for the checkpoint of the last one.
const MAX_WAIT_MS: u64 = 3_600_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    pub archive: Archive,
    /// The attempt that has written it.
    pub handle: TaskHandle,
    pub saved_ms: u64,
    /// The task was killed, perhaps while it wrote this.
    pub may_be_torn: bool,
}

/// A finished attempt whose directory is still to be saved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Awaited {
    pub handle: TaskHandle,
    pub agent: AgentId,
    /// The task has exited with [`EXIT_CODE`].
    pub is_requested: bool,
    pub until_ms: u64,
}

/// Of one task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Checkpoints {
    /// The newest last.
    pub saved: Vec<Checkpoint>,
    pub awaited: Option<Awaited>,
    /// Why the last upload has failed. Empty: it has not.
    pub problem: String,
}

impl Checkpoints {
    /// Returns whether it differs from the newest one.
    pub(crate) fn add(&mut self, checkpoint: Checkpoint) -> bool {
        self.problem.clear();
        if self.saved.last().is_some_and(|newest| newest.archive.id == checkpoint.archive.id) {
            return false;
        }
        // The task has gone on from the newest one, so that one was whole.
        self.saved.iter_mut().for_each(|earlier| earlier.may_be_torn = false);
        self.saved.push(checkpoint);
        self.saved.drain(..self.saved.len().saturating_sub(GENERATIONS));
        true
    }

    /// Takes an attempt's exit. Returns whether a failure is put down to a torn checkpoint, which is then dropped.
    pub(crate) fn exited(&mut self, attempt: &Attempt, exit: Exit, now_ms: u64) -> bool {
        let is_stopped = exit == Exit::Displaced
            || matches!(attempt.reason, Reason::MaxCompletionTime | Reason::MemoryLimit);
        let is_requested = attempt.exit_code == Some(EXIT_CODE);
        let place = attempt.handle.zip(attempt.agent).filter(|_| !attempt.container_id.is_empty());
        self.awaited = place.filter(|_| is_stopped || is_requested).map(|(handle, agent)| {
            Awaited { handle, agent, is_requested, until_ms: now_ms + MAX_WAIT_MS }
        });
        exit == Exit::Failed
            && !is_stopped
            && self.saved.pop_if(|newest| newest.may_be_torn).is_some()
    }
}
