//! A table of values with ids. Each value has a slot, which other columns use as their index.

use crate::collections::lookup::ById;
use std::{collections::BTreeMap, hash::Hash};

/// Values by id and by slot. Vacant slots are reused.
#[derive(Clone, Debug)]
pub(crate) struct Table<K, V> {
    slots: Vec<Option<V>>,
    vacant: Vec<u32>,
    by_id: ById<K, u32>,
    in_order: BTreeMap<K, u32>,
}

impl<K, V> Default for Table<K, V> {
    fn default() -> Self {
        Self {
            slots: Vec::new(),
            vacant: Vec::new(),
            by_id: ById::default(),
            in_order: BTreeMap::new(),
        }
    }
}

impl<K: Copy + Ord + Hash, V> Table<K, V> {
    /// Adds a value and returns its slot.
    pub(crate) fn insert(&mut self, id: K, value: V) -> usize {
        let slot = self.vacant.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() as u32 - 1
        });
        self.by_id.insert(id, slot);
        self.in_order.insert(id, slot);
        self.slots[slot as usize] = Some(value);
        slot as usize
    }

    /// Removes a value and returns it with its slot.
    pub(crate) fn remove(&mut self, id: K) -> Option<(usize, V)> {
        let slot = self.by_id.remove(&id)?;
        self.in_order.remove(&id);
        self.vacant.push(slot);
        Some((slot as usize, self.slots[slot as usize].take()?))
    }

    /// The slot of an id.
    pub(crate) fn slot(&self, id: K) -> Option<usize> {
        self.by_id.get(&id).map(|slot| *slot as usize)
    }

    /// The value at a slot; `None` if the slot is vacant.
    #[inline]
    pub(crate) fn at(&self, slot: usize) -> Option<&V> {
        self.slots.get(slot)?.as_ref()
    }

    #[inline]
    pub(crate) fn at_mut(&mut self, slot: usize) -> Option<&mut V> {
        self.slots.get_mut(slot)?.as_mut()
    }

    pub(crate) fn get(&self, id: K) -> Option<&V> {
        self.at(self.slot(id)?)
    }

    /// All values in the order of their ids.
    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.slots().filter_map(|slot| self.at(slot))
    }

    /// All occupied slots in the order of the ids.
    pub(crate) fn slots(&self) -> impl Iterator<Item = usize> {
        self.in_order.values().map(|slot| *slot as usize)
    }

    /// All values with their slots: those from the slot `from` on, and then those before it.
    pub(crate) fn round(&self, from: usize) -> impl Iterator<Item = (usize, &V)> {
        let from = from.min(self.slots.len());
        (from..self.slots.len()).chain(0..from).filter_map(|slot| Some((slot, self.at(slot)?)))
    }

    /// All values with their slots, in the order of the slots.
    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (usize, &mut V)> {
        let slots = self.slots.iter_mut().enumerate();
        slots.filter_map(|(slot, value)| Some((slot, value.as_mut()?)))
    }

    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_reused_and_values_are_ordered_by_id() {
        let mut table = Table::default();
        assert_eq!((table.insert(7, 'a'), table.insert(3, 'b'), table.insert(9, 'c')), (0, 1, 2));
        assert_eq!(table.remove(7), Some((0, 'a')));
        assert_eq!(table.remove(7), None);
        assert_eq!((table.at(0), table.get(7), table.slot(3)), (None, None, Some(1)));
        assert_eq!(table.insert(5, 'd'), 0);
        assert_eq!(table.values().collect::<String>(), "bdc");
        assert_eq!(table.slots().collect::<Vec<_>>(), [1, 0, 2]);
        assert_eq!(table.len(), 3);
        table.iter_mut().for_each(|(slot, value)| *value = ['x', 'y', 'z'][slot]);
        assert_eq!(table.values().collect::<String>(), "yxz");
    }
}
