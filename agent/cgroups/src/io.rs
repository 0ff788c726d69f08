//! Block I/O of a cgroup: its limit on a disk and its dirty pages.

use std::path::Path;

use super::group::{is_gone, subtree};
use super::{CgroupError, Controller, Group, ceiling, control_file};

/// The keys in `io.max`, and the files of cgroup v1.
const LIMITS: [(&str, &str); 4] = [
    ("rbps", "blkio.throttle.read_bps_device"),
    ("wbps", "blkio.throttle.write_bps_device"),
    ("riops", "blkio.throttle.read_iops_device"),
    ("wiops", "blkio.throttle.write_iops_device"),
];
const UNLIMITED: &str = "max";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IoLimit {
    pub read_bytes_per_s: u64,
    pub write_bytes_per_s: u64,
    pub read_iops: u64,
    pub write_iops: u64,
}

impl IoLimit {
    /// In the kernel's order.
    #[must_use]
    pub const fn values(self) -> [u64; 4] {
        [self.read_bytes_per_s, self.write_bytes_per_s, self.read_iops, self.write_iops]
    }
}

impl Group {
    /// Whether a limit of this cgroup holds for those below it. On v1 it does not.
    pub fn inherits_io_limits(&self) -> bool {
        self.dir(Controller::Io).is_some_and(|dir| dir.v2)
    }

    /// Sets or removes the agent's limit on the whole disk `MAJOR:MINOR`, below the operator's. On v1 each cgroup
    /// below gets it too.
    pub fn set_io_limit(&self, disk: &str, limit: Option<IoLimit>) -> Result<(), CgroupError> {
        let dir = self.need(Controller::Io)?;
        set_limit(&dir.path, dir.v2, disk, limit)?;
        let below = if dir.v2 { Vec::new() } else { subtree(&dir.path)? };
        below.iter().skip(1).try_for_each(|group| match set_limit(group, false, disk, limit) {
            Err(error) if has_vanished(&error) => Ok(()),
            result => result,
        })
    }

    /// The disks on which this cgroup has a limit, as `MAJOR:MINOR`.
    pub fn io_limited_disks(&self) -> Result<Vec<String>, CgroupError> {
        let dir = self.need(Controller::Io)?;
        let text = control_file::read(&dir.path.join(if dir.v2 { "io.max" } else { LIMITS[0].1 }))?;
        Ok(text.lines().filter_map(|line| Some(line.split(' ').next()?.to_owned())).collect())
    }

    /// Pages that are dirty or under writeback.
    pub fn dirty_bytes(&self) -> Result<u64, CgroupError> {
        let dir = self.need(Controller::Memory)?;
        dirty_bytes(&dir.path, dir.v2)
    }
}

fn set_limit(dir: &Path, v2: bool, disk: &str, limit: Option<IoLimit>) -> Result<(), CgroupError> {
    for (at, (key, v1_file)) in LIMITS.into_iter().enumerate() {
        let file = dir.join(if v2 { "io.max" } else { v1_file });
        let prefix = if v2 { format!("{key}=") } else { String::new() };
        let text = control_file::read(&file)?;
        let line = text.lines().find_map(|line| line.strip_prefix(disk)?.strip_prefix(' '));
        let present = line.and_then(|line| line.split(' ').find_map(|it| it.strip_prefix(&prefix)));
        let tighten = |ceiling: &str| ceiling::lower(ceiling, limit.map(|it| it.values()[at]));
        ceiling::apply(
            dir,
            &format!("{key}.{disk}"),
            present.unwrap_or(UNLIMITED),
            tighten,
            |value| {
                let value = if value == UNLIMITED && !v2 { "0" } else { value };
                control_file::write(&file, &format!("{disk} {prefix}{value}"))
            },
        )?;
    }
    Ok(())
}

fn has_vanished(error: &CgroupError) -> bool {
    error.errno().is_some_and(|errno| is_gone(&std::io::Error::from_raw_os_error(errno)))
}

fn dirty_bytes(dir: &Path, v2: bool) -> Result<u64, CgroupError> {
    let keys =
        if v2 { ["file_dirty", "file_writeback"] } else { ["total_dirty", "total_writeback"] };
    let text = control_file::read(&dir.join("memory.stat"))?;
    let values =
        text.lines().filter_map(|line| line.split_once(' ')).filter(|(key, _)| keys.contains(key));
    Ok(values.filter_map(|(_, value)| value.parse().ok()).fold(0, u64::saturating_add))
}
