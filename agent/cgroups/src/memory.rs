//! Memory: the limit, the guarantee, and the kernel's own count of what happened at the limit.

use std::{fs::File, os::unix::fs::FileExt as _, path::PathBuf};

use cgroups_rs::fs::memory::MemController;
use headroom_linux::{
    memory::{has_swap, page_bytes},
    parse,
};

use super::{CacheLimit, CgroupError, Controller, Group, GroupDir, control_file};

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
            Ok(limit) if limit < bytes => {
                let with_swap = dir.path.join(super::swap::V1_LIMIT);
                if let Ok(both) = control_file::read_u64(&with_swap) {
                    control_file::write(
                        &with_swap,
                        &both.saturating_add(bytes - limit).to_string(),
                    )?;
                }
                self.set_memory_limit(bytes)
            }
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

    /// Drops the page cache of the group, and with it the last pages of removed cgroups that were below it.
    pub fn drop_cache(&self) -> Result<(), CgroupError> {
        let dir = self.need(Controller::Memory)?;
        if !dir.v2 {
            return control_file::write(&dir.path.join("memory.force_empty"), "0");
        }
        match self.reclaim_memory(control_file::read_u64(&dir.path.join("memory.current"))?) {
            // The rest is in use.
            Err(error) if error.errno() == Some(libc::EAGAIN) => Ok(()),
            result => result,
        }
    }

    /// Its anonymous and shared memory on one NUMA node.
    pub fn bytes_on_numa_node(&self, node: u32) -> Result<u64, CgroupError> {
        let dir = self.need(Controller::Memory)?;
        let text = control_file::read(&dir.path.join("memory.numa_stat"))?;
        let (rows, unit_bytes) = match dir.v2 {
            true => (&["anon ", "shmem "][..], 1),
            false => (&["hierarchical_anon="][..], page_bytes()),
        };
        let key = format!("N{node}=");
        let lines = text.lines().filter(|line| rows.iter().any(|row| line.starts_with(row)));
        let amounts = lines
            .flat_map(str::split_whitespace)
            .filter_map(|word| word.strip_prefix(&key)?.parse::<u64>().ok());
        Ok(amounts.sum::<u64>() * unit_bytes)
    }

    /// The page cache that the kernel drops before it kills.
    pub fn cache_bytes(&self) -> Result<u64, CgroupError> {
        let path = self.need(Controller::Memory)?.path.join("memory.stat");
        let text = control_file::read(&path)?;
        parse::cache_bytes(text.as_bytes())
            .ok_or_else(|| control_file::content(&path, &text, "file pages"))
    }

    /// Its files on a tmpfs and its shared memory, which stay when its processes exit.
    pub fn shared_memory_bytes(&self) -> Result<u64, CgroupError> {
        control_file::read_keyed(&self.need(Controller::Memory)?.path.join("memory.stat"), "shmem")
    }

    /// The same with all cgroups below, also removed ones.
    pub fn total_shared_memory_bytes(&self) -> Result<u64, CgroupError> {
        let dir = self.need(Controller::Memory)?;
        control_file::read_keyed(
            &dir.path.join("memory.stat"),
            if dir.v2 { "shmem" } else { "total_shmem" },
        )
    }

    /// The hard limit that an operator has set on a group on which the agent sets none for good.
    pub fn operators_memory_limit_bytes(&self) -> Option<u64> {
        /// v1 writes "no limit" as a number above this.
        const UNLIMITED_BYTES: u64 = 1 << 62;
        let dir = self.dir(Controller::Memory)?;
        let bytes = if dir.v2 {
            control_file::read_u64(&limit_file(dir)).ok()?
        } else {
            let limit = CacheLimit::open(self).ok()?;
            limit.ceiling_bytes(limit.value().ok()?)
        };
        (bytes < UNLIMITED_BYTES).then_some(bytes)
    }

    /// How many of the group's processes the kernel killed for memory.
    pub fn oom_kills(&self) -> Result<u64, CgroupError> {
        control_file::read_keyed(&self.oom_file()?, "oom_kill")
    }

    /// How often memory ran out at the limit of this group or of one below it; what the kernel kills
    /// for lack of memory above it (the node's) is not counted here. v1 has no such counter, so there it is 1
    /// if the group has come close to its limit.
    pub fn limit_ooms(&self) -> Result<u64, CgroupError> {
        let dir = self.need(Controller::Memory)?;
        if !dir.v2 {
            // A charge of a huge page fails this far below the limit.
            const MARGIN_BYTES: u64 = 4 << 20;
            let limit = control_file::read_u64(&limit_file(dir))?;
            return Ok(u64::from(self.memory_peak_bytes()? + MARGIN_BYTES >= limit));
        }
        control_file::read_keyed(&dir.path.join("memory.events"), "oom")
    }

    /// The most memory and swap that the group ever held.
    pub fn memory_peak_bytes(&self) -> Result<u64, CgroupError> {
        peak_files(self.need(Controller::Memory)?)
            .iter()
            .map(|file| control_file::read_u64(file))
            .sum()
    }

    pub fn open_memory_peak(&self) -> Result<MemoryPeak, CgroupError> {
        let open = |path: &PathBuf| {
            let file =
                File::options().read(true).write(true).open(path).or_else(|_| File::open(path));
            file.map_err(|error| CgroupError::file(path, "open", error))
        };
        peak_files(self.need(Controller::Memory)?)
            .iter()
            .map(open)
            .collect::<Result<_, _>>()
            .map(MemoryPeak)
    }

    pub(crate) fn oom_file(&self) -> Result<PathBuf, CgroupError> {
        let dir = self.need(Controller::Memory)?;
        Ok(dir.path.join(if dir.v2 { "memory.events" } else { "memory.oom_control" }))
    }
}

/// A cgroup's peak since the last reset. On cgroup v2 a reset counts only for its own descriptor, and before Linux
/// 6.12 it does nothing.
pub struct MemoryPeak(Vec<File>);

impl MemoryPeak {
    pub fn reset(&self) {
        self.0.iter().for_each(|file| _ = file.write_at(b"0", 0));
    }

    pub fn bytes(&self) -> Option<u64> {
        let read = |file: &File| {
            let mut text = [0; 32];
            let length = file.read_at(&mut text, 0).ok()?;
            std::str::from_utf8(&text[..length]).ok()?.trim().parse::<u64>().ok()
        };
        self.0.iter().map(read).sum()
    }
}

/// The files whose sum is the peak. memory.peak came with Linux 5.19, and memory.swap.peak with 6.5.
fn peak_files(dir: &GroupDir) -> Vec<PathBuf> {
    let of_swap = |name| Some(dir.path.join(name)).filter(|file| has_swap() && file.exists());
    if dir.v2 {
        return [dir.path.join("memory.peak")]
            .into_iter()
            .chain(of_swap("memory.swap.peak"))
            .collect();
    }
    vec![
        of_swap("memory.memsw.max_usage_in_bytes")
            .unwrap_or_else(|| dir.path.join("memory.max_usage_in_bytes")),
    ]
}

fn limit_file(dir: &GroupDir) -> PathBuf {
    dir.path.join(if dir.v2 { "memory.max" } else { "memory.limit_in_bytes" })
}
