//! Sets of slots, stored as bits.

/// A set of small numbers.
#[derive(Clone, Debug, Default)]
pub struct SlotSet {
    words: Vec<u64>,
    len: u32,
    /// The first word with a slot, unless the set is empty. Most sets have few slots in many words.
    first: u32,
}

const BITS: usize = u64::BITS as usize;

impl SlotSet {
    /// The empty set.
    pub const NONE: Self = Self { words: Vec::new(), len: 0, first: 0 };

    /// Adds a slot. Returns whether it is new.
    #[inline]
    pub fn insert(&mut self, slot: usize) -> bool {
        if self.contains(slot) {
            return false;
        }
        let word = slot / BITS;
        if word >= self.words.len() {
            self.grow(word + 1);
        }
        self.words[word] |= 1 << (slot % BITS);
        self.first = if self.len == 0 { word as u32 } else { self.first.min(word as u32) };
        self.len += 1;
        true
    }

    #[cold]
    fn grow(&mut self, words: usize) {
        self.words.resize(words, 0);
    }

    /// Removes a slot. Returns whether it was in the set.
    #[inline]
    pub fn remove(&mut self, slot: usize) -> bool {
        let was = self.contains(slot);
        if was {
            self.words[slot / BITS] &= !(1 << (slot % BITS));
            self.len -= 1;
            if self.len > 0 && self.words[self.first as usize] == 0 {
                self.first = self.next_word(self.first as usize).unwrap_or(0) as u32;
            }
        }
        was
    }

    /// Adds or removes a slot.
    #[inline]
    pub fn set(&mut self, slot: usize, is_in: bool) {
        if is_in {
            self.insert(slot);
        } else {
            self.remove(slot);
        }
    }

    #[must_use]
    #[inline]
    pub fn contains(&self, slot: usize) -> bool {
        self.words.get(slot / BITS).is_some_and(|word| word >> (slot % BITS) & 1 == 1)
    }

    #[must_use]
    pub const fn len(&self) -> usize {
        self.len as usize
    }

    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Reads a part of the first two cache lines.
    pub(crate) fn read(&self) -> u64 {
        self.words.first().unwrap_or(&0) ^ self.words.get(8).unwrap_or(&0)
    }

    /// Removes all slots and keeps the allocated memory.
    pub fn clear(&mut self) {
        while self.len > 0 {
            self.len -= std::mem::take(&mut self.words[self.first as usize]).count_ones();
            self.first += 1;
        }
    }

    pub fn add_all(&mut self, other: &Self) {
        if other.is_empty() {
            return;
        }
        self.first = if self.is_empty() { other.first } else { self.first.min(other.first) };
        if self.words.len() < other.words.len() {
            self.words.resize(other.words.len(), 0);
        }
        for (word, more) in self.words.iter_mut().zip(&other.words) {
            self.len += (more & !*word).count_ones();
            *word |= more;
        }
    }

    /// The smallest slot that is at least `from`.
    #[must_use]
    pub fn next(&self, from: usize) -> Option<usize> {
        if self.is_empty() {
            return None;
        }
        let from = from.max(self.first as usize * BITS);
        let (at, word) = match self.words.get(from / BITS)? & (u64::MAX << (from % BITS)) {
            0 => self.next_word(from / BITS).map(|at| (at, self.words[at]))?,
            word => (from / BITS, word),
        };
        Some(at * BITS + word.trailing_zeros() as usize)
    }

    /// The first word with a slot after the word `last`. Empty words are passed eight at a time.
    fn next_word(&self, last: usize) -> Option<usize> {
        let (eights, _) = self.words[last + 1..].as_chunks::<8>();
        let is_empty = |eight: &&[u64; 8]| eight.iter().fold(0, |any, word| any | word) == 0;
        let from = last + 1 + 8 * eights.iter().take_while(is_empty).count();
        Some(from + self.words[from..].iter().position(|word| *word != 0)?)
    }

    /// All slots in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = usize> + '_ {
        let mut at = self.first as usize;
        let mut word = self.words.get(at).copied().unwrap_or(0);
        (0..self.len).map_while(move |_| {
            if word == 0 {
                at = self.next_word(at)?;
                word = self.words[at];
            }
            let bit = word.trailing_zeros() as usize;
            word &= word - 1;
            Some(at * BITS + bit)
        })
    }

    /// The slots in `self` or `or` that are not in `without`, in ascending order.
    pub fn either_without<'a>(
        &'a self,
        or: &'a Self,
        without: &'a Self,
    ) -> impl Iterator<Item = usize> + 'a {
        let words = self.words.len().max(or.words.len());
        let word = |of: &Self, at| of.words.get(at).copied().unwrap_or(0);
        (0..words)
            .flat_map(move |at| bits(at, (word(self, at) | word(or, at)) & !word(without, at)))
    }
}

impl PartialEq for SlotSet {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

impl FromIterator<usize> for SlotSet {
    fn from_iter<I: IntoIterator<Item = usize>>(slots: I) -> Self {
        let mut set = Self::default();
        for slot in slots {
            set.insert(slot);
        }
        set
    }
}

/// A set whose slots lie far apart. A search in it visits no empty word.
#[derive(Clone, Debug, Default)]
pub(crate) struct SparseSlotSet {
    words: Vec<u64>,
    /// The indices of those with a slot.
    used: SlotSet,
}

impl SparseSlotSet {
    #[inline]
    pub(crate) fn insert(&mut self, slot: usize) {
        let at = slot / BITS;
        if at >= self.words.len() {
            self.words.resize(at + 1, 0);
        }
        if self.words[at] == 0 {
            self.used.insert(at);
        }
        self.words[at] |= 1 << (slot % BITS);
    }

    #[inline]
    pub(crate) fn remove(&mut self, slot: usize) {
        let Some(word) = self.words.get_mut(slot / BITS) else { return };
        *word &= !(1 << (slot % BITS));
        if *word == 0 {
            self.used.remove(slot / BITS);
        }
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.used.is_empty()
    }

    /// All slots in ascending order. Two loops over this are much faster than one over its flattened form.
    pub(crate) fn by_word(&self) -> impl Iterator<Item = impl Iterator<Item = usize>> + '_ {
        self.used.iter().map(|at| bits(at, self.words[at]))
    }
}

/// The slots in the word at index `at`.
fn bits(at: usize, mut word: u64) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let bit = (word != 0).then(|| word.trailing_zeros() as usize)?;
        word &= word - 1;
        Some(at * BITS + bit)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    proptest! {
        #[test]
        fn agrees_with_an_ordered_set(
            changes in prop::collection::vec((prop_oneof![0usize..100, 0usize..9_000], any::<bool>()), 0..200),
            other in prop::collection::btree_set(0usize..400, 0..50),
            from in 0usize..10_000,
        ) {
            let (mut set, mut plain) = (SlotSet::default(), BTreeSet::new());
            let mut sparse = SparseSlotSet::default();
            for (slot, is_in) in changes {
                set.set(slot, is_in);
                if is_in { sparse.insert(slot) } else { sparse.remove(slot) }
                if is_in { plain.insert(slot) } else { plain.remove(&slot) };
            }
            prop_assert!(sparse.by_word().flatten().eq(plain.iter().copied()));
            prop_assert_eq!(sparse.is_empty(), plain.is_empty());
            prop_assert_eq!(set.iter().collect::<BTreeSet<_>>(), plain.clone());
            prop_assert_eq!(set.len(), plain.len());
            prop_assert_eq!(set.next(from), plain.range(from..).next().copied());
            let more: SlotSet = other.iter().copied().collect();
            let none = SlotSet::default();
            let without: Vec<_> = set.either_without(&none, &more).collect();
            prop_assert_eq!(without, plain.difference(&other).copied().collect::<Vec<_>>());
            set.add_all(&more);
            plain.extend(other);
            prop_assert_eq!(set.len(), plain.len());
            prop_assert_eq!(set.iter().collect::<BTreeSet<_>>(), plain.clone());
            set.clear();
            prop_assert!(set.is_empty() && !plain.iter().any(|slot| set.contains(*slot)));
        }
    }
}
