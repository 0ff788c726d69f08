//! The idle I/O class (ioprio_set(2)). mq-deadline and BFQ serve it after all other requests.
//!
//! Lent threads also have the highest nice value, so that monitoring shows their CPU time as `nice`. Both belong to
//! a thread, and children inherit them.

use std::fs;

use super::group::subtree;
use super::{Controller, Group, control_file};
use headroom_linux::priority::{
    DEFAULT_IO, IDLE_IO, IO_CLASS_SHIFT, THIS_THREAD, enter_idle_io_class, io_priority,
    set_io_priority, set_nice,
};

const LENT_NICE: i32 = 19;
/// A thread that is forked during a pass may have the old class, so passes repeat until none changes anything.
const MAX_PASSES: usize = 8;

/// For the first thread of a lent task.
pub fn enter_lowest_priority() {
    enter_idle_io_class();
    set_nice(THIS_THREAD, LENT_NICE);
}

impl Group {
    /// Moves all threads into the idle class, or those of the idle class back to the default.
    pub fn set_threads_io_class(&self, idle: bool) {
        let change = |thread: &i32| {
            let is_idle = io_priority(*thread)
                .map(|priority| priority >> IO_CLASS_SHIFT == IDLE_IO >> IO_CLASS_SHIFT);
            let has_changed = is_idle == Some(!idle)
                && set_io_priority(*thread, if idle { IDLE_IO } else { DEFAULT_IO });
            if has_changed {
                set_nice(*thread, if idle { LENT_NICE } else { 0 });
            }
            has_changed
        };
        for _ in 0..MAX_PASSES {
            let threads = self.procs().unwrap_or_default().into_iter().flat_map(threads);
            if threads.filter(change).count() == 0 {
                return;
            }
        }
    }

    /// Has the kernel treat all requests of the cgroup and its descendants as idle, whatever class a thread
    /// chooses. Most kernels are built without this (CONFIG_BLK_CGROUP_IOPRIO).
    pub fn force_idle_io_class(&self) {
        let Some(dir) = self.dir(Controller::Io) else { return };
        let name = if dir.v2 { "io.prio.class" } else { "blkio.prio.class" };
        if control_file::write(&dir.path.join(name), "idle").is_ok() {
            for group in subtree(&dir.path).unwrap_or_default().iter().skip(1) {
                let _ = control_file::write(&group.join(name), "idle");
            }
        }
    }
}

fn threads(pid: i32) -> impl Iterator<Item = i32> {
    let entries = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}
