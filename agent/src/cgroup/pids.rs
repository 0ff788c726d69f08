//! The limit on processes and threads.

use super::{CgroupError, Controller, Group, knob};

impl Group {
    /// Sets the maximum number of processes and threads; `None` removes the limit.
    pub fn set_pids_limit(&self, limit: Option<u32>) -> Result<(), CgroupError> {
        let dir = self.need(Controller::Pids)?;
        let value = limit.map_or_else(|| "max".to_owned(), |limit| limit.to_string());
        knob::write(&dir.path.join("pids.max"), &value)
    }
}
