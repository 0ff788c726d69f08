//! Stopping and resuming all processes of a group.

use super::{CgroupError, Controller, Group, control_file};

impl Group {
    /// Stops every process of the group. Returns when asked, not when all have stopped.
    pub fn freeze(&self) -> Result<(), CgroupError> {
        self.write_freezer("FROZEN", "1")
    }

    /// Lets them run again.
    pub fn thaw(&self) -> Result<(), CgroupError> {
        self.write_freezer("THAWED", "0")
    }

    fn write_freezer(&self, v1: &str, v2: &str) -> Result<(), CgroupError> {
        let dir = self.need(Controller::Freezer)?;
        let (file, value) = if dir.v2 { ("cgroup.freeze", v2) } else { ("freezer.state", v1) };
        control_file::write(&dir.path.join(file), value)
    }
}
