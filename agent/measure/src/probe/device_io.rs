//! Cumulative block I/O or fsync calls on one device.

use headroom_agent_ebpf::{
    BUCKETS,
    io_row::{IO_BUCKETS, IoKind, IoRow},
    lower_bound_ns,
};
use headroom_linux::block::Device;

use super::histogram::WaitHistogram;

/// Counters since the programs were loaded or the account was opened. A request or call counts when it
/// completes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeviceIo {
    pub kind: IoKind,
    /// The whole disk. For fsync the file system's device, such as a partition; 0:0 for btrfs.
    pub device: Device,
    pub read_bytes: u64,
    pub write_bytes: u64,
    /// For fsync: the calls that began.
    pub reads: u64,
    /// All other requests, flushes and discards too. For fsync: the calls that returned.
    pub writes: u64,
    /// Reads, synchronous writes and flushes, or fsync calls, and the sum of their latencies.
    pub waits: u64,
    pub wait_ns: u64,
    latencies: [u32; IO_BUCKETS],
}

impl DeviceIo {
    /// Counters of a device that was not used yet.
    #[must_use]
    pub const fn zero(kind: IoKind, device: Device) -> Self {
        Self {
            kind,
            device,
            read_bytes: 0,
            write_bytes: 0,
            reads: 0,
            writes: 0,
            waits: 0,
            wait_ns: 0,
            latencies: [0; IO_BUCKETS],
        }
    }

    pub(super) fn of(row: &IoRow) -> Self {
        let (major, minor) = row.key.device();
        let ([read_bytes, write_bytes], [reads, writes]) = (row.bytes, row.requests);
        Self {
            kind: row.key.kind(),
            device: Device { major, minor },
            read_bytes,
            write_bytes,
            reads,
            writes,
            waits: row.waits,
            wait_ns: row.wait_ns,
            latencies: row.latencies,
        }
    }

    /// How many fsync calls have not returned yet. Only for cumulative counters.
    #[must_use]
    pub const fn fsyncs_in_flight(&self) -> u64 {
        match self.kind {
            IoKind::Fsync => self.reads.saturating_sub(self.writes),
            IoKind::Disk => 0,
        }
    }

    /// The histogram of the waits: each bucket's shortest latency, and its count. There are two buckets for
    /// each octave. The counts wrap.
    pub fn buckets(&self) -> impl Iterator<Item = (u64, u32)> {
        let shortest_ns = |bucket: usize| lower_bound_ns((2 * bucket).saturating_sub(1));
        (0..IO_BUCKETS).map(shortest_ns).zip(self.latencies)
    }

    /// What was counted after `earlier`.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        Self {
            read_bytes: self.read_bytes.saturating_sub(earlier.read_bytes),
            write_bytes: self.write_bytes.saturating_sub(earlier.write_bytes),
            reads: self.reads.saturating_sub(earlier.reads),
            writes: self.writes.saturating_sub(earlier.writes),
            waits: self.waits.saturating_sub(earlier.waits),
            wait_ns: self.wait_ns.saturating_sub(earlier.wait_ns),
            latencies: std::array::from_fn(|at| {
                self.latencies[at].wrapping_sub(earlier.latencies[at])
            }),
            ..*self
        }
    }

    /// The latency that a share `p` (0 to 1) of the waits does not exceed. `None`: there were none.
    #[must_use]
    pub fn quantile_ns(&self, p: f64) -> Option<u64> {
        // Each bucket is spread over the two finer ones that it joins.
        let finer = |bucket: usize| match self.latencies[bucket.div_ceil(2)] {
            count if bucket == 0 || bucket == BUCKETS - 1 => count,
            count if bucket.is_multiple_of(2) => count / 2,
            count => count.div_ceil(2),
        };
        let mut histogram = WaitHistogram::default();
        histogram.add_counts(&std::array::from_fn(finer));
        histogram.quantile_ns(p)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_agent_ebpf::io_row::io_bucket_of;

    #[test]
    fn quantiles_cover_only_the_waits_since_an_earlier_sample() {
        let mut earlier = DeviceIo::zero(IoKind::Disk, Device { major: 8, minor: 0 });
        earlier.latencies[io_bucket_of(900_000_000)] = u32::MAX;
        let mut later = earlier;
        (1..=1_000).for_each(|n| later.latencies[io_bucket_of(n * 10_000)] += 1);
        let p99_ns = later.since(&earlier).quantile_ns(0.99).expect("there were waits");
        assert!((8_000_000..13_000_000).contains(&p99_ns), "{p99_ns} for 9.9 ms");
        let slowest = later.since(&earlier).buckets().filter(|(_, count)| *count > 0).last();
        assert_eq!(slowest, Some((1 << 23, 162)));
        assert_eq!(later.since(&later).quantile_ns(0.99), None);
    }
}
