//! The limit on processes and threads.

use cgroups_rs::fs::{MaxValue, pid::PidController};

use super::{CgroupError, Controller, Group};

impl Group {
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
