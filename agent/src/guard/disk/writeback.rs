//! Writes the files that a lent task has on limited disks back, in small pieces, while the task is frozen.
//!
//! The kernel counts a cgroup's dirty pages only for all disks together. So this also finds out which disks they
//! are for, and a task that writes to others is left alone.

use super::{
    dirty_files::{changed_files, open_files},
    pacer::PacedDisk,
    tasks::{DirtyState, Frozen, LentTask},
};
use headroom_agent_core::guard::disk::{MAX_FREEZE, pace::PIECE_BYTES};
use headroom_linux::{
    block::{Device, write_range},
    clock::now,
    memory::node_dirty_bytes,
    mutex::lock,
};
use headroom_server::clock::since_1970;
use headroom_types::time::Time;
use nix::sys::statfs::{BTRFS_SUPER_MAGIC, OVERLAYFS_SUPER_MAGIC, fstatfs};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{File, Metadata},
    ops::ControlFlow::{self, Break, Continue},
    os::unix::fs::MetadataExt as _,
    sync::Arc,
    time::Duration,
};

/// Of a larger file only the end is examined, where writers append.
const MAX_FILE_BYTES: u64 = 64 << 30;
/// By default the kernel writes older pages back itself (`vm.dirty_expire_centisecs`).
const MAX_DIRTY_AGE: Duration = Duration::from_secs(35);
/// The times of files come from a clock that is up to a tick late.
const FILE_CLOCK_LAG: Duration = Duration::from_millis(20);

/// The disks that have a limit.
pub(super) type Disks = BTreeMap<Device, Arc<PacedDisk>>;

struct FileSystem {
    /// `None`: unknown.
    disks: Option<BTreeSet<Device>>,
    /// The size of the changed files that were found in it.
    changed_bytes: u64,
}

/// One pass over a task's files.
pub(super) struct Pass {
    task: Arc<LentTask>,
    disks: Disks,
    bound_bytes: u64,
    /// Files that have not changed since are clean.
    since: Duration,
    deadline: Time,
    frozen: Option<Frozen>,
    file_systems: BTreeMap<u64, FileSystem>,
}

impl Pass {
    pub(super) fn new(
        task: &Arc<LentTask>,
        disks: &Disks,
        dirty: &DirtyState,
        bound_bytes: u64,
    ) -> Self {
        let is_known_writer = dirty.disks.iter().flatten().any(|disk| disks.contains_key(disk));
        Self {
            task: Arc::clone(task),
            disks: disks.clone(),
            bound_bytes,
            since: dirty.written_back.max(since_1970().saturating_sub(MAX_DIRTY_AGE)),
            deadline: now() + MAX_FREEZE,
            frozen: is_known_writer.then(|| task.freeze()),
            file_systems: BTreeMap::new(),
        }
    }

    /// `bytes`: about so many are dirty.
    pub(super) fn run(mut self, bytes: u64) {
        let began = since_1970().saturating_sub(FILE_CLOCK_LAG);
        let is_complete = self.write_all(bytes).is_continue();
        let left_bytes = self.dirty_bytes();
        let mut dirty = lock(&self.task.dirty);
        let used: Vec<_> = self
            .file_systems
            .values()
            .filter(|it| it.changed_bytes >= self.bound_bytes / 4)
            .collect();
        let disks: Option<Vec<_>> = used.iter().map(|it| it.disks.clone()).collect();
        if !used.is_empty() || left_bytes > self.bound_bytes {
            dirty.disks =
                disks.filter(|_| !used.is_empty()).map(|all| all.into_iter().flatten().collect());
        }
        if is_complete {
            dirty.written_back = began;
            dirty.unreachable_bytes = left_bytes;
            dirty.was_in_vain = self.frozen.is_none() || bytes < left_bytes + self.bound_bytes / 4;
        }
        dirty.is_draining = false;
    }

    fn deadline(&self) -> Time {
        self.frozen.iter().map(Frozen::deadline).fold(self.deadline, Time::min)
    }

    fn dirty_bytes(&self) -> u64 {
        self.task
            .group
            .dirty_bytes()
            .unwrap_or_default()
            .min(node_dirty_bytes().unwrap_or(u64::MAX))
    }

    /// Tries the cheapest way first.
    fn write_all(&mut self, bytes: u64) -> ControlFlow<()> {
        let group = self.task.group.clone();
        // The task's own counter may be late.
        let goal_of_node = node_dirty_bytes().map(|all| all.saturating_sub(bytes / 2));
        for tail_bytes in [4 * bytes, MAX_FILE_BYTES] {
            self.file_systems.clear();
            open_files(&group, &mut |file, meta| self.write(file, meta, tail_bytes))?;
            if self.dirty_bytes() < self.bound_bytes / 2 && node_dirty_bytes() <= goal_of_node {
                return Continue(());
            }
        }
        let directories_since = since_1970().saturating_sub(MAX_DIRTY_AGE);
        changed_files(&group, [directories_since, self.since], &mut |file, meta| {
            self.write(file, meta, MAX_FILE_BYTES)
        })
    }

    fn write(&mut self, file: &File, meta: &Metadata, tail_bytes: u64) -> ControlFlow<()> {
        if now() >= self.deadline() {
            return Break(());
        }
        if super::dirty_files::changed_at(meta) < self.since {
            return Continue(());
        }
        let file_system = self
            .file_systems
            .entry(meta.dev())
            .or_insert_with(|| FileSystem { disks: disks_of(file, meta), changed_bytes: 0 });
        file_system.changed_bytes += meta.len();
        let is_below = |disk| file_system.disks.as_ref().is_none_or(|disks| disks.contains(disk));
        let Some((_, disk)) = self.disks.iter().find(|(disk, _)| is_below(disk)) else {
            return Continue(());
        };
        // A short log on this disk is no reason to freeze a task that writes to another.
        if file_system.changed_bytes >= PIECE_BYTES {
            self.frozen.get_or_insert_with(|| self.task.freeze());
        }
        let first = meta.len().saturating_sub(tail_bytes) / PIECE_BYTES * PIECE_BYTES;
        for offset in (first..meta.len()).step_by(PIECE_BYTES as usize) {
            match disk.write_back(self.deadline(), || write_range(file, offset, PIECE_BYTES)) {
                Some(Ok(())) if self.task.is_guarded() => {}
                Some(Err(_)) => break,
                _ => return Break(()),
            }
        }
        Continue(())
    }
}

/// `None`: the file system hides its disks. NFS and tmpfs have none.
fn disks_of(file: &File, meta: &Metadata) -> Option<BTreeSet<Device>> {
    let hides_disks = fstatfs(file)
        .is_ok_and(|it| [BTRFS_SUPER_MAGIC, OVERLAYFS_SUPER_MAGIC].contains(&it.filesystem_type()));
    (!hides_disks).then(|| Device::of_number(meta.dev()).disks())
}
