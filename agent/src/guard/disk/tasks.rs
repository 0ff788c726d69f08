//! The lent tasks as the disk guard sees them: which use a disk, and which it has frozen.

use super::writeback::Writeback;
use crate::cgroup::{Controller, Group, Hierarchy, Slice, Tree};
use headroom_agent_core::guard::disk::{MAX_FREEZE, QUIET, Rate, dirty::DirtyBound};
use headroom_allocator_core::time::Time;
use std::{collections::BTreeMap, time::Duration};
use tracing::{debug, warn};

/// A task counts as a user of the disks for this long after its last I/O.
const USER_TIMEOUT: Duration = Duration::from_secs(5);

struct Task {
    group: Group,
    /// When it was last measured: bytes, requests and dirty bytes.
    measured: (Time, u64, u64, u64),
    used_disk: Option<Time>,
    dirty: DirtyBound,
    frozen_since: Option<Time>,
}

/// By the names of their cgroups.
pub(super) struct LentTasks {
    hierarchy: Option<Hierarchy>,
    tasks: BTreeMap<String, Task>,
    writeback: Writeback,
    last_drain: Option<Time>,
}

impl LentTasks {
    /// Thaws the tasks that an earlier agent left frozen.
    pub(super) fn new(tree: Option<&Tree>) -> Self {
        for tree in tree.into_iter().flat_map(Tree::with_predecessors) {
            for task in tree.revocable().children(tree.hierarchy(), Controller::Freezer) {
                if let Err(error) = task.thaw() {
                    warn!("a lent task that an earlier agent froze may stay frozen: {error}");
                }
            }
        }
        let hierarchy = tree.map(|tree| tree.hierarchy().clone());
        Self {
            hierarchy,
            tasks: BTreeMap::new(),
            writeback: Writeback::default(),
            last_drain: None,
        }
    }

    /// Notices tasks that have come and gone, and measures all.
    pub(super) fn update(&mut self, now: Time, parents: &[Slice]) {
        let Some(hierarchy) = &self.hierarchy else { return };
        let groups =
            parents.iter().flat_map(|parent| parent.children(hierarchy, Controller::Freezer));
        let mut known = std::mem::take(&mut self.tasks);
        for group in groups {
            let name = group.name().to_owned();
            let mut task = known.remove(&name).unwrap_or_else(|| Task::new(group, now));
            task.measure(now);
            self.tasks.insert(name, task);
        }
    }

    pub(super) fn disk_users(&self) -> usize {
        self.tasks.values().filter(|task| task.used_disk.is_some()).count()
    }

    pub(super) fn is_any_frozen(&self) -> bool {
        self.tasks.values().any(|task| task.frozen_since.is_some())
    }

    /// When a task was last frozen to have its dirty pages written.
    pub(super) const fn last_drain(&self) -> Option<Time> {
        self.last_drain
    }

    /// Whether there are tasks that use a disk, and all of them are frozen.
    pub(super) fn are_users_frozen(&self) -> bool {
        let mut users = self.tasks.values().filter(|task| task.used_disk.is_some());
        self.is_any_frozen() && users.all(|task| task.frozen_since.is_some())
    }

    /// Freezes the tasks with too many dirty pages, and with `freeze_users` all that use a disk. Thaws the
    /// others, and returns whether there were any.
    pub(super) fn enforce(&mut self, now: Time, limit: Rate, freeze_users: bool) -> bool {
        let (mut draining, mut has_thawed) = (Vec::new(), false);
        for task in self.tasks.values_mut() {
            let is_draining = task.dirty.observe(now, task.measured.3);
            draining.extend(is_draining.then(|| task.group.clone()));
            let is_overdue = task.frozen_since.is_some_and(|since| now.since(since) >= MAX_FREEZE);
            let freeze = (is_draining || (freeze_users && task.used_disk.is_some())) && !is_overdue;
            has_thawed |= task.frozen_since.is_some() && !freeze;
            task.set_frozen(freeze.then_some(now));
        }
        self.writeback.set_rate(Some(limit));
        if !draining.is_empty() {
            self.last_drain = Some(now);
        }
        self.writeback.start(draining);
        has_thawed
    }

    /// Thaws and forgets all.
    pub(super) fn release(&mut self) {
        self.writeback.set_rate(None);
        std::mem::take(&mut self.tasks).values_mut().for_each(|task| task.set_frozen(None));
    }
}

impl Task {
    /// What it has done so far counts as recent.
    fn new(group: Group, now: Time) -> Self {
        let dirty = DirtyBound::default();
        Self { group, measured: (now, 0, 0, 0), used_disk: None, dirty, frozen_since: None }
    }

    fn measure(&mut self, now: Time) {
        let (bytes, requests) = self.group.io_totals().unwrap_or_default();
        let dirty_bytes = self.group.dirty_bytes().unwrap_or_default();
        let (then, old_bytes, old_requests, old_dirty) = self.measured;
        self.measured = (now, bytes, requests, dirty_bytes);
        let seconds = now.since(then).as_secs_f64().max(0.1);
        let moved_bytes = bytes.saturating_sub(old_bytes).max(dirty_bytes.abs_diff(old_dirty));
        let used = Rate {
            bytes_per_s: moved_bytes as f64 / seconds,
            iops: requests.saturating_sub(old_requests) as f64 / seconds,
        };
        let is_user = used.share_of(QUIET) >= 1.0;
        let is_recent = |at: &Time| self.frozen_since.is_some() || now.since(*at) < USER_TIMEOUT;
        self.used_disk = is_user.then_some(now).or(self.used_disk.filter(is_recent));
    }

    fn set_frozen(&mut self, since: Option<Time>) {
        if since.is_some() == self.frozen_since.is_some() {
            return;
        }
        match if since.is_some() { self.group.freeze() } else { self.group.thaw() } {
            Ok(()) => self.frozen_since = since,
            // Mostly the task has just exited.
            Err(error) => debug!("cannot freeze or thaw a lent task: {error}"),
        }
        self.used_disk = self.used_disk.max(since);
    }
}
