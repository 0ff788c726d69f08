//! Removing groups: bottom up, with a bounded patience for EBUSY.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use super::group::{is_gone, subtree};
use super::systemd::Systemd;
use super::{CgroupError, Group};

/// The kernel frees a group shortly after its last process has ended. Removing it is tried this often.
const REMOVE_ATTEMPTS: u32 = 40;
const REMOVE_PAUSE: Duration = Duration::from_millis(5);

impl Group {
    /// Removes the group if nothing is in it, neither processes nor groups; false: something is left of it.
    pub(super) fn remove_empty(&self) -> bool {
        if self.registered_with().is_some() {
            return false;
        }
        let dirs = self.distinct_dirs().into_iter();
        let dirs = dirs.chain(self.other_dirs().iter().map(PathBuf::as_path));
        let stays = |dir: &&Path| fs::remove_dir(dir).is_err_and(|e| !is_gone(&e));
        dirs.filter(stays).count() == 0
    }

    /// Removes the group and its descendants from every hierarchy. Groups with processes stay.
    pub fn remove(&self) -> Result<(), CgroupError> {
        let systemd = self.registered_with();
        let removed = self.distinct_dirs().iter().try_for_each(|dir| remove_subtree(dir));
        // Stopping a slice would kill processes. Without any, systemd removes what it was just creating.
        if let Some(systemd) = systemd
            && (removed.is_ok() || self.procs()?.is_empty())
        {
            systemd.unregister(self.name());
            return Ok(());
        }
        removed?;
        self.other_dirs().iter().try_for_each(|dir| remove_subtree(dir))
    }

    fn registered_with(&self) -> Option<&Systemd> {
        self.systemd().filter(|systemd| systemd.is_registered(self.name()))
    }
}

fn remove_subtree(dir: &Path) -> Result<(), CgroupError> {
    for group in subtree(dir)?.iter().rev() {
        remove_one(group)?;
    }
    Ok(())
}

fn remove_one(dir: &Path) -> Result<(), CgroupError> {
    let mut attempt = 0;
    loop {
        attempt += 1;
        match fs::remove_dir(dir) {
            Ok(()) => return Ok(()),
            Err(e) if is_gone(&e) => return Ok(()),
            Err(e) if e.raw_os_error() == Some(libc::EBUSY) && attempt < REMOVE_ATTEMPTS => {
                sleep(REMOVE_PAUSE);
            }
            Err(e) => return Err(CgroupError::file(dir, "remove the group", e)),
        }
    }
}
