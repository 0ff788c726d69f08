//! How much of the store each user has, and may have. It does no I/O.

use crate::user_share::max_share;
use headroom_proto::jobs::MAX_INPUT_BYTES;
use std::collections::BTreeMap;
use thiserror::Error;

const MAX_INPUT_BYTES_PER_USER: u64 = 64 << 30;
const MAX_INPUT_FILES_PER_USER: u64 = 32_768;
/// Each file costs the allocator memory, however small it is.
const MAX_RESULT_FILES_PER_USER: u64 = 1_000_000;
/// Files count in whole blocks, as on a disk.
const BLOCK_BYTES: u64 = 4 << 10;

/// Results that a waiting job takes cannot be deleted, so the advice has to name that job too.
pub(super) const HOW_TO_FREE: &str = "delete finished jobs (`headroom job delete`, after `headroom kill` of any job \
     that takes their results)";

/// Each has a bound of its own, so that results never keep their owner from submitting a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Class {
    Input,
    /// From a node: results, output and checkpoints.
    Result,
}

/// What a file is uploaded for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    Input,
    Result,
    /// It may exceed the bounds of results by a quarter. A result can wait on its node, but unsaved work is lost.
    Checkpoint,
    /// A part of an image. It leaves a quarter of the bounds of input files, because nodes can also pull it themselves.
    Image,
}

impl Purpose {
    pub(super) const fn class(self) -> Class {
        match self {
            Self::Input | Self::Image => Class::Input,
            Self::Result | Self::Checkpoint => Class::Result,
        }
    }
}

#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub(super) enum NoSpace {
    #[error("it has {bytes} bytes, and a file in the store may have {most}")]
    File { bytes: u64, most: u64 },
    #[error(
        "the input files of your live jobs would exceed {} GiB or {} files; wait for a job, or cancel one",
        MAX_INPUT_BYTES_PER_USER >> 30,
        MAX_INPUT_FILES_PER_USER
    )]
    Inputs,
    #[error(
        "its owner's results and checkpoints would exceed {mib} MiB (store_user_mib); have an operator raise that, or {}",
        HOW_TO_FREE
    )]
    ResultBytes { mib: u64 },
    #[error(
        "its owner's results and checkpoints would exceed {} files; {}",
        MAX_RESULT_FILES_PER_USER,
        HOW_TO_FREE
    )]
    ResultFiles,
    #[error("the allocator's disk is too full for {0} more bytes; free some space there")]
    Disk(u64),
    #[error(
        "its owner's files would take more than {mib} MiB, three quarters of the space that other users leave on the \
         allocator's disk; wait for a job or cancel one, or {}",
        HOW_TO_FREE
    )]
    Share { mib: u64 },
}

/// The space that one upload needs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Demand<'a> {
    pub(super) owner_key: &'a str,
    pub(super) purpose: Purpose,
    pub(super) bytes: u64,
    /// Whether it is written to the allocator's disk.
    pub(super) needs_disk: bool,
    /// Whether it stays there, and has to leave space for other users.
    pub(super) shares_disk: bool,
}

impl Demand<'_> {
    fn disk_bytes(&self) -> u64 {
        if self.needs_disk { in_blocks(self.bytes) } else { 0 }
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    bytes: u64,
    files: u64,
}

#[derive(Debug)]
pub(super) struct Quota {
    /// By owner's key: files and running uploads.
    usage: BTreeMap<(String, Class), Usage>,
    /// What running uploads will write to the disk.
    reserved_bytes: u64,
    max_result_bytes_per_user: u64,
}

fn in_blocks(bytes: u64) -> u64 {
    bytes.max(1).next_multiple_of(BLOCK_BYTES)
}

impl Quota {
    pub(super) const fn new(max_result_bytes_per_user: u64) -> Self {
        Self { usage: BTreeMap::new(), reserved_bytes: 0, max_result_bytes_per_user }
    }

    pub(super) fn add(&mut self, owner_key: &str, class: Class, bytes: u64) {
        let usage = self.usage.entry((owner_key.to_owned(), class)).or_default();
        usage.bytes += in_blocks(bytes);
        usage.files += 1;
    }

    pub(super) fn subtract(&mut self, owner_key: &str, class: Class, bytes: u64) {
        let key = (owner_key.to_owned(), class);
        let Some(usage) = self.usage.get_mut(&key) else { return };
        usage.bytes -= in_blocks(bytes);
        usage.files -= 1;
        if usage.files == 0 {
            self.usage.remove(&key);
        }
    }

    /// `free_bytes`: what the disk has for this purpose.
    pub(super) fn check(&self, demand: Demand<'_>, free_bytes: u64) -> Result<(), NoSpace> {
        let class = demand.purpose.class();
        let mut bound = match class {
            Class::Input => {
                Usage { bytes: MAX_INPUT_BYTES_PER_USER, files: MAX_INPUT_FILES_PER_USER }
            }
            Class::Result => {
                Usage { bytes: self.max_result_bytes_per_user, files: MAX_RESULT_FILES_PER_USER }
            }
        };
        let most = MAX_INPUT_BYTES.min(bound.bytes);
        if demand.bytes > most {
            return Err(NoSpace::File { bytes: demand.bytes, most });
        }
        if demand.purpose == Purpose::Checkpoint {
            bound.bytes = bound.bytes.saturating_add(bound.bytes / 4);
            bound.files += bound.files / 4;
        }
        if demand.purpose == Purpose::Image {
            bound.bytes -= bound.bytes / 4;
            bound.files -= bound.files / 4;
        }
        let used =
            self.usage.get(&(demand.owner_key.to_owned(), class)).copied().unwrap_or_default();
        let exceeds_bytes = used.bytes + in_blocks(demand.bytes) > bound.bytes;
        if exceeds_bytes || used.files >= bound.files {
            return Err(match class {
                Class::Input => NoSpace::Inputs,
                Class::Result if exceeds_bytes => {
                    NoSpace::ResultBytes { mib: self.max_result_bytes_per_user >> 20 }
                }
                Class::Result => NoSpace::ResultFiles,
            });
        }
        if demand.needs_disk && self.reserved_bytes + demand.disk_bytes() > free_bytes {
            return Err(NoSpace::Disk(demand.bytes));
        }
        let share = max_share(used.bytes, free_bytes.saturating_sub(self.reserved_bytes));
        if demand.shares_disk && used.bytes + demand.disk_bytes() > share {
            return Err(NoSpace::Share { mib: share >> 20 });
        }
        Ok(())
    }

    /// The key of the owner with the most bytes, and their number.
    pub(super) fn largest_holder(&self) -> Option<(String, u64)> {
        let mut totals = BTreeMap::<&str, u64>::new();
        for ((owner_key, _), usage) in &self.usage {
            *totals.entry(owner_key).or_default() += usage.bytes;
        }
        let (owner_key, bytes) = totals.into_iter().max_by_key(|(_, bytes)| *bytes)?;
        Some((owner_key.to_owned(), bytes))
    }

    pub(super) fn reserve(&mut self, demand: Demand<'_>, free_bytes: u64) -> Result<(), NoSpace> {
        self.check(demand, free_bytes)?;
        self.add(demand.owner_key, demand.purpose.class(), demand.bytes);
        self.reserved_bytes += demand.disk_bytes();
        Ok(())
    }

    pub(super) fn release(&mut self, demand: Demand<'_>) {
        self.subtract(demand.owner_key, demand.purpose.class(), demand.bytes);
        self.reserved_bytes -= demand.disk_bytes();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_allocator_service::config::Config;

    #[test]
    fn small_results_are_bounded_by_their_number_and_leave_space_for_checkpoints() {
        let mut quota = Quota::new(Config::default().store_user_mib << 20);
        let result = Demand {
            owner_key: "ann",
            purpose: Purpose::Result,
            bytes: 2_048,
            needs_disk: false,
            shares_disk: false,
        };
        for _ in 0..MAX_RESULT_FILES_PER_USER {
            quota.add("ann", Class::Result, result.bytes);
        }
        assert_eq!(quota.check(result, 0), Err(NoSpace::ResultFiles));
        assert_eq!(quota.check(Demand { purpose: Purpose::Checkpoint, ..result }, 0), Ok(()));
        quota.subtract("ann", Class::Result, result.bytes);
        assert_eq!(quota.check(result, 0), Ok(()));
    }
}
