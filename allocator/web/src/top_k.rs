//! The few largest of many, without sorting all.

/// Rows by key, the largest first.
#[derive(Debug)]
pub(super) struct Top<K, T> {
    rows: Vec<(K, T)>,
    most: usize,
}

impl<K: PartialOrd, T> Top<K, T> {
    /// Keeps at most `most` rows.
    pub(super) const fn new(most: usize) -> Self {
        Self { rows: Vec::new(), most }
    }

    /// Of equal ones, the first stays.
    pub(super) fn offer(&mut self, key: K, row: T) {
        let is_full = self.rows.len() == self.most;
        if is_full && self.rows.last().is_none_or(|(least, _)| *least >= key) {
            return;
        }
        let at = self.rows.partition_point(|(other, _)| *other >= key);
        self.rows.truncate(self.most.saturating_sub(1));
        self.rows.insert(at, (key, row));
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = &T> {
        self.rows.iter().map(|(_, row)| row)
    }

    pub(super) fn largest(&self) -> Option<&K> {
        self.rows.first().map(|(key, _)| key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_in_order() {
        let mut top = Top::new(3);
        for (at, key) in [2.0, 9.0, 1.0, 9.0, 5.0, 0.5, 7.0].into_iter().enumerate() {
            top.offer(key, at);
        }
        assert_eq!(top.rows().copied().collect::<Vec<_>>(), [1, 3, 6]);
        assert_eq!(top.largest(), Some(&9.0));
        let mut none = Top::new(0);
        none.offer(1.0, ());
        assert_eq!(none.rows().count(), 0);
    }
}
