//! Sets of ports, as sorted ranges that do not touch.

use serde::{Deserialize, Serialize};
use std::{fmt, sync::Arc};

/// Ports of one node; cheap to copy. Ranges include both ends, are sorted, and neither overlap nor
/// touch.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "Vec<(u16, u16)>", into = "Vec<(u16, u16)>")]
pub struct Ports(Option<Arc<[(u16, u16)]>>);

impl From<Ports> for Vec<(u16, u16)> {
    fn from(ports: Ports) -> Self {
        ports.ranges().to_vec()
    }
}

/// The bound on ranges in a message.
pub const MAX_RANGES: usize = 1_024;

impl TryFrom<Vec<(u16, u16)>> for Ports {
    type Error = &'static str;

    fn try_from(ranges: Vec<(u16, u16)>) -> Result<Self, Self::Error> {
        let wrong = "a range of ports ends before it starts, or there are too many ranges";
        Self::from_ranges(&ranges).ok_or(wrong)
    }
}

/// Ranges that are written out: at most.
const MAX_WRITTEN: usize = 4;

/// `port 80`, `ports 80, 443-445`.
impl fmt::Display for Ports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.count() == 1 { "port" } else { "ports" })?;
        for (at, (first, last)) in self.ranges().iter().take(MAX_WRITTEN).enumerate() {
            let comma = if at > 0 { "," } else { "" };
            write!(f, "{comma} {first}")?;
            if last > first {
                write!(f, "-{last}")?;
            }
        }
        match self.ranges().len().saturating_sub(MAX_WRITTEN) {
            0 => Ok(()),
            more => write!(f, " and {more} more ranges"),
        }
    }
}

/// The first and last port that lent tasks get. No offer has them, so lending takes none from guaranteed tasks.
pub const LENT_PORTS: (u16, u16) = (20_000, 29_999);

impl Ports {
    /// All of [`LENT_PORTS`].
    #[must_use]
    pub fn for_lent_tasks() -> Self {
        Self::from_ranges(&[LENT_PORTS]).unwrap_or_default()
    }

    /// The union of `ranges`; `None` if one runs backwards or there are more than [`MAX_RANGES`].
    #[must_use]
    pub fn from_ranges(ranges: &[(u16, u16)]) -> Option<Self> {
        if ranges.len() > MAX_RANGES || ranges.iter().any(|(first, last)| first > last) {
            return None;
        }
        Some(Self::merge(ranges.to_vec()))
    }

    /// The ranges, sorted.
    #[must_use]
    pub fn ranges(&self) -> &[(u16, u16)] {
        self.0.as_deref().unwrap_or_default()
    }

    /// Sorted ranges that neither overlap nor touch; none share no memory.
    fn sorted(ranges: Vec<(u16, u16)>) -> Self {
        Self((!ranges.is_empty()).then(|| ranges.into()))
    }

    fn is_same(&self, other: &Self) -> bool {
        match (&self.0, &other.0) {
            (Some(a), Some(b)) => Arc::ptr_eq(a, b),
            (a, b) => a.is_none() && b.is_none(),
        }
    }

    /// Reads what copies of the set count.
    pub fn read(&self) -> u64 {
        self.0.as_ref().map_or(0, |ranges| Arc::strong_count(ranges) as u64)
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// How many ports there are.
    #[must_use]
    pub fn count(&self) -> u32 {
        self.ranges().iter().map(|(first, last)| u32::from(last - first) + 1).sum()
    }

    /// The first `count` of them; `None` if there are fewer.
    #[must_use]
    pub fn first(&self, count: u32) -> Option<Self> {
        let (mut missing, mut taken) = (count, Vec::new());
        for (first, last) in self.ranges().iter().take_while(|_| count > 0) {
            let size = (u32::from(last - first) + 1).min(missing);
            if size > 0 {
                taken.push((*first, first + (size - 1) as u16));
            }
            missing -= size;
        }
        (missing == 0).then(|| Self::sorted(taken))
    }

    /// Whether every port of `other` is here.
    #[must_use]
    pub fn contains(&self, other: &Self) -> bool {
        self.is_same(other)
            || other.ranges().iter().all(|(first, last)| {
                let at = self.ranges().partition_point(|range| range.1 < *first);
                self.ranges().get(at).is_some_and(|range| range.0 <= *first && *last <= range.1)
            })
    }

    /// Whether some port is in both.
    #[must_use]
    pub fn intersects(&self, other: &Self) -> bool {
        let (mut a, mut b) = (self.ranges().iter().peekable(), other.ranges().iter().peekable());
        while let (Some(x), Some(y)) = (a.peek(), b.peek()) {
            if x.1 < y.0 {
                a.next();
            } else if y.1 < x.0 {
                b.next();
            } else {
                return true;
            }
        }
        false
    }

    /// All ports of both.
    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        if self.is_empty() || self.is_same(other) {
            return other.clone();
        }
        if other.is_empty() {
            return self.clone();
        }
        Self::merge(self.ranges().iter().chain(other.ranges()).copied().collect())
    }

    /// Moves `some` of them into another set. Mostly they are none or all, and no copy is counted.
    pub fn move_to(&mut self, other: &mut Self, some: &Self) {
        if other.is_empty() && self.is_same(some) {
            std::mem::swap(self, other);
        } else if !some.is_empty() {
            (*self, *other) = (self.minus(some), other.union(some));
        }
    }

    fn merge(mut ranges: Vec<(u16, u16)>) -> Self {
        ranges.sort_unstable();
        let mut merged: Vec<(u16, u16)> = Vec::with_capacity(ranges.len());
        for (first, last) in ranges {
            match merged.last_mut() {
                Some(before) if u32::from(first) <= u32::from(before.1) + 1 => {
                    before.1 = before.1.max(last);
                }
                _ => merged.push((first, last)),
            }
        }
        Self::sorted(merged)
    }

    /// What is here and not in `other`.
    #[must_use]
    pub fn minus(&self, other: &Self) -> Self {
        if self.is_same(other) {
            return Self::default();
        }
        if self.is_empty() || other.is_empty() {
            return self.clone();
        }
        let mut left = Vec::with_capacity(self.ranges().len() + other.ranges().len());
        for &(first, last) in self.ranges() {
            let mut from = u32::from(first);
            for &(cut_first, cut_last) in other.ranges() {
                if u32::from(cut_last) < from || cut_first > last {
                    continue;
                }
                if u32::from(cut_first) > from {
                    left.push((from as u16, cut_first - 1));
                }
                from = u32::from(cut_last) + 1;
            }
            if from <= u32::from(last) {
                left.push((from as u16, last));
            }
        }
        Self::sorted(left)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    fn set(ports: &Ports) -> BTreeSet<u16> {
        ports.ranges().iter().flat_map(|(first, last)| *first..=*last).collect()
    }

    fn any_ports() -> impl Strategy<Value = Ports> {
        let range = prop_oneof![0u16..60, 65_500u16..=65_535];
        prop::collection::vec((range, 0u16..10), 0..8).prop_map(|starts| {
            let ranges: Vec<_> =
                starts.into_iter().map(|(first, n)| (first, first.saturating_add(n))).collect();
            Ports::from_ranges(&ranges).unwrap()
        })
    }

    #[test]
    fn a_few_are_written_out() {
        let written = |ranges: &[(u16, u16)]| Ports::from_ranges(ranges).unwrap().to_string();
        assert_eq!(written(&[(80, 80)]), "port 80");
        assert_eq!(written(&[(80, 80), (443, 445)]), "ports 80, 443-445");
        let many: Vec<_> = (0..9).map(|n| (n * 10, n * 10)).collect();
        assert_eq!(written(&many), "ports 0, 10, 20, 30 and 5 more ranges");
    }

    proptest! {
        #[test]
        fn agrees_with_plain_sets(a in any_ports(), b in any_ports()) {
            let (x, y) = (set(&a), set(&b));
            prop_assert_eq!(set(&a.union(&b)), x.union(&y).copied().collect::<BTreeSet<_>>());
            prop_assert_eq!(set(&a.minus(&b)), x.difference(&y).copied().collect::<BTreeSet<_>>());
            prop_assert_eq!(a.contains(&b), y.is_subset(&x));
            prop_assert_eq!(a.intersects(&b), !x.is_disjoint(&y));
            prop_assert_eq!(a.count() as usize, x.len());
        }
    }

    #[test]
    fn a_backward_range_is_refused() {
        assert_eq!(Ports::from_ranges(&[(5, 4)]), None);
    }
}
