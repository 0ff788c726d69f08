//! Bounds the dirty pages of one lent task while a disk has a limit.
//!
//! They reach the disk in one burst when the throttle is lifted, and on cgroup v1 it never holds them back.
//! A task above the bound is frozen while the agent writes its files back at the limit's rate.

use super::MAX_FREEZE;
use headroom_allocator_core::time::Time;
use std::time::Duration;

/// Dirty pages, and those under writeback, above which a task is frozen.
pub const BOUND_BYTES: u64 = 16 << 20;
/// Pages that do not get fewer for this long are in files that the agent has not found.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(1);

/// The state of one task.
#[derive(Clone, Copy, Debug, Default)]
pub struct DirtyBound {
    /// While it is frozen: since when, when its pages last got fewer, and to how many bytes.
    draining: Option<(Time, Time, u64)>,
    /// Freezing does not help against this many bytes.
    unreachable_bytes: u64,
}

impl DirtyBound {
    /// Whether the task must be frozen.
    pub fn observe(&mut self, now: Time, dirty_bytes: u64) -> bool {
        self.unreachable_bytes = self.unreachable_bytes.min(dirty_bytes.saturating_mul(2));
        let excess = dirty_bytes.saturating_sub(self.unreachable_bytes);
        self.draining = match self.draining {
            None => (excess > BOUND_BYTES).then_some((now, now, dirty_bytes)),
            Some((since, ..)) if excess <= BOUND_BYTES / 2 || now.since(since) >= MAX_FREEZE => {
                None
            }
            Some((since, _, least)) if dirty_bytes < least => Some((since, now, dirty_bytes)),
            Some((_, progress, _)) if now.since(progress) >= PROGRESS_TIMEOUT => {
                self.unreachable_bytes = dirty_bytes.saturating_mul(2);
                None
            }
            draining => draining,
        };
        self.draining.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// At which of these polls, half a second apart, a task with so many dirty MiB is frozen.
    fn frozen(dirty_mib: &[u64]) -> Vec<bool> {
        let mut bound = DirtyBound::default();
        let polls = (0..).map(|poll| Time::from_millis(poll * 500)).zip(dirty_mib);
        polls.map(|(now, mib)| bound.observe(now, mib << 20)).collect()
    }

    #[test]
    fn a_task_is_frozen_until_its_pages_are_written() {
        assert_eq!(frozen(&[10, 30, 20, 12, 8, 12]), [false, true, true, true, false, false]);
    }

    #[test]
    fn pages_that_nobody_writes_do_not_freeze_it_again() {
        assert_eq!(frozen(&[30, 30, 30, 30, 50]), [true, true, false, false, false]);
        assert_eq!(frozen(&[30, 30, 30, 0, 30]), [true, true, false, false, true]);
    }
}
