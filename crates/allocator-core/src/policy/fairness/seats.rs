//! The order of one account's seats. Each framework or service has a share of the account, and all batch jobs have one
//! together. These are a queue: they are served by priority, then the oldest first.

use crate::model::{
    scale::Share,
    seat::{MAX_SEATS, SeatSlot},
};
use headroom_types::{ids::FrameworkId, kind::KINDS, resources::Amounts};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, VecDeque},
};

/// Bits of the slot; a share takes less than those above, as nobody holds more than all there is
/// promised and once more as lent.
const SLOT_BITS: u32 = 16;

const _: () = assert!(MAX_SEATS <= 1 << SLOT_BITS, "a seat's slot has 16 bits");

/// With more different requests than this in a queue, its lower bound is not raised when one leaves.
const MAX_SIZES_COMPARED: usize = 32;

/// A seat's share and slot as one number: sets of those are half as large, and compare at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ByShare(u64);

impl ByShare {
    pub(super) fn new(share: Share, slot: SeatSlot) -> Self {
        Self(share.min(u64::MAX >> SLOT_BITS) << SLOT_BITS | u64::from(slot.0))
    }

    const fn share(self) -> Share {
        self.0 >> SLOT_BITS
    }

    pub(super) const fn slot(self) -> SeatSlot {
        SeatSlot((self.0 & ((1 << SLOT_BITS) - 1)) as u32)
    }
}

pub(crate) type Position = (Reverse<i32>, FrameworkId, SeatSlot);

/// How a seat is entered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Entry {
    /// It has demand, and a share of its own.
    Alone(Share),
    /// What it holds counts for the queue, also while it has no demand.
    Queued { held: Amounts, waiting: Option<(Position, Amounts)> },
}

#[derive(Clone, Debug, Default)]
pub(super) struct SeatOrder {
    /// By share and slot. Mostly the first one gets an offer and becomes the last, which a deque does at once.
    pub(super) alone: VecDeque<ByShare>,
    queue: BTreeSet<Position>,
    pub(super) queue_held: Amounts,
    pub(super) queue_share: Share,
    /// How many seats of the queue need at least these amounts.
    sizes: BTreeMap<[u64; KINDS], usize>,
    /// By kind: a lower bound of those.
    least: Amounts,
}

impl SeatOrder {
    pub(super) fn is_empty(&self) -> bool {
        self.alone.is_empty() && self.queue.is_empty()
    }

    /// Whether some seat of the queue might fit into `free`.
    pub(super) fn queue_may_fit(&self, free: Amounts) -> bool {
        !self.queue.is_empty() && self.least.fits_in(free)
    }

    #[inline]
    pub(super) fn replace(&mut self, slot: SeatSlot, old: Option<Entry>, new: Option<Entry>) {
        if let Some(Entry::Alone(share)) = old {
            let key = ByShare::new(share, slot);
            if self.alone.pop_front_if(|first| *first == key).is_none() {
                self.alone.remove(self.alone.partition_point(|other| *other < key));
            }
        }
        if let Some(Entry::Alone(share)) = new {
            let key = ByShare::new(share, slot);
            match self.alone.back().is_none_or(|last| *last < key) {
                true => self.alone.push_back(key),
                false => self.alone.insert(self.alone.partition_point(|other| *other < key), key),
            }
        }
        if matches!((old, new), (Some(Entry::Queued { .. }), _) | (_, Some(Entry::Queued { .. }))) {
            self.replace_queued(old, new);
        }
    }

    fn replace_queued(&mut self, old: Option<Entry>, new: Option<Entry>) {
        let queued = |entry| match entry {
            Some(Entry::Queued { held, waiting }) => (held, waiting),
            _ => (Amounts::ZERO, None),
        };
        let (old_held, old_waiting) = queued(old);
        let (new_held, new_waiting) = queued(new);
        self.queue_held = self.queue_held.minus(old_held).plus(new_held);
        if old_waiting == new_waiting {
            return;
        }
        if let Some((position, least)) = old_waiting {
            self.dequeue(position, least);
        }
        if let Some((position, least)) = new_waiting {
            self.least = if self.queue.is_empty() { least } else { self.least.min(least) };
            self.queue.insert(position);
            *self.sizes.entry(least.0).or_default() += 1;
        }
    }

    fn dequeue(&mut self, position: Position, least: Amounts) {
        self.queue.remove(&position);
        let Some(count) = self.sizes.get_mut(&least.0) else { return };
        *count -= 1;
        if *count > 0 {
            return;
        }
        self.sizes.remove(&least.0);
        if self.sizes.len() <= MAX_SIZES_COMPARED {
            let sizes = self.sizes.keys().copied().map(Amounts);
            self.least = sizes.reduce(Amounts::min).unwrap_or_default();
        }
    }

    pub(super) fn queue(&self) -> impl Iterator<Item = SeatSlot> {
        self.queue.iter().map(|(.., slot)| *slot)
    }

    /// The seats with demand in their order. At equal shares, the queue comes last.
    pub(super) fn iter(&self) -> impl Iterator<Item = SeatSlot> {
        let before = self.alone.partition_point(|seat| seat.share() <= self.queue_share);
        let after = self.alone.range(before..).map(|seat| seat.slot());
        self.alone.range(..before).map(|seat| seat.slot()).chain(self.queue()).chain(after)
    }
}
