//! Stopping and resuming all processes of a group.

use super::{CgroupError, Controller, Group, control_file};
use headroom_linux::mutex::lock;
use std::{
    collections::BTreeMap,
    mem,
    sync::Mutex,
    time::{Duration, Instant},
};

/// Why the agent keeps a task frozen. The kernel has one switch for both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FreezeReason {
    DiskGuard,
    Checkpoint,
}

/// By the name of a group and the reason.
type ByGroup<T> = BTreeMap<(String, FreezeReason), T>;

struct Freezes {
    /// Since when the time of each is not in `times`.
    active: ByGroup<Instant>,
    times: ByGroup<Duration>,
}

static FREEZES: Mutex<Freezes> =
    Mutex::new(Freezes { active: BTreeMap::new(), times: BTreeMap::new() });

/// For how long groups have been frozen since the last call.
pub fn take_frozen_times() -> ByGroup<Duration> {
    let mut freezes = lock(&FREEZES);
    let mut times = mem::take(&mut freezes.times);
    for (key, since) in &mut freezes.active {
        *times.entry(key.clone()).or_default() += mem::replace(since, Instant::now()).elapsed();
    }
    times
}

impl Group {
    /// [`Self::thaw_for`] has to follow, also after an error.
    pub fn freeze_for(&self, reason: FreezeReason) -> Result<(), CgroupError> {
        let mut freezes = lock(&FREEZES);
        freezes.active.entry((self.name().to_owned(), reason)).or_insert_with(Instant::now);
        self.freeze()
    }

    /// Thaws the group unless it is also frozen for another reason.
    pub fn thaw_for(&self, reason: FreezeReason) -> Result<(), CgroupError> {
        let mut freezes = lock(&FREEZES);
        if let Some((key, since)) = freezes.active.remove_entry(&(self.name().to_owned(), reason)) {
            *freezes.times.entry(key).or_default() += since.elapsed();
        }
        if freezes.active.keys().any(|(name, _)| name == self.name()) {
            Ok(())
        } else {
            self.thaw()
        }
    }

    /// Whether all its processes have stopped.
    pub fn is_frozen(&self) -> Result<bool, CgroupError> {
        let dir = self.need(Controller::Freezer)?;
        if dir.v2 {
            return Ok(control_file::read_keyed(&dir.path.join("cgroup.events"), "frozen")? == 1);
        }
        Ok(control_file::read(&dir.path.join("freezer.state"))?.trim() == "FROZEN")
    }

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
