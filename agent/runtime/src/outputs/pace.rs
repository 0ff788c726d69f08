//! Paces the output of lent tasks.
//!
//! A supervisor stays outside the lent cgroup, where a freeze or a limit would delay kills. So the kernel's
//! limits on lent work miss what it writes, and all supervisors of a spawner share one rate instead.

use headroom_agent_cgroups::GroupDir;
use headroom_linux::{clock::now, memory::shared_counter};
use headroom_types::time::Time;
use std::{
    fs,
    path::PathBuf,
    sync::{
        OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

/// Of all lent tasks together, while the guard has set no lower limit.
const MAX_BYTES_PER_S: u64 = 16 << 20;
/// Output is written twice, and may take half of what the guard allows lent work.
const SHARE_OF_LIMIT: u64 = 4;
/// Bounds the pause after one batch, however low a limit is.
const MIN_BYTES_PER_S: u64 = 256 << 10;
/// The rate is checked and writeback started after so many bytes.
const BATCH_BYTES: u64 = 256 << 10;
/// Unused time that a burst may catch up on.
const BURST_NS: u64 = 1_000_000_000;

/// The time until which the rate is used up, in nanoseconds since boot.
static USED_UNTIL_NS: OnceLock<&'static AtomicU64> = OnceLock::new();

/// Makes the rate common to all processes that this one forks.
pub(crate) fn share_with_children() {
    if let Some(counter) = shared_counter() {
        let _ = USED_UNTIL_NS.set(counter);
    }
}

/// The pace of one output.
#[derive(Clone, Debug)]
pub(crate) struct Pace {
    /// The parent of all lent cgroups in the I/O hierarchy.
    lent_parent: Option<GroupDir>,
    /// Exists once the task is promoted.
    guaranteed_dir: PathBuf,
    batch_bytes: u64,
    resumes: Option<Instant>,
}

impl Pace {
    pub(crate) const fn new(lent_parent: Option<GroupDir>, guaranteed_dir: PathBuf) -> Self {
        Self { lent_parent, guaranteed_dir, batch_bytes: 0, resumes: None }
    }

    /// Counts written bytes. Returns whether they complete a batch of a task that is still lent.
    pub(super) fn count(&mut self, bytes: usize) -> bool {
        self.batch_bytes += bytes as u64;
        if self.batch_bytes < BATCH_BYTES {
            return false;
        }
        let bytes = std::mem::take(&mut self.batch_bytes);
        if self.guaranteed_dir.exists() {
            return false;
        }
        static UNSHARED: AtomicU64 = AtomicU64::new(0);
        let now_ns = now().since(Time::ZERO).as_nanos() as u64;
        let used_until_ns = USED_UNTIL_NS.get().copied().unwrap_or(&UNSHARED);
        let pause = reserve(used_until_ns, now_ns, bytes, rate(&self.limits()));
        self.resumes = Some(Instant::now() + pause);
        true
    }

    pub(super) fn paused_until(&self) -> Option<Instant> {
        self.resumes.filter(|resumes| *resumes > Instant::now())
    }

    fn limits(&self) -> String {
        let read = |dir: &GroupDir| {
            let name = if dir.v2 { "io.max" } else { "blkio.throttle.write_bps_device" };
            fs::read_to_string(dir.path.join(name)).ok()
        };
        self.lent_parent.as_ref().and_then(read).unwrap_or_default()
    }
}

/// Bytes per second under `limits`, which has lines such as `8:0 1024` (v1) or `8:0 rbps=max wbps=1024` (v2).
fn rate(limits: &str) -> u64 {
    let bytes_per_s = |word: &str| word.strip_prefix("wbps=").unwrap_or(word).parse::<u64>().ok();
    let lowest = limits.split_whitespace().filter_map(bytes_per_s).min().unwrap_or(u64::MAX);
    (lowest / SHARE_OF_LIMIT).clamp(MIN_BYTES_PER_S, MAX_BYTES_PER_S)
}

/// Takes the time for `bytes` from the common rate. Returns how long their writer must pause.
fn reserve(used_until_ns: &AtomicU64, now_ns: u64, bytes: u64, bytes_per_s: u64) -> Duration {
    let cost_ns = bytes.saturating_mul(1_000_000_000) / bytes_per_s;
    used_until_ns.fetch_max(now_ns.saturating_sub(BURST_NS), Ordering::Relaxed);
    let until_ns = used_until_ns.fetch_add(cost_ns, Ordering::Relaxed) + cost_ns;
    Duration::from_nanos(until_ns.saturating_sub(now_ns))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_follows_the_lowest_write_limit() {
        assert_eq!(rate(""), MAX_BYTES_PER_S);
        assert_eq!(rate("8:0 rbps=1024 wbps=max riops=100 wiops=100\n"), MAX_BYTES_PER_S);
        assert_eq!(rate("8:0 rbps=max wbps=8388608 riops=max wiops=100\n"), 2 << 20);
        assert_eq!(rate("8:0 16777216\n8:16 8388608\n"), 2 << 20);
        assert_eq!(rate("8:0 1\n"), MIN_BYTES_PER_S);
    }

    #[test]
    fn writers_share_one_rate_after_a_burst() {
        let (used_until_ns, now_ns) = (AtomicU64::new(0), 60 * BURST_NS);
        let pause = || reserve(&used_until_ns, now_ns, 1 << 20, 2 << 20).as_millis();
        assert_eq!([pause(), pause(), pause(), pause()], [0, 0, 500, 1_000]);
    }
}
