//! Limits on swap. A memory limit alone lets a task move any amount there.

use super::{CgroupError, Class, Controller, Group, ceiling, control_file};
use headroom_linux::memory::has_swap;

const V2_LIMIT: &str = "memory.swap.max";
/// For memory and swap together. It may never be below the memory limit.
pub(super) const V1_LIMIT: &str = "memory.memsw.limit_in_bytes";

/// The operator's settings.
#[derive(Clone, Copy, Debug)]
pub struct SwapPolicy {
    /// Of each task's memory limit.
    pub task_percent: u32,
    /// For all lent tasks together.
    pub lent_bytes: u64,
}

impl Default for SwapPolicy {
    /// A guaranteed task has as much as a container of Docker.
    fn default() -> Self {
        Self { task_percent: 100, lent_bytes: 0 }
    }
}

impl SwapPolicy {
    /// `has_own_limit`: Docker enforces what the task has asked for. `None`: no limit is needed.
    #[must_use]
    pub fn task_bytes(self, class: Class, memory_bytes: u64, has_own_limit: bool) -> Option<u64> {
        let bytes = memory_bytes.saturating_mul(self.task_percent.into()) / 100;
        match class {
            Class::Guaranteed => (!has_own_limit).then_some(bytes),
            Class::Revocable => Some(bytes.min(self.lent_bytes)),
        }
    }
}

impl Group {
    /// Whether the kernel counts the swap of cgroups.
    pub fn can_limit_swap(&self) -> bool {
        self.dir(Controller::Memory)
            .is_some_and(|dir| dir.path.join(if dir.v2 { V2_LIMIT } else { V1_LIMIT }).exists())
    }

    /// For a task whose memory limit is set. The guard reports a kernel that cannot do it.
    pub fn set_swap_limit(&self, memory_bytes: u64, swap_bytes: u64) -> Result<(), CgroupError> {
        let dir = self.need(Controller::Memory)?;
        if !(dir.v2 || has_swap()) || !self.can_limit_swap() {
            return Ok(());
        }
        if dir.v2 {
            self.record(|limits| limits.swap_max_bytes = Some(swap_bytes));
            return control_file::write(&dir.path.join(V2_LIMIT), &swap_bytes.to_string());
        }
        if swap_bytes == 0 {
            control_file::write(&dir.path.join("memory.swappiness"), "0")?;
        }
        control_file::write(
            &dir.path.join(V1_LIMIT),
            &memory_bytes.saturating_add(swap_bytes).to_string(),
        )
    }

    /// For a parent, below the operator's limit. Cgroup v1 has no limit on swap alone.
    pub fn cap_swap(&self, bytes: u64) -> Result<(), CgroupError> {
        let dir = self.dir(Controller::Memory).filter(|dir| dir.v2 && self.can_limit_swap());
        let Some(dir) = dir else { return Ok(()) };
        let file = dir.path.join(V2_LIMIT);
        let tighten = |ceiling: &str| ceiling::lower(ceiling, Some(bytes));
        ceiling::apply(&dir.path, "swap", control_file::read(&file)?.trim(), tighten, |value| {
            control_file::write(&file, value)
        })
    }
}
