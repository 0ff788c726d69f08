//! The outcomes of a framework's offers since this allocator started.

use headroom_allocator_core::{
    command::{Caller, Command},
    machine::Machine,
};
use headroom_types::ids::{FrameworkId, OfferId};

/// Offers by outcome; outstanding ones count in `sent` only.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Offers {
    pub(crate) sent: u64,
    pub(crate) accepted: u64,
    pub(crate) declined: u64,
    pub(crate) rescinded: u64,
}

/// A framework's answer to this many outstanding offers.
#[derive(Clone, Copy)]
pub(super) enum Answer {
    Accepted(u64),
    Declined(u64),
}

impl Answer {
    /// The answer that a command is, if it is one. Accepting to do nothing is declining.
    pub(super) fn of(machine: &Machine, command: &Command) -> Option<(FrameworkId, Self)> {
        let standing = |caller: &Caller, ids: &[OfferId]| {
            let own = |id: &&OfferId| {
                let offer = machine.state().offers.get(**id);
                offer.is_some_and(|offer| offer.framework == caller.framework)
            };
            ids.iter().filter(own).count() as u64
        };
        let (caller, ids, takes) = match command {
            Command::Accept { caller, offers: ids, actions, .. } => {
                let idle = actions.launches.is_empty() && actions.groups.is_empty();
                (caller, ids, !idle || !actions.operations.is_empty())
            }
            Command::Promote { caller, offers: ids, .. } => (caller, ids, true),
            Command::Decline { caller, offers: ids, .. } => (caller, ids, false),
            _ => return None,
        };
        let count = standing(caller, ids);
        let answer = if takes { Self::Accepted(count) } else { Self::Declined(count) };
        Some((caller.framework, answer)).filter(|_| count > 0)
    }
}

impl Offers {
    pub(super) const fn answered(&mut self, answer: Answer) {
        match answer {
            Answer::Accepted(count) => self.accepted += count,
            Answer::Declined(count) => self.declined += count,
        }
    }

    /// By Mesos' names.
    pub const fn named(self) -> [(&'static str, u64); 4] {
        [
            ("sent", self.sent),
            ("accepted", self.accepted),
            ("declined", self.declined),
            ("rescinded", self.rescinded),
        ]
    }
}
