//! Seats in a [`Queue`]: they have one share together. Within it, they are served by priority, then the oldest first.

use crate::{
    amounts::{
        ids::FrameworkId,
        resources::Amounts,
        scale::{Scale, Share},
        time::Time,
    },
    model::{
        framework_info::Queue,
        roles::{RoleSlot, WEIGHT_ONE},
        seat::{Seat, SeatSlot},
    },
};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

type Key = (RoleSlot, Arc<str>);
/// Of queues with equal shares, the one whose last offer is oldest comes first. So they take turns.
type Turn = (Time, Arc<str>);
type Position = (Reverse<i32>, FrameworkId);
/// Orders the seats whose queues have equal shares.
pub(crate) type Rank = (Turn, Position);

#[derive(Clone, Debug)]
struct Member {
    key: Key,
    held: Amounts,
    position: Position,
}

#[derive(Clone, Debug, Default)]
struct Entry {
    members: usize,
    held: Amounts,
    offered_at: Time,
    waiting: BTreeSet<(Position, SeatSlot)>,
    /// As it is listed in [`Queues::waiting`].
    listed: Option<(Share, Turn)>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Queues {
    members: BTreeMap<SeatSlot, Member>,
    entries: BTreeMap<Key, Entry>,
    /// By role: the queues with waiting seats.
    waiting: BTreeMap<RoleSlot, BTreeSet<(Share, Turn)>>,
}

impl Queues {
    /// Takes over what a slot holds now. Returns the roles whose queues have changed.
    pub(super) fn update(
        &mut self,
        slot: SeatSlot,
        seat: Option<&Seat>,
        is_waiting: bool,
        scale: &Scale,
    ) -> [Option<RoleSlot>; 2] {
        let left = self.leave(slot);
        let joined = seat.and_then(|seat| self.join(slot, seat, is_waiting));
        [left, joined].map(|key| {
            let key = key?;
            self.list(&key, scale);
            Some(key.0)
        })
    }

    fn leave(&mut self, slot: SeatSlot) -> Option<Key> {
        let Member { key, held, position } = self.members.remove(&slot)?;
        let entry = self.entries.get_mut(&key)?;
        (entry.members, entry.held) = (entry.members - 1, entry.held.minus(held));
        entry.waiting.remove(&(position, slot));
        Some(key)
    }

    fn join(&mut self, slot: SeatSlot, seat: &Seat, is_waiting: bool) -> Option<Key> {
        let Queue { name, priority } = seat.queue.as_ref()?;
        let (key, position) = ((seat.role, Arc::clone(name)), (Reverse(*priority), seat.framework));
        let entry = self.entries.entry(key.clone()).or_default();
        (entry.members, entry.held) = (entry.members + 1, entry.held.plus(seat.held));
        entry.offered_at = entry.offered_at.max(seat.offered_at);
        entry.waiting.extend(is_waiting.then_some((position, slot)));
        self.members.insert(slot, Member { key: key.clone(), held: seat.held, position });
        Some(key)
    }

    fn list(&mut self, key: &Key, scale: &Scale) {
        let Some(entry) = self.entries.get_mut(key) else { return };
        let waiting = self.waiting.entry(key.0).or_default();
        entry.listed.take().inspect(|listed| _ = waiting.remove(listed));
        entry.listed = (!entry.waiting.is_empty())
            .then(|| (scale.share(entry.held, WEIGHT_ONE), (entry.offered_at, Arc::clone(&key.1))));
        waiting.extend(entry.listed.clone());
        if waiting.is_empty() {
            self.waiting.remove(&key.0);
        }
        if entry.members == 0 {
            self.entries.remove(key);
        }
    }

    pub(super) fn has_waiting(&self, role: RoleSlot) -> bool {
        self.waiting.contains_key(&role)
    }

    /// The waiting seats of a role in their order, each with the share of its queue.
    pub(super) fn of_role(&self, role: RoleSlot) -> impl Iterator<Item = (Share, SeatSlot)> {
        self.waiting.get(&role).into_iter().flatten().flat_map(move |(share, (_, name))| {
            let entry = self.entries.get(&(role, Arc::clone(name)));
            entry.into_iter().flat_map(|entry| &entry.waiting).map(|(_, slot)| (*share, *slot))
        })
    }

    /// `None`: the seat is in no queue, or is not waiting.
    pub(super) fn place(&self, slot: SeatSlot) -> Option<(RoleSlot, Share, Rank)> {
        let Member { key, position, .. } = self.members.get(&slot)?;
        let entry = self.entries.get(key).filter(|it| it.waiting.contains(&(*position, slot)))?;
        let (share, turn) = entry.listed.clone()?;
        Some((key.0, share, (turn, *position)))
    }
}
