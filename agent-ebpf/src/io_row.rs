//! The rows in which the programs count block requests and fsync calls.
//!
//! The agent opens an *account* for each task and owner, and maps its cgroups to it. An account has a
//! row for each device that it uses. Another table has the totals of each [`IoClass`].

use crate::bucket::{BUCKETS, bucket_of};

/// Rows of an account. I/O on further devices counts only in the totals.
pub const ROWS_PER_ACCOUNT: u32 = 12;
/// Rows of the totals, a power of two: one for each class, kind and device.
pub const TOTAL_ROWS: u32 = 512;
/// Buckets of a latency histogram: two for each octave.
pub const IO_BUCKETS: usize = BUCKETS / 2 + 1;

/// The bucket of a latency. Bucket `n` joins the buckets `2n - 1` and `2n` of [`bucket_of`].
#[inline(always)]
pub fn io_bucket_of(ns: u64) -> usize {
    bucket_of(ns).div_ceil(2)
}

/// Who caused I/O.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u32)]
pub enum IoClass {
    /// Kernel threads, supervisors and the agent. On cgroup v1 this includes all background writeback.
    Background = 0,
    /// Processes in no cgroup of an owner or task.
    Unowned = 1,
    /// Owners with a cgroup, and guaranteed tasks.
    Owned = 2,
    /// Lent tasks.
    Lent = 3,
}

/// What a row counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u32)]
pub enum IoKind {
    /// Block requests of a whole disk.
    Disk = 1,
    /// Calls of fsync, fdatasync and msync, and `O_SYNC` writes, in a file system.
    Fsync = 2,
}

/// An [`IoClass`] and the index of an account. Index 0: no account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(transparent)]
pub struct Payer(pub u32);

impl Payer {
    pub const BACKGROUND: Self = Self::new(IoClass::Background, 0);
    pub const UNOWNED: Self = Self::new(IoClass::Unowned, 0);

    #[inline(always)]
    pub const fn new(class: IoClass, account: u32) -> Self {
        Self(account << 2 | class as u32)
    }

    #[inline(always)]
    pub const fn account(self) -> u32 {
        self.0 >> 2
    }

    #[inline(always)]
    pub const fn is_owner(self) -> bool {
        self.0 & 3 == IoClass::Unowned as u32 || self.0 & 3 == IoClass::Owned as u32
    }
}

/// The key of a cgroup in the map of payers. On cgroup v1 the hierarchies have the same inode numbers.
#[inline(always)]
pub const fn cgroup_key(inode: u64, is_of_io_controller: bool) -> u64 {
    inode << 1 | is_of_io_controller as u64
}

/// Says what a row counts. 0: the row is free.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(transparent)]
pub struct RowKey(pub u64);

impl RowKey {
    /// `device`: the kernel's `dev_t`, with the minor number in the low 20 bits.
    #[inline(always)]
    pub const fn new(payer: Payer, kind: IoKind, device: u32) -> Self {
        Self((device as u64) << 4 | (kind as u64) << 2 | (payer.0 & 3) as u64)
    }

    pub const fn class(self) -> IoClass {
        match self.0 & 3 {
            0 => IoClass::Background,
            1 => IoClass::Unowned,
            2 => IoClass::Owned,
            _ => IoClass::Lent,
        }
    }

    pub const fn kind(self) -> IoKind {
        if self.0 >> 2 & 3 == IoKind::Disk as u64 { IoKind::Disk } else { IoKind::Fsync }
    }

    /// The major and minor number.
    pub const fn device(self) -> (u32, u32) {
        ((self.0 >> 24) as u32, (self.0 >> 4) as u32 & 0xf_ffff)
    }
}

/// Cumulative counters of one device. All CPUs add to them atomically.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct IoRow {
    pub key: RowKey,
    /// Bytes that were read and written without error.
    pub bytes: [u64; 2],
    /// Completed reads, and all other requests. For fsync: calls that began, and those that returned.
    pub requests: [u64; 2],
    /// Requests or calls that somebody waited for, and the sum of their latencies.
    pub waits: u64,
    pub wait_ns: u64,
    /// Histogram of these latencies, by [`io_bucket_of`]. The counters wrap.
    pub latencies: [u32; IO_BUCKETS],
}

const _: () = assert!(size_of::<IoRow>() == 256);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_keeps_its_parts() {
        let payer = Payer::new(IoClass::Lent, 65_535);
        let key = RowKey::new(payer, IoKind::Fsync, 4_095 << 20 | 0xf_fffe);
        assert_eq!(payer.account(), 65_535);
        assert_eq!((key.class(), key.kind()), (IoClass::Lent, IoKind::Fsync));
        assert_eq!(key.device(), (4_095, 0xf_fffe));
        assert_ne!(RowKey::new(Payer::BACKGROUND, IoKind::Disk, 0).0, 0, "0 marks a free row");
        assert_eq!(io_bucket_of(u64::MAX), IO_BUCKETS - 1);
    }
}
