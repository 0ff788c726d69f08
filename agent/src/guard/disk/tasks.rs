//! The lent tasks as the disk guard sees them: which disks each uses, and who holds it frozen.

use super::windows::amounts;
use crate::{
    cgroup::{Controller, Group, Tree},
    guard::{gap::Gap, lock},
    measure::probe::{AccountId, Device, DeviceIo, IoKind, IoProbe},
    sys::parse::value_of,
};
use headroom_agent_core::guard::disk::{QUIET, Rate};
use headroom_allocator_core::time::Time;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};
use tracing::warn;

/// Time constant of a task's use of a disk.
const AVERAGE: Duration = Duration::from_secs(2);
/// A task counts as a user of a disk for this long after its dirty pages there have changed.
const DIRTY_TIMEOUT: Duration = Duration::from_secs(5);
/// Tasks that use less than this share of what the heaviest one uses are not paced.
const LIGHT_SHARE: f64 = 0.25;

/// Thaws the tasks that an earlier agent left frozen.
pub(in crate::guard) fn thaw_all(tree: &Tree) {
    for task in tree.revocable().children(tree.hierarchy(), Controller::Freezer) {
        if let Err(error) = task.thaw() {
            warn!("a lent task that an earlier agent froze may stay frozen: {error}");
        }
    }
}

/// What the threads of the disk guard share about a task.
pub(super) struct LentTask {
    pub(super) group: Group,
    /// How many [`Frozen`] exist. `None`: the guard has let the task go.
    freezes: Mutex<Option<u32>>,
    pub(super) dirty: Mutex<DirtyState>,
    gap: Gap,
}

/// What is known about a task's dirty pages.
#[derive(Clone, Default)]
pub(super) struct DirtyState {
    /// Their bytes when they last changed by much, and that time.
    pub(super) bytes: u64,
    pub(super) changed: Option<Time>,
    /// `None`: they can be on any disk.
    pub(super) disks: Option<BTreeSet<Device>>,
    /// Writing files back does not help against this many bytes.
    pub(super) unreachable_bytes: u64,
    /// When the last complete pass over its files began, since 1970.
    pub(super) written_back: Duration,
    pub(super) is_draining: bool,
    /// [`LentTask::written_bytes`], when it was last read.
    pub(super) written_bytes: u64,
    /// It has far more than the bound. No freeze can stop the `fsync` that writes them.
    pub(super) is_piled_up: bool,
}

/// Keeps a task frozen until it is dropped.
pub(super) struct Frozen(Arc<LentTask>);

impl LentTask {
    pub(super) fn freeze(self: &Arc<Self>) -> Frozen {
        self.count_freezes(|count| Some(count + 1));
        Frozen(Arc::clone(self))
    }

    /// What its processes and their exited children have written or dirtied (proc_pid_io(5)).
    pub(super) fn written_bytes(&self) -> u64 {
        let of_process =
            |pid| value_of(&std::fs::read(format!("/proc/{pid}/io")).ok()?, b"write_bytes:");
        self.group.procs().unwrap_or_default().into_iter().filter_map(of_process).sum()
    }

    pub(super) fn is_guarded(&self) -> bool {
        lock(&self.freezes).is_some()
    }

    fn count_freezes(&self, change: impl FnOnce(u32) -> Option<u32>) {
        let mut freezes = lock(&self.freezes);
        let was_frozen = *freezes > Some(0);
        *freezes = freezes.and_then(change);
        if (*freezes > Some(0)) != was_frozen {
            let written = if was_frozen { self.group.thaw() } else { self.group.freeze() };
            if written.is_ok() || self.group.exists() {
                self.gap
                    .record("lent tasks cannot be frozen, so their I/O comes in bursts", written);
            }
        }
    }

    fn has_dirtied(&self, disk: Device, is_recent: impl Fn(Time) -> bool) -> bool {
        let dirty = lock(&self.dirty);
        dirty.changed.is_some_and(is_recent)
            && dirty.disks.as_ref().is_none_or(|disks| disks.contains(&disk))
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        self.0.count_freezes(|count| Some(count - 1));
    }
}

struct Measured {
    task: Arc<LentTask>,
    account: Option<AccountId>,
    /// Its counters at the last window, and its average use.
    disks: BTreeMap<Device, (DeviceIo, Rate)>,
}

impl Drop for Measured {
    fn drop(&mut self) {
        self.task.count_freezes(|_| None);
    }
}

/// By their handles.
#[derive(Default)]
pub(super) struct LentTasks {
    tasks: BTreeMap<u64, Measured>,
    pub(super) gap: Gap,
}

impl LentTasks {
    pub(super) fn add(&mut self, handle: u64, group: &Group, account: Option<AccountId>) {
        let task = LentTask {
            group: group.clone(),
            freezes: Mutex::new(Some(0)),
            dirty: Mutex::default(),
            gap: self.gap.clone(),
        };
        self.tasks
            .insert(handle, Measured { task: Arc::new(task), account, disks: BTreeMap::new() });
    }

    pub(super) fn remove(&mut self, handle: u64) {
        self.tasks.remove(&handle);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }

    pub(super) fn all(&self) -> Vec<Arc<LentTask>> {
        self.tasks.values().map(|it| Arc::clone(&it.task)).collect()
    }

    pub(super) fn measure(&mut self, probe: &IoProbe, window: Duration) {
        let span_s = (window + AVERAGE).as_secs_f64();
        for task in self.tasks.values_mut() {
            let totals = task.account.into_iter().flat_map(|account| probe.account(account));
            for total in totals.filter(|io| io.kind == IoKind::Disk) {
                let unused = (DeviceIo::zero(total.kind, total.device), Rate::default());
                let (before, average) = task.disks.entry(total.device).or_insert(unused);
                let moved = amounts(&total.since(before));
                *average = average.times(AVERAGE.as_secs_f64()).plus(moved).times(1.0 / span_s);
                *before = total;
            }
        }
    }

    pub(super) fn have_dirtied(&self, disk: Device, since: Time) -> bool {
        self.tasks.values().any(|it| it.task.has_dirtied(disk, |at| at >= since))
    }

    /// The tasks that use a disk. With a limit, only those that take much of it.
    pub(super) fn users(&self, now: Time, disk: Device, limit: Option<Rate>) -> Vec<Arc<LentTask>> {
        let used =
            |task: &Measured| task.disks.get(&disk).map(|(_, rate)| *rate).unwrap_or_default();
        let share = |task: &Measured| limit.map_or(1.0, |limit| used(task).share_of(limit));
        let least_share = LIGHT_SHARE * self.tasks.values().map(share).fold(0.0, f64::max);
        let users = self.tasks.values().filter(|it| {
            (used(it).share_of(QUIET) >= 1.0 && share(it) >= least_share)
                || it.task.has_dirtied(disk, |at| now.since(at) < DIRTY_TIMEOUT)
        });
        users.map(|it| Arc::clone(&it.task)).collect()
    }
}
