//! A directory that follows a task from one attempt to the next.
//!
//! It is saved at intervals while the task runs, and once more from the sandbox when the task has been stopped from
//! outside or has asked for that. So nobody who needs the resources back waits for it.

use crate::{
    attempt::Attempt,
    sparse::is_default,
    stored::Archive,
    verdict::{Failure, Interruption, Verdict},
};
use headroom_types::ids::{AgentId, TaskHandle};
use serde::{Deserialize, Serialize};
use std::fmt;

/// As under HTCondor: the task has written a checkpoint, and wants to start again from it.
pub const EXIT_CODE: i32 = 85;
/// So many of a task's newest checkpoints are kept.
const GENERATIONS: usize = 2;
/// With the older ones that are more likely to be whole.
const MAX_CHECKPOINTS: usize = 4;
/// A checkpoint that may be torn is skipped when so many attempts have failed that started from it.
const MAX_FAILED_STARTS: u8 = 2;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    pub archive: Archive,
    /// The attempt that has written it.
    pub handle: TaskHandle,
    pub saved_ms: u64,
    /// The task has not asked for it, so it may have been in the middle of a save.
    pub may_be_torn: bool,
    /// How many of its files the task had open for writing. `None`: the task had exited.
    #[serde(default, skip_serializing_if = "is_default")]
    pub open_files: Option<u32>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub failed_starts: u8,
}

impl Checkpoint {
    fn is_usable(&self) -> bool {
        self.failed_starts < MAX_FAILED_STARTS && !self.archive.is_lost()
    }

    /// The lower, the more likely it is whole. A log that is always open raises all of a task's alike.
    fn risk(&self) -> u32 {
        match self.open_files {
            _ if !self.is_usable() => u32::MAX,
            _ if !self.may_be_torn => 0,
            Some(open_files) => open_files.saturating_add(1),
            None => u32::MAX - 1,
        }
    }
}

/// A finished attempt whose directory is still to be saved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Awaited {
    pub handle: TaskHandle,
    pub agent: AgentId,
    /// The task has exited with [`EXIT_CODE`], so it is not in the middle of a save.
    pub is_requested: bool,
}

impl Awaited {
    /// `None`: the attempt had no sandbox.
    pub(crate) fn of(attempt: &Attempt) -> Option<Self> {
        let is_requested = attempt.exit_code == Some(EXIT_CODE);
        let awaited = Self { handle: attempt.handle?, agent: attempt.agent?, is_requested };
        (!attempt.container_id.is_empty()).then_some(awaited)
    }
}

/// Why a task starts from less than it had saved, or from nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fallback {
    Torn,
    Lost,
    NodeLost,
    Expired,
}

impl fmt::Display for Fallback {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.write_str(match self {
            Self::Torn => {
                "a checkpoint was skipped: it may be half written, and the task failed twice on it"
            }
            Self::Lost => {
                "a checkpoint was skipped: neither the store nor its node has it any more"
            }
            Self::NodeLost => "a node was lost before it had uploaded the task's last checkpoint",
            Self::Expired => "its checkpoints have expired",
        })
    }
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
    /// What the last one that lacked anything has lacked, such as the target of a link.
    #[serde(skip_serializing_if = "is_default")]
    pub warning: String,
    #[serde(skip_serializing_if = "is_default")]
    pub fallback: Option<Fallback>,
    /// There were more than those in `saved`.
    #[serde(skip_serializing_if = "is_default")]
    had_more: bool,
}

impl Checkpoints {
    /// The one that the next attempt starts from.
    #[must_use]
    pub fn current(&self) -> Option<&Checkpoint> {
        self.saved.iter().rfind(|checkpoint| checkpoint.is_usable())
    }

    pub(crate) fn current_mut(&mut self) -> Option<&mut Checkpoint> {
        self.saved.iter_mut().rfind(|checkpoint| checkpoint.is_usable())
    }

    /// The newest one that the store has, also if it is skipped.
    #[must_use]
    pub fn newest_stored(&self) -> Option<&Checkpoint> {
        self.saved.iter().rfind(|checkpoint| checkpoint.archive.missing.is_none())
    }

    /// Whether the next attempt has to wait for the store.
    pub(crate) fn is_pending(&self) -> bool {
        self.awaited.is_some() || self.current().is_some_and(|it| it.archive.missing.is_some())
    }

    pub(crate) const fn has_files(&self) -> bool {
        self.awaited.is_some() || !self.saved.is_empty()
    }

    /// Returns whether it differs from the current one.
    pub(crate) fn add(&mut self, checkpoint: Checkpoint) -> bool {
        if let Some(same) = self.current_mut().filter(|it| it.archive.id == checkpoint.archive.id) {
            same.archive.missing = None;
            return false;
        }
        self.saved.push(checkpoint);
        let mut kept: Vec<Checkpoint> = Vec::new();
        for older in self.saved.drain(..).rev() {
            let is_safer = kept.iter().all(|newer| older.risk() < newer.risk());
            if kept.len() < GENERATIONS || is_safer && kept.len() < MAX_CHECKPOINTS {
                kept.insert(0, older);
            } else {
                self.had_more = true;
            }
        }
        self.saved = kept;
        true
    }

    /// Takes an attempt's exit. `is_stopped`: a user has cancelled or restarted its task. Returns whether a failure is
    /// put down to a torn checkpoint, and so uses no retry.
    pub(crate) fn exited(&mut self, attempt: &Attempt, is_stopped: bool) -> bool {
        use Failure as F;
        let is_saved = match attempt.verdict {
            // What the task has written may be cut short, and would replace a good checkpoint.
            Verdict::Interrupted(Interruption::DiskFull) => false,
            _ if is_stopped || attempt.exit_code == Some(EXIT_CODE) => true,
            Verdict::Succeeded => false,
            Verdict::Failed(failure) => matches!(
                failure,
                F::TimeLimit | F::StoppedEarly | F::MemoryLimit | F::MemoryGrowth | F::DiskLimit
            ),
            Verdict::Interrupted(_) | Verdict::Cancelled(_) => true,
        };
        // The sandbox of a task that has not started may have only a part of the last checkpoint.
        self.awaited = if is_saved && attempt.has_run() { Awaited::of(attempt) } else { None };
        let has_crashed = matches!(
            attempt.verdict,
            Verdict::Failed(F::ExitCode | F::Signal | F::MissingOutput | F::HealthCheck)
        );
        has_crashed && !is_saved && self.note_failed_start(attempt)
    }

    fn note_failed_start(&mut self, attempt: &Attempt) -> bool {
        let is_only = self.saved.iter().filter(|it| it.is_usable()).count() == 1;
        let had_more = self.had_more;
        let Some(current) = self.current_mut() else { return false };
        // A task fails rather than start from nothing, if it has come far or nothing suggests a torn file.
        let is_last_resort = is_only && (had_more || current.open_files == Some(0));
        if is_last_resort || !current.may_be_torn || Some(current.handle) == attempt.handle {
            return false;
        }
        current.failed_starts += 1;
        if !current.is_usable() {
            self.fallback = Some(Fallback::Torn);
        }
        true
    }

    /// A user has started the task again, perhaps with a repaired program.
    pub(crate) fn forget_failed_starts(&mut self) {
        for checkpoint in &mut self.saved {
            checkpoint.failed_starts = 0;
        }
        self.fallback.take_if(|fallback| *fallback == Fallback::Torn);
    }

    pub(crate) fn expire(&mut self) {
        *self = Self { fallback: Some(Fallback::Expired), ..Self::default() };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_types::{ids::FrameworkId, task_status::TaskState};

    /// Their IDs count from 0.
    fn with_open_files(counts: &[u32]) -> Checkpoints {
        let mut checkpoints = Checkpoints::default();
        for (id, &open_files) in counts.iter().enumerate() {
            checkpoints.add(Checkpoint {
                archive: Archive { id: id.to_string(), ..Archive::default() },
                handle: TaskHandle::from_number(1),
                saved_ms: 0,
                may_be_torn: true,
                open_files: Some(open_files),
                failed_starts: 0,
            });
        }
        checkpoints
    }

    /// What the attempts of a task that always fails start from, until a failure counts.
    fn starts(checkpoints: &mut Checkpoints) -> String {
        let mut failure =
            Attempt::new("t".into(), FrameworkId::from_number(1), TaskState::Failed, 0);
        failure.verdict = Verdict::Failed(Failure::ExitCode);
        let mut starts = String::new();
        loop {
            starts += checkpoints.current().map_or("-", |it| &it.archive.id);
            if !checkpoints.exited(&failure, false) {
                return starts;
            }
        }
    }

    #[test]
    fn half_written_checkpoints_never_cost_the_last_good_one() {
        assert_eq!(starts(&mut with_open_files(&[0, 0, 1, 1, 1, 1])), "55441");
        assert_eq!(starts(&mut with_open_files(&[1, 1, 2, 2, 2, 2])), "55441", "with an open log");
        assert_eq!(with_open_files(&[0, 1, 2, 3, 4, 5]).saved.len(), MAX_CHECKPOINTS);
    }

    #[test]
    fn a_failure_drops_no_checkpoint() {
        assert_eq!(
            starts(&mut with_open_files(&[0, 0])),
            "110",
            "it may be closed between two writes"
        );
        assert_eq!(starts(&mut with_open_files(&[1])), "00-");
        let mut far = with_open_files(&[1, 1, 1]);
        assert_eq!(starts(&mut far), "221");
        assert_eq!(far.fallback, Some(Fallback::Torn));
        far.forget_failed_starts();
        assert_eq!(starts(&mut far), "221");
    }
}
