//! The lent tasks as the disk guard sees them: which disks each uses, and who holds it frozen.

use super::windows::amounts;
use crate::guard::gap::Gap;
use headroom_agent_cgroups::{FreezeReason, Group};
use headroom_agent_core::guard::disk::{MAX_FREEZE, QUIET, Rate};
use headroom_agent_measure::probe::{AccountId, Device, DeviceIo, IoKind, IoProbe};
use headroom_linux::{clock::now, mutex::lock, parse::value_of};
use headroom_types::time::Time;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

/// Time constant of a task's use of a disk.
const AVERAGE: Duration = Duration::from_secs(2);
/// A task counts as a user of a disk for this long after its dirty pages there have changed.
const DIRTY_TIMEOUT: Duration = Duration::from_secs(5);
/// Nothing is known about the I/O of a task for this long.
const NEW_TIME: Duration = Duration::from_secs(1);
/// Tasks that use less than this share of what the heaviest one uses are not paced.
const LIGHT_SHARE: f64 = 0.25;

/// What the threads of the disk guard share about a task.
pub(super) struct LentTask {
    pub(super) group: Group,
    started: Time,
    freezes: Mutex<Freezes>,
    pub(super) dirty: Mutex<DirtyState>,
    gap: Gap,
}

struct Freezes {
    /// How many [`Frozen`] exist. `None`: the guard has let the task go.
    count: Option<u32>,
    /// When the task was last running.
    since: Time,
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
    /// Whether the last pass found next to nothing on a limited disk.
    pub(super) was_in_vain: bool,
    /// When the last complete pass over its files began, since 1970.
    pub(super) written_back: Duration,
    pub(super) is_draining: bool,
    /// [`LentTask::written_bytes`], when it was last read.
    pub(super) written_bytes: u64,
    /// It has far more than the bound. No freeze can stop the `fsync` that writes them.
    pub(super) is_piled_up: bool,
}

impl DirtyState {
    fn is_recent(&self, now: Time) -> bool {
        self.changed.is_some_and(|at| now.since(at) < DIRTY_TIMEOUT)
    }

    /// The dirty bytes from which the next pass is due. Passes that find nothing become ever rarer.
    pub(super) const fn threshold_bytes(&self, bound_bytes: u64) -> u64 {
        self.unreachable_bytes * if self.was_in_vain { 2 } else { 1 } + bound_bytes
    }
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

    pub(super) fn is_new(&self, now: Time) -> bool {
        now.since(self.started) < NEW_TIME
    }

    pub(super) fn is_guarded(&self) -> bool {
        lock(&self.freezes).count.is_some()
    }

    pub(super) fn can_be_paced(&self) -> bool {
        !lock(&self.dirty).is_piled_up && self.gap.get().is_none()
    }

    fn count_freezes(&self, change: impl FnOnce(u32) -> Option<u32>) {
        let mut freezes = lock(&self.freezes);
        let was_frozen = freezes.count > Some(0);
        freezes.count = freezes.count.and_then(change);
        if !was_frozen {
            freezes.since = now();
        }
        if (freezes.count > Some(0)) != was_frozen {
            let reason = FreezeReason::DiskGuard;
            let written = if was_frozen {
                self.group.thaw_for(reason)
            } else {
                self.group.freeze_for(reason)
            };
            if written.is_ok() || self.group.exists() {
                self.gap
                    .record("a lent task cannot be frozen, so its I/O comes in bursts", written);
            }
        }
    }

    /// Whether it is dirtying pages whose disk no pass has found.
    pub(super) fn dirties_unknown_disk(&self, now: Time) -> bool {
        let dirty = lock(&self.dirty);
        dirty.is_recent(now) && dirty.disks.is_none()
    }

    fn dirties(&self, now: Time, disk: Device) -> bool {
        let dirty = lock(&self.dirty);
        dirty.is_recent(now) && dirty.disks.as_ref().is_some_and(|disks| disks.contains(&disk))
    }

    fn may_have_dirtied(&self, disk: Device, since: Time) -> bool {
        let dirty = lock(&self.dirty);
        dirty.changed.is_some_and(|at| at >= since)
            && dirty.disks.as_ref().is_none_or(|disks| disks.contains(&disk))
    }
}

impl Frozen {
    /// When it must be dropped. Freezes that overlap share their deadline.
    pub(super) fn deadline(&self) -> Time {
        lock(&self.0.freezes).since + MAX_FREEZE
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
    /// When that average was last above [`QUIET`].
    busy_at: BTreeMap<Device, Time>,
}

impl Measured {
    /// Stays true during the longest freeze.
    fn was_busy(&self, now: Time, disk: Device) -> bool {
        self.busy_at.get(&disk).is_some_and(|at| now.since(*at) < MAX_FREEZE + AVERAGE)
    }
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
}

impl LentTasks {
    pub(super) fn add(
        &mut self,
        now: Time,
        handle: u64,
        group: &Group,
        account: Option<AccountId>,
    ) {
        let task = LentTask {
            group: group.clone(),
            started: now,
            freezes: Mutex::new(Freezes { count: Some(0), since: Time::ZERO }),
            dirty: Mutex::default(),
            gap: Gap::default(),
        };
        let task = Arc::new(task);
        self.tasks.insert(
            handle,
            Measured { task, account, disks: BTreeMap::new(), busy_at: BTreeMap::new() },
        );
    }

    pub(super) fn remove(&mut self, handle: u64) {
        self.tasks.remove(&handle);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }

    pub(super) fn first_gap(&self) -> Option<&Gap> {
        self.tasks.values().map(|it| &it.task.gap).find(|gap| gap.get().is_some())
    }

    pub(super) fn all(&self) -> Vec<Arc<LentTask>> {
        self.tasks.values().map(|it| Arc::clone(&it.task)).collect()
    }

    pub(super) fn measure(&mut self, now: Time, probe: &IoProbe, window: Duration) {
        let span_s = (window + AVERAGE).as_secs_f64();
        for task in self.tasks.values_mut() {
            let totals = task.account.into_iter().flat_map(|account| probe.account(account));
            for total in totals.filter(|io| io.kind == IoKind::Disk) {
                let unused = (DeviceIo::zero(total.kind, total.device), Rate::default());
                let (before, average) = task.disks.entry(total.device).or_insert(unused);
                let moved = amounts(&total.since(before));
                *average = average.times(AVERAGE.as_secs_f64()).plus(moved).times(1.0 / span_s);
                *before = total;
                if average.share_of(QUIET) >= 1.0 {
                    task.busy_at.insert(total.device, now);
                }
            }
        }
    }

    pub(super) fn have_dirtied(&self, disk: Device, since: Time) -> bool {
        self.tasks.values().any(|it| it.task.may_have_dirtied(disk, since))
    }

    /// The tasks that use a disk. With a limit, only those that take much of it.
    ///
    /// If none is known, it is those that dirty pages of an unknown disk, or else the new ones: until the next window,
    /// the throttle alone would let their I/O through in long bursts. They are frozen only if the limit is exceeded.
    pub(super) fn users(&self, now: Time, disk: Device, limit: Option<Rate>) -> Vec<Arc<LentTask>> {
        let used =
            |task: &Measured| task.disks.get(&disk).map(|(_, rate)| *rate).unwrap_or_default();
        let share = |task: &Measured| limit.map_or(1.0, |limit| used(task).share_of(limit));
        let least_share = LIGHT_SHARE * self.tasks.values().map(share).fold(0.0, f64::max);
        let users = self.tasks.values().filter(|it| {
            (used(it).share_of(QUIET) >= 1.0 && share(it) >= least_share)
                || it.task.dirties(now, disk)
        });
        let mut users: Vec<_> = users.collect();
        if users.is_empty() {
            // A user that looks quiet because it was frozen must not pass its pause on to others.
            let had_user = self.tasks.values().any(|it| it.was_busy(now, disk));
            let suspects = self.tasks.values().filter(|it| !had_user || it.was_busy(now, disk));
            users.extend(suspects.filter(|it| it.task.dirties_unknown_disk(now)));
        }
        if users.is_empty() {
            users.extend(self.tasks.values().filter(|it| it.task.is_new(now)));
        }
        users.into_iter().map(|it| Arc::clone(&it.task)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_agent_cgroups::Hierarchy;
    use std::{fs, path::Path};

    /// Only the first of the two has a freezer.
    fn two_tasks(root: &Path) -> LentTasks {
        fs::write(root.join("cgroup.controllers"), "").unwrap();
        let mount = format!("30 25 0:26 / {} rw - cgroup2 cgroup2 rw", root.display());
        let hierarchy = Hierarchy::from_mountinfo(&mount).unwrap();
        let mut tasks = LentTasks::default();
        for (handle, name) in [(1, "good"), (2, "broken")] {
            fs::create_dir(root.join(name)).unwrap();
            tasks.add(Time::ZERO, handle, &Group::of_others(&hierarchy, name), None);
        }
        fs::write(root.join("good/cgroup.freeze"), "0").unwrap();
        tasks
    }

    #[test]
    fn a_task_that_freezes_does_not_hide_one_that_cannot() {
        let root = tempfile::tempdir().unwrap();
        let mut tasks = two_tasks(root.path());
        let all = tasks.all();
        all.iter().rev().for_each(|task| drop(task.freeze()));
        assert!(all[0].can_be_paced() && !all[1].can_be_paced());
        assert!(tasks.first_gap().and_then(Gap::get).unwrap().contains("broken"));
        tasks.remove(2);
        assert!(tasks.first_gap().is_none());
    }

    #[test]
    fn new_tasks_are_paced_until_a_user_of_the_disk_is_known() {
        let root = tempfile::tempdir().unwrap();
        let tasks = two_tasks(root.path());
        let users = |now| tasks.users(now, Device::of_number(1), Some(QUIET)).len();
        assert_eq!([Time::ZERO, Time::ZERO + NEW_TIME].map(users), [2, 0]);
        lock(&tasks.all()[0].dirty).changed = Some(Time::ZERO);
        assert_eq!(users(Time::ZERO), 1);
    }

    #[test]
    fn a_writer_of_an_unknown_disk_is_not_paced_beside_a_known_user() {
        let root = tempfile::tempdir().unwrap();
        let tasks = two_tasks(root.path());
        let disk = Device::of_number(1);
        let all = tasks.all();
        all.iter().for_each(|task| lock(&task.dirty).changed = Some(Time::ZERO));
        lock(&all[0].dirty).disks = Some([disk].into());
        let users = tasks.users(Time::ZERO, disk, Some(QUIET));
        assert!(matches!(&users[..], [user] if Arc::ptr_eq(user, &all[0])));
    }

    #[test]
    fn a_writer_of_an_unknown_disk_does_not_inherit_the_pause_of_a_frozen_user() {
        let root = tempfile::tempdir().unwrap();
        let mut tasks = two_tasks(root.path());
        let disk = Device::of_number(1);
        tasks.tasks.get_mut(&1).unwrap().busy_at.insert(disk, Time::ZERO);
        let users = |now| {
            lock(&tasks.all()[1].dirty).changed = Some(now);
            tasks.users(now, disk, Some(QUIET)).len()
        };
        assert_eq!([Time::ZERO + MAX_FREEZE, Time::ZERO + 2 * MAX_FREEZE].map(users), [0, 1]);
    }

    #[test]
    fn a_second_freeze_does_not_prolong_the_first() {
        let root = tempfile::tempdir().unwrap();
        let tasks = two_tasks(root.path());
        let task = &tasks.all()[0];
        let first = task.freeze();
        let deadline = first.deadline();
        std::thread::sleep(Duration::from_millis(2));
        let second = task.freeze();
        drop(first);
        assert_eq!(second.deadline(), deadline);
        drop(second);
        assert!(task.freeze().deadline() > deadline);
    }
}
