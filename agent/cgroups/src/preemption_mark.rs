//! Decides whether a lent container is preempted or promoted, when two threads want both at once.
//!
//! The decision is an extended attribute of the container's lent cgroup, which only one caller can create.
//! The kernel keeps it in memory: it needs no disk, and it outlives the agent.

use std::{ffi::CStr, io, path::Path};

use super::{Controller, Group};
use headroom_linux::xattr;

/// Only root can write attributes of this namespace, and every version of cgroups has it.
const NAME: &CStr = c"trusted.headroom.preempted";
/// The value of a container that must not be preempted. Any other one is the reason of its preemption.
const PROMOTED: &str = "no";
/// Longer reasons are cut.
const MAX_VALUE_BYTES: usize = 256;

impl Group {
    /// Records that the container is killed for this reason. Returns false if it is being promoted.
    pub fn mark_preempted(&self, why: &str) -> io::Result<bool> {
        self.mark(why).map(|value| value != PROMOTED)
    }

    /// Keeps the container from being preempted. Returns false if it has been.
    pub fn mark_promoted(&self) -> bool {
        // Without attributes, only the task manager kills.
        self.mark(PROMOTED).map_or(true, |value| value == PROMOTED)
    }

    /// Lets a container be preempted again whose promotion has failed.
    pub fn unmark_promoted(&self) {
        if let (Ok(PROMOTED), Ok(path)) = (self.read_mark().as_deref(), self.mark_path()) {
            let _ = xattr::remove(path, NAME);
        }
    }

    /// Why the container was preempted, if it was.
    pub fn preemption(&self) -> Option<String> {
        self.read_mark().ok().filter(|value| value != PROMOTED)
    }

    /// Sets the mark unless there is one. Returns the one that counts.
    fn mark(&self, value: &str) -> io::Result<String> {
        let kept = &value[..value.floor_char_boundary(MAX_VALUE_BYTES)];
        match xattr::create(self.mark_path()?, NAME, kept) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => self.read_mark(),
            created => created.map(|()| value.to_owned()),
        }
    }

    fn read_mark(&self) -> io::Result<String> {
        xattr::read(self.mark_path()?, NAME)
    }

    fn mark_path(&self) -> io::Result<&Path> {
        let dir = self.dir(Controller::Freezer).or(self.dir(Controller::Memory));
        Ok(&dir.ok_or(io::ErrorKind::Unsupported)?.path)
    }
}
