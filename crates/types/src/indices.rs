//! The indices of an array's tasks, as in `1,5,10-90:10`.

use serde::{Deserialize, Serialize};
use thiserror::Error;

/// Maximum number of tasks in an array.
pub const MAX_TASKS: usize = 100_000;
/// Maximum number of ranges. They are stored with the job.
pub const MAX_RANGES: usize = 2_000;

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum ArrayError {
    #[error("{0:?} is no index or range; write it as 1-1000, or as 1,5,10-90:10%8")]
    Syntax(String),
    #[error("has more than {MAX_TASKS} indices")]
    TooManyTasks,
    #[error("has more than {MAX_RANGES} separate ranges; use --each-line for a long list")]
    TooManyRanges,
    #[error("needs at least one range, in ascending order and without overlaps")]
    Order,
}

/// Every `step`th index from `first` up to `last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Range {
    pub first: u32,
    pub last: u32,
    pub step: u32,
}

impl Range {
    const fn count(self) -> usize {
        ((self.last - self.first) / self.step) as usize + 1
    }

    fn indices(self) -> impl Iterator<Item = u32> {
        (self.first..=self.last).step_by(self.step as usize)
    }

    fn parse(text: &str) -> Option<Self> {
        let number = |text: &str| text.trim().parse::<u32>().ok();
        let (span, step) = text.split_once(':').unwrap_or((text, "1"));
        let (first, last) = span.split_once('-').unwrap_or((span, span));
        let range = Self { first: number(first)?, last: number(last)?, step: number(step)? };
        (range.first <= range.last && range.step > 0).then_some(range)
    }
}

/// At least one index, in ascending order. A task's *position* is the rank of its index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Indices {
    ranges: Vec<Range>,
    /// For each range, how many indices it and those before it have.
    ends: Vec<usize>,
}

impl Indices {
    /// # Errors
    /// The ranges are out of order, or exceed a limit.
    pub fn new(ranges: Vec<Range>) -> Result<Self, ArrayError> {
        let is_valid = |range: &Range| range.first <= range.last && range.step > 0;
        let is_ordered = ranges.windows(2).all(|pair| pair[0].last < pair[1].first);
        if ranges.is_empty() || !is_ordered || !ranges.iter().all(is_valid) {
            return Err(ArrayError::Order);
        }
        let ends = ranges.iter().scan(0, |sum, range| {
            *sum += range.count();
            Some(*sum)
        });
        match (Self { ends: ends.collect(), ranges }) {
            indices if indices.count() > MAX_TASKS => Err(ArrayError::TooManyTasks),
            indices if indices.ranges.len() > MAX_RANGES => Err(ArrayError::TooManyRanges),
            indices => Ok(indices),
        }
    }

    /// Reads `--array`: indices in any order, and after `%` how many tasks may run at once.
    ///
    /// # Errors
    /// The text is no such list, or exceeds a limit.
    pub fn parse(text: &str) -> Result<(Self, Option<u32>), ArrayError> {
        let syntax = |part: &str| ArrayError::Syntax(part.to_owned());
        let (list, limit) = text.split_once('%').map_or((text, None), |(a, b)| (a, Some(b)));
        let limit = limit.map(|limit| {
            limit.trim().parse().ok().filter(|limit| *limit > 0).ok_or_else(|| syntax(text))
        });
        let mut all = Vec::new();
        for part in list.split(',') {
            let range = Range::parse(part).ok_or_else(|| syntax(part))?;
            if all.len() + range.count() > MAX_TASKS {
                return Err(ArrayError::TooManyTasks);
            }
            all.extend(range.indices());
        }
        all.sort_unstable();
        all.dedup();
        Ok((Self::new(to_ranges(&all))?, limit.transpose()?))
    }

    #[must_use]
    pub fn ranges(&self) -> &[Range] {
        &self.ranges
    }

    #[must_use]
    pub fn count(&self) -> usize {
        self.ends.last().copied().unwrap_or_default()
    }

    pub fn iter(&self) -> impl Iterator<Item = u32> {
        self.ranges.iter().flat_map(|range| range.indices())
    }

    /// The index at a position.
    #[must_use]
    pub fn get(&self, position: usize) -> Option<u32> {
        let at = self.ends.partition_point(|end| *end <= position);
        let range = self.ranges.get(at)?;
        Some(range.first + (position + range.count() - self.ends[at]) as u32 * range.step)
    }

    #[must_use]
    pub fn position(&self, index: u32) -> Option<usize> {
        let at = self.ranges.partition_point(|range| range.last < index);
        let range = self.ranges.get(at)?;
        let offset = index.checked_sub(range.first).filter(|offset| offset % range.step == 0)?;
        Some(self.ends[at] - range.count() + (offset / range.step) as usize)
    }
}

fn to_ranges(sorted: &[u32]) -> Vec<Range> {
    let mut ranges: Vec<Range> = Vec::new();
    for &index in sorted {
        match ranges.last_mut() {
            Some(range) if range.first == range.last || index - range.last == range.step => {
                (range.step, range.last) = (index - range.last, index);
            }
            _ => ranges.push(Range { first: index, last: index, step: 1 }),
        }
    }
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn lists_steps_and_a_limit_are_read() {
        let (indices, limit) = Indices::parse("5, 1,10-35:10,5%8").expect("an array");
        assert_eq!((indices.iter().collect::<Vec<_>>(), limit), (vec![1, 5, 10, 20, 30], Some(8)));
        assert_eq!(Indices::parse("1-100000").expect("the largest").0.ranges().len(), 1);
        assert_eq!(Indices::parse("0-4294967295"), Err(ArrayError::TooManyTasks));
        for wrong in ["", "3-1", "1-9:0", "1,", "a", "1-2%0", "1-2%", "-1"] {
            assert!(matches!(Indices::parse(wrong), Err(ArrayError::Syntax(_))), "{wrong}");
        }
    }

    proptest! {
        #[test]
        fn positions_and_indices_agree(set in proptest::collection::btree_set(0_u32..60, 1..40)) {
            let text = set.iter().rev().map(u32::to_string).collect::<Vec<_>>().join(",");
            let (indices, _) = Indices::parse(&text).expect("an array");
            prop_assert!(indices.iter().eq(set.iter().copied()));
            for index in 0..61 {
                let position = set.iter().position(|other| *other == index);
                prop_assert_eq!(indices.position(index), position);
                prop_assert_eq!(position.and_then(|at| indices.get(at)), position.map(|_| index));
            }
            prop_assert_eq!(indices.get(set.len()), None);
        }
    }
}
