//! The limit on processes and threads.

use cgroups_rs::fs::{MaxValue, pid::PidController};

use std::path::Path;

use super::{CgroupError, Controller, Group, control_file};

/// The kernel's bounds on all processes and threads of the node.
const NODE_LIMITS: [&str; 2] = ["/proc/sys/kernel/pid_max", "/proc/sys/kernel/threads-max"];

impl Group {
    /// Leaves half of the node's processes and threads to others. A lower limit that an operator has set stays.
    pub fn limit_pids_to_half(&self) -> Result<(), CgroupError> {
        let present =
            control_file::read_u64(&self.need(Controller::Pids)?.path.join("pids.max")).ok();
        let halves =
            NODE_LIMITS.iter().filter_map(|file| control_file::read_u64(Path::new(file)).ok());
        let limit = halves.map(|all| all / 2).chain(present).min();
        self.set_pids_limit(limit.and_then(|limit| limit.try_into().ok()))
    }

    /// Sets the maximum number of processes and threads; `None` removes the limit.
    pub fn set_pids_limit(&self, limit: Option<u32>) -> Result<(), CgroupError> {
        let dir = self.need(Controller::Pids)?;
        let value = limit.map_or(MaxValue::Max, |limit| MaxValue::Value(limit.into()));
        let set = dir.controller(PidController::new).set_pid_max(value);
        set.map_err(|error| CgroupError::limit(dir, format!("the process limit {value}"), &error))?;
        self.record(|limits| limits.pids_max = limit.map(u64::from));
        Ok(())
    }
}
