//! Counters of `block_rq_complete`: bytes, requests, errors and latencies of block I/O.

use aya::Ebpf;
use headroom_agent_ebpf::{BlockOp, BlockRow, Identity};

use super::{
    error::LoadError,
    histogram::WaitHistogram,
    key::{CgroupKey, Counters},
    mapped::Mapped,
    object::{self, Size},
};

pub(crate) const TRACEPOINT: &str = "block_rq_complete";
/// Name of the program in the object.
pub(crate) const PROGRAM: &str = "block_rq_complete";

/// A task's block I/O since its start. Arrays are indexed by [`BlockOp`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BlockCounters {
    /// Bytes transferred without error.
    pub bytes: [u64; BlockOp::COUNT],
    /// Completed requests.
    pub ops: [u64; BlockOp::COUNT],
    /// Failed completions.
    pub errors: [u64; BlockOp::COUNT],
    /// Sum of latencies, from the creation of a request to its completion.
    pub latency_ns: [u64; BlockOp::COUNT],
    /// Requests without a start time, because their queue does not record it. They have no latency.
    pub unstamped: u64,
    /// Histogram of read latencies.
    pub read_latency: WaitHistogram,
    /// Histogram of write latencies.
    pub write_latency: WaitHistogram,
}

impl Counters for BlockCounters {
    fn merge(&mut self, other: &Self) {
        add(&mut self.bytes, &other.bytes);
        add(&mut self.ops, &other.ops);
        add(&mut self.errors, &other.errors);
        add(&mut self.latency_ns, &other.latency_ns);
        self.unstamped = self.unstamped.saturating_add(other.unstamped);
        self.read_latency.merge(&other.read_latency);
        self.write_latency.merge(&other.write_latency);
    }
}

fn add(sum: &mut [u64; BlockOp::COUNT], more: &[u64; BlockOp::COUNT]) {
    for (count, more) in sum.iter_mut().zip(more) {
        *count = count.saturating_add(*more);
    }
}

/// Identifies a task by its cgroups in the block controller (blkio on v1, io on v2).
pub type BlockKey = CgroupKey<BlockCounters>;

/// The row for requests whose cgroup is unknown.
const UNATTRIBUTED: usize = 0;

/// The counters of the attached program.
pub(crate) struct Block {
    rows: Mapped<BlockRow>,
    ids: Mapped<Identity>,
}

impl Block {
    pub(crate) fn open(ebpf: &Ebpf, size: Size) -> Result<Self, LoadError> {
        // SAFETY: the object declares these maps with these types (agent-ebpf/src/maps.rs).
        unsafe {
            Ok(Self {
                rows: object::map(ebpf, "BLOCK_ROWS", size.slots)?,
                ids: object::map(ebpf, "BLOCK_IDS", size.slots)?,
            })
        }
    }

    pub(crate) fn read(&self, key: &mut BlockKey) -> BlockCounters {
        key.read(&self.ids, |slot, serial| {
            self.rows
                .copy(slot as usize)
                .filter(|row| row.serial == serial)
                .map(|row| counters(&row))
        })
    }

    /// Completions that the program could not count, because the cgroup's css ID exceeds the table.
    pub(crate) fn overflow(&self) -> u64 {
        self.rows.copy(UNATTRIBUTED).map_or(0, |row| row.overflow)
    }
}

fn counters(row: &BlockRow) -> BlockCounters {
    let mut counters = BlockCounters {
        bytes: row.bytes,
        ops: row.ops,
        errors: row.errors,
        latency_ns: row.latency_ns,
        unstamped: row.unstamped,
        ..BlockCounters::default()
    };
    counters.read_latency.add_counts(&row.latencies[BlockOp::Read as usize]);
    counters.write_latency.add_counts(&row.latencies[BlockOp::Write as usize]);
    counters
}
