//! Memory: the limit, the guarantee, and the kernel's own count of what happened at the limit.

use std::{fs::File, os::unix::fs::FileExt as _, path::PathBuf};

use cgroups_rs::fs::memory::MemController;

use super::{CgroupError, Controller, Group, GroupDir, control_file};

impl Group {
    /// The memory the group may never pass.
    pub fn set_memory_limit(&self, bytes: u64) -> Result<(), CgroupError> {
        let dir = self.need(Controller::Memory)?;
        // The kernel takes more than it can count as no limit.
        let limit = i64::try_from(bytes).unwrap_or(i64::MAX);
        let set = dir.controller(MemController::new).set_limit(limit);
        set.map_err(|error| CgroupError::limit(dir, format!("the memory limit {bytes}"), &error))?;
        self.record(|limits| limits.memory_max_bytes = Some(bytes));
        if dir.v2 {
            // One process of a task killed for memory leaves a broken task: end it as a whole.
            control_file::write(&dir.path.join("memory.oom.group"), "1")?;
        }
        Ok(())
    }

    /// After [`Self::set_memory_limit`]: at the limit the kernel kills one process, as it always does on v1.
    pub fn limit_oom_kill_to_one_process(&self) -> Result<(), CgroupError> {
        let dir = self.need(Controller::Memory)?;
        self.record(|limits| limits.oom_kills_one_process = true);
        if dir.v2 { control_file::write(&dir.path.join("memory.oom.group"), "0") } else { Ok(()) }
    }

    /// Raises the limit of a running container and never lowers it, as Mesos does: below the memory in use
    /// v2 kills at once, and v1 refuses.
    pub fn raise_memory_limit(&self, bytes: u64) -> Result<(), CgroupError> {
        let dir = self.need(Controller::Memory)?;
        let limit = control_file::read(&limit_file(dir))?;
        // v2 writes "max" where there is no limit.
        match limit.trim().parse::<u64>() {
            Ok(limit) if limit < bytes => self.set_memory_limit(bytes),
            _ => Ok(()),
        }
    }

    /// Memory that the kernel takes from others first, as long as they have some (`memory.low`).
    pub fn set_memory_low(&self, bytes: u64) -> Result<(), CgroupError> {
        let dir = self.need(Controller::Memory)?;
        control_file::write(&dir.path.join("memory.low"), &bytes.to_string())?;
        self.record(|limits| limits.memory_low_bytes = Some(bytes));
        Ok(())
    }

    /// Whether the kernel can prefer some cgroups when memory is short. v1 can't.
    pub fn has_memory_low(&self) -> bool {
        self.dir(Controller::Memory).is_some_and(|dir| dir.v2)
    }

    /// Has the kernel free memory of the group: file pages first, and then what fits into swap. Returns when
    /// that is done (Linux 5.19).
    pub fn reclaim_memory(&self, bytes: u64) -> Result<(), CgroupError> {
        let dir = self.need(Controller::Memory)?;
        control_file::write(&dir.path.join("memory.reclaim"), &bytes.to_string())
    }

    fn only_v2(&self, file: &str) -> CgroupError {
        CgroupError::NoController {
            controller: Controller::Memory.name(),
            group: self.name().to_owned(),
            reason: format!("cgroup v1 has no {file}"),
        }
    }

    /// How many of the group's processes the kernel killed for memory.
    pub fn oom_kills(&self) -> Result<u64, CgroupError> {
        control_file::read_keyed(&self.oom_file()?, "oom_kill")
    }

    /// How often memory ran out at the limit of this group or of one below it; what the kernel kills
    /// for lack of memory above it (the node's) is not counted here. v1 does not tell the two apart.
    pub fn limit_ooms(&self) -> Result<u64, CgroupError> {
        let dir = self.need(Controller::Memory)?;
        if !dir.v2 {
            return Err(self.only_v2("memory.events"));
        }
        control_file::read_keyed(&dir.path.join("memory.events"), "oom")
    }

    /// The most memory the group ever held.
    pub fn memory_peak_bytes(&self) -> Result<u64, CgroupError> {
        control_file::read_u64(&peak_file(self.need(Controller::Memory)?))
    }

    pub(crate) fn open_memory_peak(&self) -> Result<MemoryPeak, CgroupError> {
        let path = peak_file(self.need(Controller::Memory)?);
        let file =
            File::options().read(true).write(true).open(&path).or_else(|_| File::open(&path));
        file.map(MemoryPeak).map_err(|error| CgroupError::file(&path, "open", error))
    }

    pub(crate) fn oom_file(&self) -> Result<PathBuf, CgroupError> {
        let dir = self.need(Controller::Memory)?;
        Ok(dir.path.join(if dir.v2 { "memory.events" } else { "memory.oom_control" }))
    }
}

/// A cgroup's peak since the last reset. On cgroup v2 a reset counts only for its own descriptor, and before Linux
/// 6.12 it does nothing.
pub(crate) struct MemoryPeak(File);

impl MemoryPeak {
    pub(crate) fn reset(&self) {
        let _ = self.0.write_at(b"0", 0);
    }

    pub(crate) fn bytes(&self) -> Option<u64> {
        let mut text = [0; 32];
        let length = self.0.read_at(&mut text, 0).ok()?;
        std::str::from_utf8(&text[..length]).ok()?.trim().parse().ok()
    }
}

/// memory.peak came with Linux 5.19.
fn peak_file(dir: &GroupDir) -> PathBuf {
    dir.path.join(if dir.v2 { "memory.peak" } else { "memory.max_usage_in_bytes" })
}

fn limit_file(dir: &GroupDir) -> PathBuf {
    dir.path.join(if dir.v2 { "memory.max" } else { "memory.limit_in_bytes" })
}
