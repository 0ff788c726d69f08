//! Bounds the page cache of the lent parent: by `memory.high` on cgroup v2, and on v1 by lowering
//! `memory.limit_in_bytes` for a moment. A limit that stayed there would kill a task that grows into it.
//!
//! systemd is not told of the limit, or it would reclaim in its own thread. The guard reads the file at
//! each check, and sets it again after a reload.

use std::{
    fs::File,
    io::{self, Write as _},
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use super::{CgroupError, Controller, Group};
use headroom_linux::{
    parse::{memory_stat, number},
    xattr,
};

const MIB: u64 = 1 << 20;
/// The agent's limits exceed a whole MiB by this much, so that the next agent can tell them from one that the
/// operator has set. It is a multiple of every page size.
const SIGNATURE_BYTES: u64 = 320 << 10;
/// The operator's limit, while the file holds the agent's.
const CEILING: &std::ffi::CStr = c"trusted.headroom.memory";
/// v1 drops this much at a time. Far more cache is left meanwhile, so no task runs out of memory.
const TRIM_STEP_BYTES: u64 = 16 * MIB;
/// The guard's next check goes on after so many steps.
const MAX_TRIM_STEPS: usize = 512;
/// Of cgroup v1, and of v2.
const LIMIT_FILES: [&str; 2] = ["memory.limit_in_bytes", "memory.high"];
/// `memory.stat` has 2 KiB.
const MAX_FILE_BYTES: usize = 8 << 10;

/// The memory of a cgroup and those in it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheUsage {
    pub cache_bytes: u64,
    pub active_bytes: u64,
    pub mapped_bytes: u64,
    /// All that is not page cache.
    pub other_bytes: u64,
    /// Absent before Linux 5.9.
    pub refaulted_pages: Option<u64>,
}

/// The value in the limit's file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LimitValue {
    /// An agent has set it.
    Own(u64),
    /// The operator has set it. `u64::MAX`: there is no limit.
    Foreign(u64),
}

/// The open memory files of a cgroup.
#[derive(Debug)]
pub struct CacheLimit {
    dir: PathBuf,
    is_v2: bool,
    usage: File,
    stat: File,
    limit: File,
}

impl CacheLimit {
    /// Opens the files of one of the agent's cgroups.
    pub fn open(group: &Group) -> Result<Self, CgroupError> {
        let dir = group.need(Controller::Memory)?;
        let open = |names: [&str; 2]| {
            let path = dir.path.join(names[usize::from(dir.v2)]);
            File::open(&path).map_err(|error| CgroupError::file(&path, "open", error))
        };
        Ok(Self {
            dir: dir.path.clone(),
            is_v2: dir.v2,
            usage: open(["memory.usage_in_bytes", "memory.current"])?,
            stat: open(["memory.stat"; 2])?,
            limit: open(LIMIT_FILES)?,
        })
    }

    /// The cgroup's directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Whether a limit stays in force. If not, use [`Self::trim`].
    pub const fn can_stay(&self) -> bool {
        self.is_v2
    }

    pub fn usage(&self) -> io::Result<CacheUsage> {
        let bytes = read(&self.usage, number)?;
        read(&self.stat, |text| {
            let value = |name| memory_stat(text, name);
            let active_bytes = value("active_file")?;
            let cache_bytes = active_bytes + value("inactive_file")?;
            Some(CacheUsage {
                cache_bytes,
                active_bytes,
                mapped_bytes: value(if self.is_v2 { "file_mapped" } else { "mapped_file" })?,
                other_bytes: bytes.saturating_sub(cache_bytes),
                refaulted_pages: value("workingset_refault_file"),
            })
        })
    }

    pub fn value(&self) -> io::Result<LimitValue> {
        // v2 writes "max".
        let bytes = read(&self.limit, |text| Some(number(text).unwrap_or(u64::MAX)))?;
        let is_own = bytes % MIB == SIGNATURE_BYTES;
        Ok(if is_own { LimitValue::Own(bytes) } else { LimitValue::Foreign(bytes) })
    }

    /// Sets the limit. Below the usage, it returns when the kernel has reclaimed the difference.
    pub fn set(&self, value: LimitValue) -> io::Result<()> {
        if let (LimitValue::Own(_), LimitValue::Foreign(bytes)) = (value, self.value()?) {
            xattr::set(&self.dir, CEILING, &bytes.to_string())?;
        }
        let text = match value {
            LimitValue::Own(bytes) => (bytes / MIB * MIB + SIGNATURE_BYTES).to_string(),
            LimitValue::Foreign(u64::MAX) => if self.is_v2 { "max" } else { "-1" }.to_owned(),
            LimitValue::Foreign(bytes) => bytes.to_string(),
        };
        // Not through the open file: the kernel would block its readers while it reclaims.
        let path = self.dir.join(LIMIT_FILES[usize::from(self.is_v2)]);
        File::options().write(true).open(path)?.write_all(text.as_bytes())
    }

    /// The operator's limit, given the present value. `u64::MAX`: there is none.
    pub fn ceiling_bytes(&self, value: LimitValue) -> u64 {
        let noted = || xattr::read(&self.dir, CEILING).ok()?.parse().ok();
        match value {
            LimitValue::Own(_) => noted().unwrap_or(u64::MAX),
            LimitValue::Foreign(bytes) => bytes,
        }
    }

    /// Restores the operator's limit.
    pub fn clear(&self) -> io::Result<()> {
        match self.value()? {
            own @ LimitValue::Own(_) => self.set(LimitValue::Foreign(self.ceiling_bytes(own))),
            LimitValue::Foreign(_) => Ok(()),
        }
    }

    /// Drops page cache until `cache_bytes` are left, and leaves the limit as it was.
    pub fn trim(&self, cache_bytes: u64) -> io::Result<()> {
        self.clear()?;
        for _ in 0..MAX_TRIM_STEPS {
            let (usage, before) = (self.usage()?, self.value()?);
            let excess = usage.cache_bytes.saturating_sub(cache_bytes).min(TRIM_STEP_BYTES);
            if excess < MIB {
                break;
            }
            self.set(LimitValue::Own(usage.other_bytes + usage.cache_bytes - excess))?;
            self.set(before)?;
        }
        Ok(())
    }
}

fn read<T>(file: &File, parse: impl FnOnce(&[u8]) -> Option<T>) -> io::Result<T> {
    let mut buffer = [0; MAX_FILE_BYTES];
    let length = file.read_at(&mut buffer, 0)?;
    parse(&buffer[..length]).ok_or_else(|| io::Error::other("the file has an unknown format"))
}
