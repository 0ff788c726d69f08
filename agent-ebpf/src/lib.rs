//! Data layouts that the kernel programs share with the agent: the rows of the maps, and the
//! buckets of the histograms.
#![no_std]

pub mod bucket;
pub mod io_row;
pub mod member_cache;
pub mod network;
pub mod row;

pub use bucket::{BUCKETS, bucket_of, lower_bound_ns, upper_bound_ns};
pub use row::{
    CpuRow, MAX_WAITING, Member, Move, OF_OTHERS, Preemptor, Saturation, SchedClass, SchedRow,
    TaskRow,
};

/// Default number of tasks and owners that are counted at the same time.
pub const DEFAULT_SLOTS: u32 = 1024;
/// Maximum number of threads whose counters the programs remember between two context switches.
/// Threads whose PIDs share a row evict each other.
pub const MAX_TASK_ROWS: u32 = 1 << 16;
