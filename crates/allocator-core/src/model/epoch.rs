//! Epochs tell the terms of all allocators of a cluster apart, in every id and order.

use crate::model::record::Record;
use headroom_types::ids::MAX_EPOCH;
use std::time::Duration;

/// Ids and agents may bring epochs up to this one. What others say never uses up the rest.
pub const MAX_HEARD_EPOCH: u32 = MAX_EPOCH / 2;

const DAY: Duration = Duration::from_secs(24 * 3_600);
/// The day of Unix time from which first epochs count: 2026-01-01.
const FIRST_DAY: u64 = 20_454;
/// Later days count as this one, in 2048: a wrong clock leaves half of the epochs that can be heard of.
const LAST_DAY: u64 = FIRST_DAY + (MAX_HEARD_EPOCH as u64 / 2) / EPOCHS_A_DAY as u64;
/// Registries that begin on one day draw one of this many epochs, so two of them rarely share one.
const EPOCHS_A_DAY: u32 = 128;

/// The epoch of a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Epoch {
    /// Larger than those of all terms before it.
    pub number: u32,
    /// Whoever got an id in this epoch or later is in the registry, or was removed. Of others, a
    /// registry that was lost may have known.
    pub complete_since: u32,
}

/// An epoch of a registry that was never lost.
impl From<u32> for Epoch {
    fn from(number: u32) -> Self {
        Self { number, complete_since: 1 }
    }
}

impl Epoch {
    /// An empty registry begins its first epoch above this one. Before it, the cluster may have had
    /// another registry, whose frameworks can still return: no new one may get their ids.
    /// `unix`: the date; `chance`: any number, which tells registries of one day apart.
    #[must_use]
    pub fn before_first(unix: Duration, chance: u32) -> u32 {
        let day = (unix.as_secs() / DAY.as_secs()).clamp(FIRST_DAY, LAST_DAY) - FIRST_DAY;
        u32::try_from(day).unwrap_or_default() * EPOCHS_A_DAY + chance % EPOCHS_A_DAY
    }

    /// The epoch after `last`, above `heard` and above all ids in `records`. `is_complete`: the
    /// registry lacks nothing that an allocator made durable. `None`: no epoch is left.
    #[must_use]
    pub fn after(
        last: Option<Self>,
        records: &[Record],
        heard: u32,
        is_complete: bool,
    ) -> Option<Self> {
        let in_ids = records.iter().map(Record::epoch).max().unwrap_or(0);
        let newest = last.map_or(0, |last| last.number).max(in_ids).max(heard);
        let number = newest.checked_add(1).filter(|number| *number <= MAX_EPOCH)?;
        let complete_since =
            last.filter(|_| is_complete).map_or(number, |last| last.complete_since);
        Some(Self { number, complete_since })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::command::FrameworkInfo;
    use headroom_types::ids;

    #[test]
    fn an_epoch_begins_above_all_that_was_heard_of() {
        let first = Epoch::after(None, &[], 0, true).expect("one is left");
        assert_eq!(first, Epoch { number: 1, complete_since: 1 });
        let second = Epoch::after(Some(first), &[], 0, true);
        assert_eq!(second, Some(Epoch { number: 2, complete_since: 1 }));
        let lost = Epoch::after(Some(first), &[], 7, false);
        assert_eq!(lost, Some(Epoch { number: 8, complete_since: 8 }));
        let id = ids::FrameworkId::from_number(ids::number(9, 3));
        let records = [Record::Framework(id, FrameworkInfo::default().into())];
        let above = Epoch::after(Some(first), &records, 0, true);
        assert_eq!(above, Some(Epoch { number: 10, complete_since: 1 }));
        assert_eq!(Epoch::after(Some(MAX_EPOCH.into()), &[], 0, true), None);
    }

    #[test]
    fn each_empty_registry_begins_with_an_epoch_of_its_own() {
        let today = (FIRST_DAY as u32 + 300) * DAY;
        let first = |unix, chance| Epoch::before_first(unix, chance);
        assert!(first(today, 0) < first(today, EPOCHS_A_DAY - 1));
        assert!(first(today, u32::MAX) < first(today + DAY, 0));
        assert_eq!(first(Duration::ZERO, 0), 0, "the clock was never set");
        assert!(first(Duration::MAX, u32::MAX) <= MAX_HEARD_EPOCH / 2 + EPOCHS_A_DAY);
    }
}
