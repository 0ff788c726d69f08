//! How much of something that all users share one of them may take.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// Three quarters of what the other users leave. A sole user gets most of it, and the next one still gets some.
pub const fn max_share(own: u64, free: u64) -> u64 {
    let available = own.saturating_add(free);
    available - available / 4
}

/// Counts streams, of which each place `P` serves at most `capacity` at once. Clones share the counts.
#[derive(Clone, Debug)]
pub struct Slots<P> {
    capacity: u64,
    /// By place and user.
    taken: Arc<Mutex<BTreeMap<P, BTreeMap<String, u64>>>>,
}

/// It is free again when it is dropped.
#[derive(Debug)]
pub struct Slot<P: Ord + Clone> {
    slots: Slots<P>,
    place: P,
    user: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoSlot {
    #[error("all {0} are in use; try again later")]
    Full(u64),
    #[error("you have {0} of them, and the rest is kept for other users; close one of yours")]
    Share(u64),
}

impl<P: Ord + Clone> Slots<P> {
    pub fn new(capacity: usize) -> Self {
        Self { capacity: capacity as u64, taken: Arc::default() }
    }

    /// `is_operator`: an open cluster takes all callers for operators, and may know them all by one name.
    pub fn take(&self, place: P, user: String, is_operator: bool) -> Result<Slot<P>, NoSlot> {
        let mut taken = self.lock();
        let users = taken.entry(place.clone()).or_default();
        let free = self.capacity.saturating_sub(users.values().sum());
        let own = users.get(&user).copied().unwrap_or(0);
        if free == 0 {
            return Err(NoSlot::Full(self.capacity));
        }
        if !is_operator && own >= max_share(own, free) {
            return Err(NoSlot::Share(own));
        }
        users.insert(user.clone(), own + 1);
        Ok(Slot { slots: self.clone(), place, user })
    }

    pub fn count(&self) -> u64 {
        self.lock().values().flat_map(BTreeMap::values).sum()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<P, BTreeMap<String, u64>>> {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<P: Ord + Clone> Drop for Slot<P> {
    fn drop(&mut self) {
        let mut taken = self.slots.lock();
        let Some(users) = taken.get_mut(&self.place) else { return };
        if let Some(own @ 2..) = users.remove(&self.user) {
            users.insert(self.user.clone(), own - 1);
        }
        if users.is_empty() {
            taken.remove(&self.place);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_user_leaves_slots_for_the_next_one() {
        let slots = Slots::new(64);
        let take_all = |user: &str, is_operator| -> Vec<_> {
            std::iter::from_fn(|| slots.take("node1", user.to_owned(), is_operator).ok()).collect()
        };
        let ann = take_all("ann", false);
        let bob = take_all("bob", false);
        let root = take_all("root", true);
        assert_eq!([ann.len(), bob.len(), root.len()], [48, 12, 4]);
        assert_eq!(slots.take("node1", "cat".into(), false).unwrap_err(), NoSlot::Full(64));
        assert!(slots.take("node2", "ann".into(), false).is_ok());
        drop((ann, bob, root));
        assert!(slots.lock().is_empty());
    }
}
