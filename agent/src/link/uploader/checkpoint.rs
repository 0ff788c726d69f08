//! Takes a task's checkpoint directory and its outputs as they are at one moment.
//!
//! It takes all or nothing: a task that resumes without an output would append to an empty one, and succeed.

use crate::link::freezes::Frozen;
use headroom_agent_runtime::containers::{Layout, is_output};
use headroom_archive::{CopyLimits, Listing, PackError, Root, Selection};
use std::{
    thread,
    time::{Duration, Instant},
};

/// Files that are written one after the other are taken for whole if none is open, or has changed for so long.
const QUIET_TIME: Duration = Duration::from_secs(1);
/// A task that never pauses so long is frozen when it has no more files open than at any time before.
const QUIET_TIMEOUT: Duration = Duration::from_secs(3);
/// Then it is frozen however many it has open.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Checkpoint {
    pub(super) root: Root,
    pub(super) directory: String,
    pub(super) carried: Vec<Selection>,
    /// `None`: the task has exited.
    pub(super) running: Option<RunningTask>,
}

pub(super) struct RunningTask {
    pub(super) layout: Layout,
    pub(super) container: String,
    pub(super) limits: CopyLimits,
}

pub(super) struct Snapshot {
    pub(super) listing: Listing,
    pub(super) open_files: usize,
}

impl Checkpoint {
    pub(super) fn list(&self) -> Result<Listing, PackError> {
        let mut listing = Listing::of_checkpoint(&self.root, &self.directory, &self.carried)?;
        // The next attempt has its own stdout and stderr.
        listing.retain(|path| !is_output(path.as_os_str()));
        Ok(listing)
    }

    /// For a running task, this waits for a moment at which its files are most likely whole.
    pub(super) fn snapshot(&self) -> Result<Snapshot, PackError> {
        let Some(task) = &self.running else {
            return Ok(Snapshot { listing: self.list()?, open_files: 0 });
        };
        let began = Instant::now();
        let mut fewest_open = usize::MAX;
        while began.elapsed() < BUSY_TIMEOUT {
            let sample = self.list()?;
            let open = sample.open_files().len();
            let is_quiet =
                open == 0 && sample.last_change().is_none_or(|(_, age)| age >= QUIET_TIME);
            drop(sample);
            fewest_open = fewest_open.min(open);
            if is_quiet || (open == fewest_open && began.elapsed() >= QUIET_TIMEOUT) {
                let frozen = if is_quiet { None } else { task.freeze() };
                match self.copy(task, frozen, fewest_open) {
                    Err(PackError::Busy(_)) if began.elapsed() < BUSY_TIMEOUT => {}
                    taken => return taken,
                }
            }
            thread::sleep(POLL_INTERVAL);
        }
        self.copy(task, task.freeze(), usize::MAX)
    }

    /// Fails if anything changes meanwhile. So it is also right without a freeze, or if that ends early.
    fn copy(
        &self,
        task: &RunningTask,
        frozen: Option<Frozen>,
        max_open: usize,
    ) -> Result<Snapshot, PackError> {
        let mut listing = self.list()?;
        let open = listing.open_files();
        if let Some(path) = open.iter().nth(max_open) {
            return Err(PackError::Busy(path.clone()));
        }
        listing.hold(&open, &task.limits)?;
        let after = self.list()?;
        let was_frozen = frozen.is_some_and(Frozen::thaw);
        if after.version(open.len()) != listing.version(open.len()) {
            let path = after.last_change().map_or(self.directory.as_ref(), |(path, _)| path);
            return Err(PackError::Busy(path.to_owned()));
        }
        if !was_frozen {
            listing.compare_copies(&open)?;
        }
        Ok(Snapshot { listing, open_files: open.len() })
    }
}

impl RunningTask {
    fn freeze(&self) -> Option<Frozen> {
        Frozen::request(&self.layout, &self.container)
    }
}
