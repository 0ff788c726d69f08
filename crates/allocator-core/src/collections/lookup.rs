//! Hash tables. Beside 10,000 agents, each level of a tree is a wait for memory.
//!
//! The core forbids them elsewhere, because their order differs from run to run. Here [`ById`] has the same
//! order in each run, and [`ByName`] shows only that of its names.
#![allow(clippy::disallowed_types, reason = "no order that differs from run to run gets out")]

use std::{
    collections::HashMap,
    fmt,
    hash::{BuildHasherDefault, Hasher},
    sync::Arc,
};

/// Values by ids that allocators gave. Nobody chooses those, so they need no secret against collisions.
pub(crate) type ById<K, V> = HashMap<K, V, BuildHasherDefault<IdHasher>>;

/// Multiplies by the golden ratio, and folds the result so that all its bits count.
#[derive(Clone, Copy, Debug, Default)]
pub struct IdHasher(u64);

impl Hasher for IdHasher {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u64((*byte).into()));
    }

    fn write_u32(&mut self, number: u32) {
        self.write_u64(number.into());
    }

    fn write_u64(&mut self, number: u64) {
        let product = u128::from(self.0 ^ number) * 0x9E37_79B9_7F4A_7C15;
        self.0 = product as u64 ^ (product >> u64::BITS) as u64;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

/// The entries in the order of their keys.
pub(crate) fn sorted<K: Ord, V, S>(table: &HashMap<K, V, S>) -> std::vec::IntoIter<(&K, &V)> {
    let mut entries: Vec<_> = table.iter().collect();
    entries.sort_unstable_by_key(|(key, _)| *key);
    entries.into_iter()
}

/// Values by names that frameworks chose. The hash has a secret, or one of them could make all collide.
#[derive(Clone)]
pub struct ByName<V>(HashMap<Arc<str>, V>);

impl<V> ByName<V> {
    pub(crate) fn new() -> Self {
        Self(HashMap::new())
    }

    pub(crate) fn insert(&mut self, name: Arc<str>, value: V) -> Option<V> {
        self.0.insert(name, value)
    }

    pub(crate) fn remove(&mut self, name: &str) -> Option<V> {
        self.0.remove(name)
    }

    pub fn get(&self, name: &str) -> Option<&V> {
        self.0.get(name)
    }

    pub fn contains_key(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// In the order of the names, which it sorts.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.in_order().map(|(_, value)| value)
    }

    /// Sorts the entries by name.
    pub(crate) fn in_order(&self) -> impl Iterator<Item = (&Arc<str>, &V)> {
        sorted(&self.0)
    }
}

impl<V: fmt::Debug> fmt::Debug for ByName<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.in_order()).finish()
    }
}
