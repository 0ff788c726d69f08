//! Decides what leaves a node's caches: the layers of images, and each user's packages.

use std::{cmp::Reverse, time::Duration};

const MAX_IDLE: Duration = Duration::from_secs(7 * 24 * 3_600);
/// The next task of an array is likely to come within this time.
const MIN_LAYER_IDLE: Duration = Duration::from_secs(120);
/// Emptying packages under a running task can make it fail, so their bound is this much higher meanwhile.
const IN_USE_FACTOR: u64 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Layer,
    Packages,
}

#[derive(Clone, Copy, Debug)]
pub struct Entry {
    pub kind: Kind,
    pub bytes: u64,
    /// The time since its last use. `None`: a task has it now.
    pub idle: Option<Duration>,
}

#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// Of all layers together.
    pub images_bytes: u64,
    /// Of each user.
    pub packages_bytes: u64,
}

/// The positions of all entries that may go, in the order in which they do so on a full disk.
#[must_use]
pub fn eviction_order(entries: &[Entry]) -> Vec<usize> {
    let may_go = |at: &usize| entries[*at].idle.is_some() || entries[*at].kind == Kind::Packages;
    let mut order: Vec<_> = (0..entries.len()).filter(may_go).collect();
    order.sort_by_key(|at| Reverse((entries[*at].idle, entries[*at].bytes)));
    order
}

/// The positions of the entries that are too old, or above a bound.
#[must_use]
pub fn expired(entries: &[Entry], bounds: Bounds) -> Vec<usize> {
    let layers = entries.iter().filter(|entry| entry.kind == Kind::Layer);
    let mut images_bytes = layers.map(|entry| entry.bytes).fold(0, u64::saturating_add);
    let mut order = eviction_order(entries);
    order.retain(|at| match entries[*at] {
        Entry { bytes, idle: None, .. } => {
            bytes > bounds.packages_bytes.saturating_mul(IN_USE_FACTOR)
        }
        Entry { kind: Kind::Packages, bytes, idle: Some(idle) } => {
            idle > MAX_IDLE || bytes > bounds.packages_bytes
        }
        Entry { kind: Kind::Layer, bytes, idle: Some(idle) } => {
            let max_idle =
                if images_bytes > bounds.images_bytes { MIN_LAYER_IDLE } else { MAX_IDLE };
            images_bytes = images_bytes.saturating_sub(bytes);
            idle > max_idle
        }
    });
    order
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, option, prelude::*};

    fn entry() -> impl Strategy<Value = Entry> {
        (any::<bool>(), 0..100_u64, option::of(0..600_u64)).prop_map(|(is_layer, bytes, idle_s)| {
            Entry {
                kind: if is_layer { Kind::Layer } else { Kind::Packages },
                bytes,
                idle: idle_s.map(Duration::from_secs),
            }
        })
    }

    proptest! {
        #[test]
        fn just_enough_goes_and_never_a_layer_in_use(entries in vec(entry(), 0..20), images_bytes in 0..500_u64) {
            let gone = expired(&entries, Bounds { images_bytes, packages_bytes: 30 });
            let is_layer = |at: &usize| entries[*at].kind == Kind::Layer;
            let kept = (0..entries.len()).filter(is_layer).filter(|at| !gone.contains(at));
            let kept_bytes: u64 = kept.clone().map(|at| entries[at].bytes).sum();
            let longest_idle = kept.filter_map(|at| entries[at].idle).max();
            prop_assert!(kept_bytes <= images_bytes || longest_idle <= Some(MIN_LAYER_IDLE));
            if let Some(last) = gone.iter().copied().rfind(is_layer).map(|at| entries[at]) {
                prop_assert!(kept_bytes + last.bytes > images_bytes && last.idle >= longest_idle);
            }
            for (at, Entry { kind, bytes, idle }) in entries.iter().enumerate() {
                match kind {
                    Kind::Layer => prop_assert_eq!(eviction_order(&entries).contains(&at), idle.is_some()),
                    Kind::Packages => prop_assert_eq!(gone.contains(&at), *bytes > idle.map_or(60, |_| 30)),
                }
            }
        }
    }
}
