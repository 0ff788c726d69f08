//! Spreads the I/O of lent tasks evenly.
//!
//! The kernel's throttle releases the requests of 100 ms at once, and an owner's request waits behind all of
//! them. So the agent freezes lent tasks whenever they are slightly ahead of their limit. An owner's
//! commit also waits until the disk has emptied its write cache, so the agent has it emptied after each burst.
//!
//! I/O is counted when it completes, and by then each thread of a task has a request in flight. So after a burst that
//! was too long, tasks get only a slice of time, in which few of their threads run.

use super::{MAX_FREEZE, Rate};
use headroom_types::time::Time;
use std::time::Duration;

/// A burst has the I/O of this time at the limit's rate.
const BURST: Duration = Duration::from_micros(1_500);
/// Each task costs two writes to its cgroup for a burst, so many tasks get longer ones, up to the kernel's.
const MAX_BURST: Duration = Duration::from_millis(100);
/// Tasks that get ahead of their limit by so many bursts have sent I/O that no freeze can split.
const OVERSHOOT_BURSTS: u32 = 8;
/// Bounds of a slice. The kernel's timers add their slack of 50 µs.
const MIN_SLICE: Duration = Duration::from_micros(5);
const MAX_SLICE: Duration = Duration::from_micros(200);
/// Lent writes after which the write cache is flushed.
pub const PIECE_BYTES: u64 = 128 << 10;
/// A task above this many dirty bytes is frozen while the agent writes them back. Otherwise one `fsync` sends
/// them all at once.
const DIRTY_BOUND_BYTES: u64 = 8 << 20;
/// Each CPU adds to a cgroup's counters in batches of so many pages (`MEMCG_CHARGE_BATCH`).
const COUNTER_BATCH_PAGES: u64 = 64;

/// A leaky bucket for one disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pace {
    due: Time,
    unflushed_bytes: f64,
    /// Of the I/O since the last thaw.
    burst_cost: Duration,
    slice: Option<Duration>,
    /// How far tasks have been ahead of their limit.
    longest_lead: Duration,
}

impl Pace {
    /// Adds I/O that has completed. `moved` holds amounts, not rates.
    pub fn charge(&mut self, now: Time, moved: Rate, limit: Rate) {
        let cost = Duration::try_from_secs_f64(moved.share_of(limit)).unwrap_or(MAX_FREEZE);
        // The I/O began earlier. Without that time tasks stay far below their limit, and it never grows.
        let idle = now.since(self.due).saturating_sub(BURST);
        self.due = (self.due + idle + cost).min(now + MAX_FREEZE);
        self.longest_lead = self.longest_lead.max(self.due.since(now));
        self.burst_cost = self.burst_cost.saturating_add(cost);
        self.unflushed_bytes += moved.write_bytes_per_s;
    }

    /// Until when so many tasks must wait. `None`: their burst goes on.
    #[must_use]
    pub fn pause(&self, now: Time, tasks: usize) -> Option<Time> {
        (self.due.since(now) >= burst(tasks)).then_some(self.due)
    }

    /// When the I/O so far is paid for.
    #[must_use]
    pub const fn due(&self) -> Time {
        self.due
    }

    /// Begins the next burst of so many tasks. Returns how long they may run. `None`: until [`Self::pause`].
    pub fn thaw(&mut self, tasks: usize) -> Option<Duration> {
        let bursts = std::mem::take(&mut self.burst_cost).div_duration_f64(burst(tasks));
        if bursts > 2.0 {
            self.slice = Some(self.slice.unwrap_or(MAX_SLICE).mul_f64(0.7).max(MIN_SLICE));
        } else if bursts < 0.5 {
            self.slice = self.slice.map(|it| it.mul_f64(1.3)).filter(|it| *it < MAX_SLICE);
        }
        self.slice
    }

    /// Whether so many tasks have sent far more than a burst at once, since the last call.
    pub fn take_overshoot(&mut self, tasks: usize) -> bool {
        std::mem::take(&mut self.longest_lead) > burst(tasks) * OVERSHOOT_BURSTS
    }

    /// Whether the caller must flush the write cache now.
    pub fn take_flush(&mut self) -> bool {
        let is_due = self.unflushed_bytes >= PIECE_BYTES as f64;
        if is_due {
            self.unflushed_bytes = 0.0;
        }
        is_due
    }
}

fn burst(tasks: usize) -> Duration {
    BURST.saturating_mul(tasks.max(1) as u32).min(MAX_BURST)
}

/// The bound on a task's dirty pages. It is above the error of the kernel's counter.
#[must_use]
pub fn dirty_bound_bytes(cpus: u64, page_bytes: u64) -> u64 {
    DIRTY_BOUND_BYTES.max(2 * COUNTER_BATCH_PAGES * cpus * page_bytes)
}

#[cfg(test)]
mod tests {
    use super::{super::FLOOR, *};

    #[test]
    fn a_greedy_writer_gets_its_limit_in_short_bursts() {
        let limit = Rate { write_bytes_per_s: 65_536e3, ..FLOOR };
        let request = Rate { write_bytes_per_s: 65_536.0, ..Rate::default() };
        let mut pace = Pace::default();
        let mut now = Time::ZERO;
        let mut bursts = vec![0];
        while now < Time::from_millis(1_000) {
            now = now + Duration::from_micros(400);
            pace.charge(now, request, limit);
            *bursts.last_mut().unwrap() += 1;
            if let Some(until) = pace.pause(now, 1) {
                assert!(pace.take_flush() && !pace.take_flush());
                now = until;
                bursts.push(0);
            }
        }
        assert!((995..=1_005).contains(&bursts.iter().sum::<u32>()), "{bursts:?}");
        assert_eq!(bursts.iter().max(), Some(&3));
        assert!(!pace.take_overshoot(1));
        pace.charge(now, request.times(64.0), limit);
        assert!(pace.take_overshoot(1) && !pace.take_overshoot(1));
    }

    #[test]
    fn slices_split_the_requests_of_many_threads_and_end_with_them() {
        let limit = Rate::both_ways(128e6, 1e6);
        let mut pace = Pace::default();
        let mut slice = None;
        let mut requests = 0;
        for _ in 0..20 {
            // One of 16 threads sends its request every 20 µs.
            requests = slice.map_or(16, |slice: Duration| slice.as_micros() / 20);
            let moved = Rate { read_bytes_per_s: 128e3 * requests as f64, ..Rate::default() };
            pace.charge(pace.due(), moved, limit);
            slice = pace.thaw(1);
        }
        assert!((1..=3).contains(&requests), "{requests}");
        assert!((0..20).any(|_| pace.thaw(1).is_none()), "a task that computes runs freely again");
    }

    #[test]
    fn the_dirty_bound_grows_with_the_lag_of_the_counter() {
        assert_eq!([2, 384].map(|cpus| dirty_bound_bytes(cpus, 4_096) >> 20), [8, 192]);
    }
}
