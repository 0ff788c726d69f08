//! Job IDs: `12` is the job with this number, and `12_3` a task of that array.

use super::hostlist;
use crate::error::Error;
use headroom_types::indices::{Indices, MAX_TASKS};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A task of an array without [`TaskNumbers`] has its job's number times this, plus its index. No job's number gets as
/// large, and no index.
const RAW_FACTOR: u64 = 10_000_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct JobId {
    pub(crate) number: u64,
    pub(crate) index: Option<u32>,
}

/// The numbers that an array has reserved behind its own, for `%j` and `SLURM_JOB_ID` of its tasks. They stand for
/// `count` evenly spaced indices, which include all of the array's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TaskNumbers {
    first_index: u32,
    step: std::num::NonZeroU32,
    pub(crate) count: u32,
}

impl TaskNumbers {
    /// `None`: the indices are too far apart.
    pub(crate) fn of(indices: &Indices) -> Option<Self> {
        fn gcd(a: u32, b: u32) -> u32 {
            if b == 0 { a } else { gcd(b, a % b) }
        }
        let first_index = indices.get(0)?;
        let distances = indices
            .ranges()
            .iter()
            .flat_map(|it| [it.first - first_index, if it.first < it.last { it.step } else { 0 }]);
        let step = distances.fold(0, gcd).max(1);
        let last = (indices.get(indices.count() - 1)? - first_index) / step;
        let step = step.try_into().ok()?;
        ((last as usize) < MAX_TASKS).then(|| Self { first_index, step, count: last + 1 })
    }

    /// The task of the array `number` that has the number `raw`.
    pub(crate) fn task(self, number: u64, raw: u64) -> Option<JobId> {
        let position =
            u32::try_from(raw.checked_sub(number + 1)?).ok().filter(|it| *it < self.count)?;
        Some(JobId {
            number,
            index: Some(self.first_index.checked_add(position.checked_mul(self.step.get())?)?),
        })
    }
}

impl JobId {
    pub(crate) fn raw(self, numbers: Option<TaskNumbers>) -> u64 {
        match (self.index, numbers) {
            (None, _) => self.number,
            (Some(index), Some(numbers)) => {
                self.number
                    + 1
                    + u64::from(index.saturating_sub(numbers.first_index) / numbers.step)
            }
            (Some(index), None) => {
                self.number.saturating_mul(RAW_FACTOR).saturating_add(index.into())
            }
        }
    }

    pub(crate) fn parse(text: &str) -> Result<Self, Error> {
        let parse = || match text.split_once('_') {
            Some((number, index)) => {
                Some(Self { number: number.parse().ok()?, index: Some(index.parse().ok()?) })
            }
            None => Some(match text.parse().ok()? {
                number @ ..RAW_FACTOR => Self { number, index: None },
                raw => Self {
                    number: raw / RAW_FACTOR,
                    index: Some((raw % RAW_FACTOR).try_into().ok()?),
                },
            }),
        };
        parse().ok_or_else(|| Error::Usage(format!("Invalid job id {}", text.escape_debug())))
    }

    /// Also reads `12_[1-5,8%2]`, as `squeue` prints it.
    pub(crate) fn parse_all<'a>(
        texts: impl IntoIterator<Item = &'a str>,
    ) -> Result<Vec<Self>, Error> {
        let mut all = Vec::new();
        for text in texts {
            let text = text.split_once('%').map_or(text.to_owned(), |(list, _)| format!("{list}]"));
            for one in hostlist::expand(&text)? {
                all.push(Self::parse(&one)?);
            }
        }
        Ok(all)
    }
}

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.number)?;
        self.index.map_or(Ok(()), |index| write!(f, "_{index}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_get_the_numbers_behind_their_array() {
        for (text, expected) in
            [("0-2", [9, 10, 11]), ("4,10-12:2", [9, 12, 13]), ("0-4000000:2000000", [9, 10, 11])]
        {
            let (indices, _) = Indices::parse(text).expect(text);
            let numbers = TaskNumbers::of(&indices).expect(text);
            let ids = [0, 1, 2].map(|at| JobId { number: 8, index: indices.get(at) });
            assert_eq!(ids.map(|id| id.raw(Some(numbers))), expected);
            assert_eq!(expected.map(|raw| numbers.task(8, raw)), ids.map(Some));
            assert_eq!([8, expected[2] + 1].map(|raw| numbers.task(8, raw)), [None; 2]);
        }
    }
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn both_forms_name_the_same_task(number in 1_u64..1_000_000_000, index: Option<u32>) {
            let id = JobId { number, index };
            let parsed = JobId::parse_all([&*id.to_string(), &*id.raw(None).to_string()]);
            prop_assert_eq!(parsed.ok(), Some(vec![id, id]));
        }
    }
}
