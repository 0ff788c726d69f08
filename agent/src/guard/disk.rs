//! Applies what [`headroom_agent_core::guard::disk`] decides for each disk.
//!
//! Limits are set on the disks themselves, where latencies are measured. Requests keep their cgroup through
//! partitions, LVM and btrfs.
//!
//! | if the agent is killed | then |
//! |---|---|
//! | while a limit holds | the kernel keeps it, which is safe for owners; the next agent removes it |
//! | while a task is frozen | it stays so until the next agent thaws it |
//! | at any time | baselines are lost; the next agent pauses lent I/O for a second to measure them |

mod dirty_files;
mod tasks;
mod throttle;
mod windows;
mod writeback;

use crate::{
    cgroup::{IoLimit, Slice, Tree},
    measure::probe::{AccountId, Device, IoProbe},
};
use headroom_agent_core::guard::{
    ActiveLimit, Harm, Protection, Resource,
    disk::{Decision, DiskGuard, Rate, dirty::BOUND_BYTES},
};
use headroom_allocator_core::time::Time;
use std::{collections::BTreeMap, time::Duration};
use tasks::LentTasks;
use throttle::{Limits, Throttle};
use tracing::{debug, warn};
use windows::Windows;

/// The length of a window while lent tasks use a limited disk, while they exist, and without them.
const SHORT_WINDOW: Duration = Duration::from_millis(250);
const LENDING_WINDOW: Duration = Duration::from_millis(900);
const IDLE_WINDOW: Duration = Duration::from_millis(4_900);
/// A thawed task can dirty a gigabyte in a second, so it is polled this often, for so long.
const POLL_AFTER_THAW: Duration = Duration::from_millis(10);
const THAW_ALERT: Duration = Duration::from_millis(1_500);
const POLL_WHILE_DRAINING: Duration = Duration::from_millis(30);
/// Windows stay short for this long after lent tasks have used a disk.
const USE_ALERT: Duration = Duration::from_secs(5);
/// Time for throttled I/O to drain before a kill or a freeze.
const LIFT_TIME: Duration = Duration::from_secs(1);
/// On cgroup v1 new cgroups have no limit, so it is written again this often.
const V1_REFRESH: Duration = Duration::from_secs(2);

struct Disk {
    guard: DiskGuard<AccountId>,
    decision: Decision,
    active: Option<ActiveLimit>,
}

/// The disk guard.
pub(super) struct DiskLimits {
    protection: Protection,
    parents: Vec<Slice>,
    is_v1: bool,
    /// `None`: the guard is off.
    throttle: Option<Throttle>,
    /// What the throttle has, and since when.
    applied: (Limits, Time),
    lifted_until: Time,
    windows: Windows,
    last_window: Time,
    /// Of all lent tasks at the last window.
    dirty_bytes: u64,
    disks: BTreeMap<Device, Disk>,
    tasks: LentTasks,
    last_thaw: Time,
    last_use: Time,
    has_new_task: bool,
    next_wake: Option<Time>,
}

impl DiskLimits {
    /// Clears the limits and freezes that an earlier agent left.
    pub(super) fn new(protection: Protection, tree: Option<&Tree>) -> Self {
        let trees = tree.into_iter().flat_map(Tree::with_predecessors);
        let parents: Vec<_> = trees.map(Tree::revocable).collect();
        let throttle = Throttle::start(parents.clone());
        let throttle = throttle.inspect_err(|error| warn!("disks are not guarded: {error}")).ok();
        Self {
            protection,
            is_v1: parents.iter().any(|parent| !parent.inherits_io_limits()),
            // A dropped throttle still removes the old limits.
            throttle: throttle.filter(|_| protection != Protection::CpuOnly && tree.is_some()),
            parents,
            applied: Default::default(),
            lifted_until: Time::ZERO,
            windows: Windows::default(),
            last_window: Time::ZERO,
            dirty_bytes: 0,
            disks: BTreeMap::new(),
            tasks: LentTasks::new(tree),
            last_thaw: Time::ZERO,
            last_use: Time::ZERO,
            has_new_task: false,
            next_wake: None,
        }
    }

    pub(super) const fn next_wake(&self) -> Option<Time> {
        self.next_wake
    }

    /// Has a new lent task get its limits before the next step.
    pub(super) fn notice_task(&mut self, now: Time) {
        (self.applied.1, self.has_new_task) = (Time::ZERO, true);
        (self.last_thaw, self.last_use) = (now, now);
        self.next_wake = self.throttle.as_ref().map(|_| now);
    }

    /// Called in each step, and at [`Self::next_wake`].
    pub(super) fn poll(&mut self, now: Time, probe: Option<&IoProbe>, has_lent_tasks: bool) {
        let is_woken = self.next_wake.take().is_some();
        let Some(probe) = probe.filter(|_| self.throttle.is_some()) else { return };
        let is_limited = self.limits().next().is_some();
        let window = match (is_woken, has_lent_tasks || is_limited) {
            (true, _) => SHORT_WINDOW,
            (false, true) => LENDING_WINDOW,
            (false, false) => IDLE_WINDOW,
        };
        let needs_limit = std::mem::take(&mut self.has_new_task) && !is_limited;
        if needs_limit || now.since(self.last_window) >= window {
            self.observe(now, probe, has_lent_tasks);
        }
        self.enforce(now);
    }

    fn observe(&mut self, now: Time, probe: &IoProbe, has_lent_tasks: bool) {
        let began = std::mem::replace(&mut self.last_window, now);
        let is_needed = has_lent_tasks && (self.is_v1 || self.limits().next().is_some());
        let parents = self.parents.iter().filter(|_| is_needed);
        let dirty_bytes = parents.filter_map(|parent| parent.dirty_bytes().ok()).sum();
        let is_dirtying = std::mem::replace(&mut self.dirty_bytes, dirty_bytes) != dirty_bytes
            || self.tasks.last_drain() >= Some(began);
        // On v1 writeback has no cgroup. It counts as lent while the dirty pages of lent tasks change.
        for (device, window) in self.windows.take(probe, has_lent_tasks, self.is_v1 && is_dirtying)
        {
            let disk = self.disks.entry(device).or_insert_with(|| Disk {
                guard: DiskGuard::new(self.protection, began),
                decision: Decision::default(),
                active: None,
            });
            disk.decision = disk.guard.observe(now, &window);
            disk.describe(device, probe);
            if disk.active.is_some() {
                let (bytes, requests) = (window.lent_bytes, window.lent_requests);
                debug!(%device, bytes, requests, decision = ?disk.decision, "disk guard");
            }
        }
    }

    fn enforce(&mut self, now: Time) {
        // A limit on a disk that lent tasks leave alone says nothing about their dirty pages.
        let limited = || self.disks.values().filter(|disk| disk.decision.limit.is_some());
        let is_used = limited().any(|disk| disk.guard.is_used_by_lent());
        let relevant = limited().filter(|disk| !is_used || disk.guard.is_used_by_lent());
        let lowest = relevant.filter_map(|disk| disk.decision.limit);
        let lowest = lowest.min_by(|a, b| a.bytes_per_s.total_cmp(&b.bytes_per_s));
        let freeze = limited().any(|disk| disk.decision.freeze);
        match lowest {
            None => self.tasks.release(),
            Some(limit) => self.freeze_tasks(now, limit, freeze, is_used),
        }
        self.set_throttle(now);
    }

    fn freeze_tasks(&mut self, now: Time, limit: Rate, freeze_users: bool, is_used: bool) {
        if is_used || self.tasks.is_any_frozen() || self.dirty_bytes > BOUND_BYTES {
            self.last_use = now;
        }
        let is_alert = now.since(self.last_use) < USE_ALERT || now < self.lifted_until;
        if !is_alert {
            return;
        }
        self.tasks.update(now, &self.parents);
        if self.tasks.enforce(now, limit, freeze_users) {
            self.last_thaw = now;
        }
        let is_fresh = now.since(self.last_thaw) < THAW_ALERT && !self.tasks.are_users_frozen();
        let poll = match self.tasks.last_drain() == Some(now) {
            _ if is_fresh => POLL_AFTER_THAW,
            true => POLL_WHILE_DRAINING,
            false => SHORT_WINDOW,
        };
        self.next_wake = Some((now + poll).min(self.last_window + SHORT_WINDOW));
    }

    fn set_throttle(&mut self, now: Time) {
        // On v1 each task has a limit of its own.
        let parts = if self.is_v1 { self.tasks.disk_users().max(1) as f64 } else { 1.0 };
        let throttled = self.disks.iter().filter(|(_, disk)| disk.decision.throttle);
        let limit = |(device, disk): (&Device, &Disk)| {
            let Rate { bytes_per_s, iops } = disk.decision.limit?;
            let (bytes_per_s, iops) = ((bytes_per_s / parts) as u64, (iops / parts) as u32);
            // The kernel refuses limits below 2.
            Some((device.to_string(), IoLimit { bytes_per_s, iops: iops.max(2) }))
        };
        let limits: Limits =
            throttled.filter_map(limit).filter(|_| now >= self.lifted_until).collect();
        let is_stale = self.is_v1 && !limits.is_empty() && now.since(self.applied.1) >= V1_REFRESH;
        if is_stale || differ(&limits, &self.applied.0) {
            self.throttle.iter().for_each(|throttle| throttle.set(limits.clone()));
            self.applied = (limits, now);
        }
    }

    /// Lets throttled I/O drain.
    pub(super) fn lift(&mut self, now: Time) {
        self.lifted_until = now + LIFT_TIME;
        self.set_throttle(now);
    }

    pub(super) fn stop(&mut self) {
        self.tasks.release();
        self.disks.clear();
        self.throttle.take().into_iter().for_each(Throttle::stop);
    }

    pub(super) fn limits(&self) -> impl Iterator<Item = &ActiveLimit> {
        self.disks.values().filter_map(|disk| disk.active.as_ref())
    }

    pub(super) fn harms(&self, now: Time, probe: Option<&IoProbe>) -> impl Iterator<Item = Harm> {
        self.disks.iter().flat_map(move |(device, disk)| {
            disk.guard.harms(now).filter_map(move |(owner, harm)| {
                Some(Harm { owner: probe?.name(owner)?.to_owned(), device: device.name(), ..harm })
            })
        })
    }
}

impl Disk {
    fn describe(&mut self, device: Device, probe: &IoProbe) {
        let before = self.active.take();
        let Some(status) = self.guard.status() else { return };
        let (name, last_owner) =
            before.map_or_else(|| (device.name(), String::new()), |it| (it.device, it.owner));
        let owner = status.owner.map(|owner| probe.name(owner).map_or(last_owner, str::to_owned));
        self.active = Some(ActiveLimit {
            device: name,
            bytes_per_s: Some(status.rate.bytes_per_s as u64),
            iops: Some(status.rate.iops as u64),
            frozen_share: Some(status.frozen_share).filter(|share| *share >= 0.01),
            ..ActiveLimit::new(Resource::Disk, owner.unwrap_or_default(), status.since)
        });
    }
}

/// Each write of a limit grants a new burst, so small changes wait until they add up.
fn differ(new: &Limits, old: &Limits) -> bool {
    let is_far = |new: u64, old: u64| new.abs_diff(old) > old / 10;
    !new.keys().eq(old.keys())
        || new.values().zip(old.values()).any(|(new, old)| {
            is_far(new.bytes_per_s, old.bytes_per_s) || is_far(new.iops.into(), old.iops.into())
        })
}
