//! Block I/O of a cgroup: its limit on a disk, its totals and its dirty pages.

use std::path::Path;

use super::group::{is_gone, subtree};
use super::{CgroupError, Controller, Group, control_file};

/// Those of bandwidth first.
const V1_LIMITS: [&str; 4] = [
    "blkio.throttle.read_bps_device",
    "blkio.throttle.write_bps_device",
    "blkio.throttle.read_iops_device",
    "blkio.throttle.write_iops_device",
];

/// For reads, and again for writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IoLimit {
    pub bytes_per_s: u64,
    pub iops: u32,
}

impl Group {
    /// Whether a limit of this cgroup holds for those below it. On v1 it does not.
    pub fn inherits_io_limits(&self) -> bool {
        self.dir(Controller::Io).is_some_and(|dir| dir.v2)
    }

    /// Sets or removes the limit on the whole disk `MAJOR:MINOR`. On v1 each cgroup below gets it too.
    pub fn set_io_limit(&self, disk: &str, limit: Option<IoLimit>) -> Result<(), CgroupError> {
        let dir = self.need(Controller::Io)?;
        let values = limit.map(|limit| [limit.bytes_per_s, limit.iops.into()]);
        if dir.v2 {
            let [bps, iops] =
                values.map_or(["max"; 2].map(String::from), |of| of.map(|it| it.to_string()));
            let line = format!("{disk} rbps={bps} wbps={bps} riops={iops} wiops={iops}");
            return control_file::write(&dir.path.join("io.max"), &line);
        }
        let [bps, iops] = values.unwrap_or_default();
        for group in subtree(&dir.path)? {
            for (file, value) in V1_LIMITS.iter().zip([bps, bps, iops, iops]) {
                match control_file::write(&group.join(file), &format!("{disk} {value}")) {
                    Err(error) if group == dir.path || !has_vanished(&error) => return Err(error),
                    _ => {}
                }
            }
        }
        Ok(())
    }

    /// The disks on which this cgroup has a limit, as `MAJOR:MINOR`.
    pub fn io_limited_disks(&self) -> Result<Vec<String>, CgroupError> {
        let dir = self.need(Controller::Io)?;
        let text =
            control_file::read(&dir.path.join(if dir.v2 { "io.max" } else { V1_LIMITS[0] }))?;
        Ok(text.lines().filter_map(|line| Some(line.split(' ').next()?.to_owned())).collect())
    }

    /// Bytes and requests on all disks. v1 counts only those that have had a limit.
    pub fn io_totals(&self) -> Result<(u64, u64), CgroupError> {
        let dir = self.need(Controller::Io)?;
        if dir.v2 {
            return Ok(v2_totals(&control_file::read(&dir.path.join("io.stat"))?));
        }
        let total = |file: &str| control_file::read_keyed(&dir.path.join(file), "Total");
        let bytes = total("blkio.throttle.io_service_bytes_recursive")?;
        Ok((bytes, total("blkio.throttle.io_serviced_recursive")?))
    }

    /// Pages that are dirty or under writeback.
    pub fn dirty_bytes(&self) -> Result<u64, CgroupError> {
        let dir = self.need(Controller::Memory)?;
        dirty_bytes(&dir.path, dir.v2)
    }
}

fn has_vanished(error: &CgroupError) -> bool {
    error.errno().is_some_and(|errno| is_gone(&std::io::Error::from_raw_os_error(errno)))
}

fn dirty_bytes(dir: &Path, v2: bool) -> Result<u64, CgroupError> {
    let keys =
        if v2 { ["file_dirty", "file_writeback"] } else { ["total_dirty", "total_writeback"] };
    let text = control_file::read(&dir.join("memory.stat"))?;
    Ok(sum(text.lines().filter_map(|line| line.split_once(' ')), &keys))
}

fn v2_totals(stat: &str) -> (u64, u64) {
    let pairs = || stat.split_whitespace().filter_map(|word| word.split_once('='));
    (sum(pairs(), &["rbytes", "wbytes"]), sum(pairs(), &["rios", "wios", "dios"]))
}

fn sum<'a>(pairs: impl Iterator<Item = (&'a str, &'a str)>, keys: &[&str]) -> u64 {
    let values = pairs.filter(|(key, _)| keys.contains(key));
    values.filter_map(|(_, value)| value.parse().ok()).fold(0, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn totals_cover_all_disks_and_leave_out_discarded_bytes() {
        let stat = "8:16 rbytes=100 wbytes=20 rios=3 wios=1 dbytes=5000 dios=2\n\
                    8:0 rbytes=1 wbytes=0 rios=1 wios=0 dbytes=0 dios=0\n";
        assert_eq!(v2_totals(stat), (121, 7));
    }
}
