//! Job IDs: `12` is the job with this number, and `12_3` a task of that array.

use super::hostlist;
use crate::error::Error;
use std::fmt;

/// Each task of an array also has a number of its own, for `%j` and `SLURM_JOB_ID`: the job's times this, plus its
/// index. No job's number gets as large, and no index.
const RAW_FACTOR: u64 = 10_000_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct JobId {
    pub(crate) number: u64,
    pub(crate) index: Option<u32>,
}

impl JobId {
    pub(crate) fn raw(self) -> u64 {
        self.index.map_or(self.number, |index| {
            self.number.saturating_mul(RAW_FACTOR).saturating_add(index.into())
        })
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
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn both_forms_name_the_same_task(number in 1_u64..1_000_000_000, index: Option<u32>) {
            let id = JobId { number, index };
            let parsed = JobId::parse_all([&*id.to_string(), &*id.raw().to_string()]);
            prop_assert_eq!(parsed.ok(), Some(vec![id, id]));
        }
    }
}
