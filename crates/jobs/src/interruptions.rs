//! The bound on a task's interruptions, so that nothing starts again for ever.

use crate::verdict::Interruption;
use serde::{Deserialize, Serialize};

/// A task fails at this interruption, unless it has saved a new checkpoint in between.
pub const MAX_INTERRUPTIONS: u16 = 100;
/// The same for those that it may have caused itself. Each of them can cost a node's disk, its memory or a whole time limit.
pub const MAX_SUSPECT_INTERRUPTIONS: u16 = 5;

/// Since the task last made progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interruptions {
    all: u16,
    suspect: u16,
}

impl Interruptions {
    pub(crate) const NONE: Self = Self { all: 0, suspect: 0 };

    /// `is_attended`: somebody waits in the foreground, and wants to hear soon of a node that is not ready.
    pub(crate) const fn plus(self, interruption: Interruption, is_attended: bool) -> Self {
        let is_suspect = interruption.may_be_own_fault()
            || is_attended && matches!(interruption, Interruption::NodeNotReady);
        Self {
            all: self.all.saturating_add(1),
            suspect: self.suspect.saturating_add(is_suspect as u16),
        }
    }

    /// Their number, if that has reached a bound.
    pub(crate) fn at_bound(self) -> Option<u16> {
        (self.all >= MAX_INTERRUPTIONS || self.suspect >= MAX_SUSPECT_INTERRUPTIONS)
            .then_some(self.all)
    }
}
