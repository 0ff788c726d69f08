//! Finds the files in which a lent task may have dirty pages. The kernel has no list of them.
//!
//! The task can replace any name at any time. So a file is pinned with `O_PATH` before it is examined and
//! opened, and no symbolic link is followed but those of /proc.

use headroom_agent_cgroups::Group;
use std::{
    collections::BTreeSet,
    fs::{self, File, Metadata},
    ops::ControlFlow,
    os::{
        fd::AsRawFd,
        unix::fs::{MetadataExt, OpenOptionsExt},
    },
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

/// Maximum number of descriptors, and of directory entries, examined for one task.
const MAX_DESCRIPTORS: usize = 4_096;
const MAX_ENTRIES: usize = 50_000;
const MAX_DEPTH: usize = 16;

/// Gets each file with its metadata, in a description of its own: a write error is still reported to the task.
pub(super) type OnFile<'a> = &'a mut dyn FnMut(&File, &Metadata) -> ControlFlow<()>;

/// The files that the task has open for writing.
pub(super) fn open_files(task: &Group, on_file: OnFile<'_>) -> ControlFlow<()> {
    let pids = task.procs().unwrap_or_default().into_iter();
    let links = pids.filter_map(|pid| fs::read_dir(format!("/proc/{pid}/fd")).ok()).flatten();
    for link in links.flatten().take(MAX_DESCRIPTORS) {
        // The mode of the link is that of the descriptor (proc_pid_fd(5)).
        if link.metadata().is_ok_and(|meta| meta.mode() & libc::S_IWUSR != 0)
            && let Some((pinned, meta)) = pin(&link.path(), 0)
        {
            report_if_stored(&pinned, &meta, on_file)?;
        }
    }
    ControlFlow::Continue(())
}

/// Since 1970.
pub(super) fn changed_at(meta: &Metadata) -> Duration {
    Duration::new(meta.ctime().max(0).cast_unsigned(), meta.ctime_nsec() as u32)
}

/// The changed files below the task's working directories. `since`: for directories, and for files.
pub(super) fn changed_files(
    task: &Group,
    since: [Duration; 2],
    on_file: OnFile<'_>,
) -> ControlFlow<()> {
    let mut search = Search { since, entries: 0, seen: BTreeSet::new() };
    for pid in task.procs().unwrap_or_default() {
        if let Some((dir, meta)) = pin(Path::new(&format!("/proc/{pid}/cwd")), 0) {
            search.descend(&dir, &meta, 0, on_file)?;
        }
    }
    ControlFlow::Continue(())
}

struct Search {
    since: [Duration; 2],
    entries: usize,
    /// Directories, by device and inode.
    seen: BTreeSet<(u64, u64)>,
}

impl Search {
    fn descend(
        &mut self,
        dir: &File,
        of_dir: &Metadata,
        depth: usize,
        on_file: OnFile<'_>,
    ) -> ControlFlow<()> {
        if depth > MAX_DEPTH || !self.seen.insert((of_dir.dev(), of_dir.ino())) {
            return ControlFlow::Continue(());
        }
        // The task's files are in directories that it has changed. Others would be read from the disk.
        let has_changed = |meta: &Metadata| {
            changed_at(meta) >= self.since[usize::from(!meta.is_dir())]
                && meta.dev() == of_dir.dev()
        };
        let entries = fs::read_dir(path_of(dir)).into_iter().flatten().flatten();
        let entries =
            entries.take(MAX_ENTRIES.saturating_sub(self.entries)).inspect(|_| self.entries += 1);
        // The search takes many milliseconds, which an owner on this CPU must not wait for.
        let entries = entries.inspect(|_| thread::yield_now());
        let changed = entries.filter(|entry| entry.metadata().is_ok_and(|meta| has_changed(&meta)));
        for path in changed.map(|entry| entry.path()).collect::<Vec<_>>() {
            match pin(&path, libc::O_NOFOLLOW) {
                Some((child, meta)) if meta.is_dir() => {
                    self.descend(&child, &meta, depth + 1, on_file)?
                }
                Some((child, meta)) => report_if_stored(&child, &meta, on_file)?,
                None => {}
            }
        }
        ControlFlow::Continue(())
    }
}

fn pin(path: &Path, flags: i32) -> Option<(File, Metadata)> {
    let pinned = File::options().read(true).custom_flags(libc::O_PATH | flags).open(path).ok()?;
    let meta = pinned.metadata().ok()?;
    Some((pinned, meta))
}

/// Files of /proc and /sys have no blocks, and nothing is gained by writing a deleted file.
fn report_if_stored(pinned: &File, meta: &Metadata, on_file: OnFile<'_>) -> ControlFlow<()> {
    let is_stored = meta.is_file() && meta.blocks() > 0 && meta.nlink() > 0;
    let open =
        || File::options().read(true).custom_flags(libc::O_NONBLOCK).open(path_of(pinned)).ok();
    is_stored.then(open).flatten().map_or(ControlFlow::Continue(()), |file| on_file(&file, meta))
}

fn path_of(pinned: &File) -> PathBuf {
    format!("/proc/self/fd/{}", pinned.as_raw_fd()).into()
}
