//! Applies what [`headroom_agent_core::guard::disk`] decides for each disk.
//!
//! Limits are set on the disks themselves, where latencies are measured. Requests keep their cgroup through
//! partitions, LVM and btrfs.
//!
//! | what may fail | what follows |
//! |---|---|
//! | the agent stops or is killed while a limit holds | the kernel's throttle keeps it; the next agent goes on from the state file |
//! | the agent is killed while a task is frozen | it stays so until the next agent thaws it |
//! | the agent, at any time | baselines are lost; the next agent pauses lent I/O for a second to measure them |
//! | the throttle, or the freezer | the other one holds the limit, and the coverage has the error |

mod dirty_files;
mod dirty_pages;
mod pacer;
mod tasks;
mod throttle;
mod windows;
mod writeback;

use super::{ALLOCATOR, gap::Gap};
use dirty_pages::DirtyPages;
use headroom_agent_cgroups::{Group, IoLimit, Slice};
use headroom_agent_core::guard::{
    ActiveLimit, Harm, Protection, Resource,
    disk::{Decision, DiskGuard, Rate, SavedDisk, THROTTLE_FACTOR, Window},
};
use headroom_agent_measure::probe::{AccountId, Device, IoProbe};
use headroom_linux::clock::now;
use headroom_types::time::Time;
use pacer::{Orders, Pacer};
use std::{collections::BTreeMap, path::PathBuf, time::Duration};
use tasks::LentTasks;
use throttle::{Limits, Throttle};
use tracing::debug;
use windows::{LentCounters, OwnerCounters};

/// The length of a window while lent tasks use a limited disk, while they exist, and without them.
const SHORT_WINDOW: Duration = Duration::from_millis(250);
const LENDING_WINDOW: Duration = Duration::from_millis(900);
const IDLE_WINDOW: Duration = Duration::from_millis(4_900);
/// Windows stay short for this long after a lent task has started or used a disk.
const USE_ALERT: Duration = Duration::from_secs(5);
/// Time for throttled I/O to drain before a kill or a freeze.
const LIFT_TIME: Duration = Duration::from_secs(1);

struct Disk {
    name: String,
    guard: DiskGuard,
    decision: Decision,
    /// While a limit holds.
    pacer: Option<Pacer>,
    /// How many lent tasks use it.
    users: usize,
    /// Whether freezes can keep them to the limit.
    can_pace: bool,
    active: Option<ActiveLimit>,
}

/// The disk guard.
pub(super) struct DiskLimits {
    protection: Protection,
    is_v1: bool,
    state_dir: PathBuf,
    /// `None`: the guard is off.
    throttle: Option<Throttle>,
    throttle_gap: Gap,
    /// What the throttle has. `None`: the limits of an earlier agent.
    applied: Option<Limits>,
    has_new_task: bool,
    lifted_until: Time,
    lent_counters: LentCounters,
    owner_counters: OwnerCounters,
    last_window: Time,
    disks: BTreeMap<Device, Disk>,
    tasks: LentTasks,
    dirty_pages: DirtyPages,
    last_use: Time,
    next_wake: Option<Time>,
}

impl DiskLimits {
    pub(super) fn new(
        protection: Protection,
        parents: Vec<Slice>,
        is_measured: bool,
        state_dir: PathBuf,
        saved: &BTreeMap<String, SavedDisk>,
    ) -> Self {
        let throttle_gap = Gap::default();
        let mut throttle = throttle_gap.record(
            "disks are not guarded",
            Throttle::start(parents.clone(), throttle_gap.clone()),
        );
        let is_off = protection == Protection::CpuOnly || !is_measured || parents.is_empty();
        // A dropped throttle still removes the limits of an earlier agent.
        throttle.take_if(|_| is_off).inspect(|throttle| throttle.set(Limits::new()));
        let disks = saved.iter().filter(|_| !is_off).filter_map(|(name, saved)| {
            let device = Device::named(name)?;
            Some((device, Disk::new(device, DiskGuard::restore(protection, now(), saved))))
        });
        Self {
            protection,
            is_v1: parents.iter().any(|parent| !parent.inherits_io_limits()),
            throttle,
            state_dir,
            throttle_gap,
            applied: None,
            has_new_task: false,
            lifted_until: Time::ZERO,
            lent_counters: LentCounters::default(),
            owner_counters: OwnerCounters::default(),
            last_window: now(),
            disks: disks.collect(),
            tasks: LentTasks::default(),
            dirty_pages: DirtyPages::new(parents),
            last_use: Time::ZERO,
            next_wake: None,
        }
    }

    pub(super) const fn next_wake(&self) -> Option<Time> {
        self.next_wake
    }

    /// Has a new lent task get its limits before the next step.
    pub(super) fn add_task(
        &mut self,
        now: Time,
        handle: u64,
        group: &Group,
        account: Option<AccountId>,
    ) {
        if self.throttle.is_some() {
            self.tasks.add(now, handle, group, account);
            self.has_new_task = true;
            self.last_use = now;
            self.next_wake = Some(now);
        }
    }

    pub(super) fn remove_task(&mut self, handle: u64) {
        self.tasks.remove(handle);
    }

    /// Called in each step, and at [`Self::next_wake`].
    pub(super) fn poll(&mut self, now: Time, probe: Option<&IoProbe>) {
        let is_alert = self.next_wake.take().is_some();
        let Some(probe) = probe.filter(|_| self.throttle.is_some()) else { return };
        let is_limited = self.limits().next().is_some();
        let window = match (is_alert, !self.tasks.is_empty() || is_limited) {
            (true, _) => SHORT_WINDOW,
            (false, true) => LENDING_WINDOW,
            (false, false) => IDLE_WINDOW,
        };
        let is_urgent = self.applied.is_none() || (self.has_new_task && !is_limited);
        if is_urgent || now.since(self.last_window) >= window {
            self.observe(now, probe);
        }
        let paced = self
            .disks
            .iter()
            .filter_map(|(device, disk)| Some((*device, disk.pacer.as_ref()?.disk())));
        self.dirty_pages.watch(paced.collect(), self.tasks.all(), self.has_new_task);
        self.set_throttle(now);
        self.has_new_task = false;
        if self.limits().next().is_some()
            && (now.since(self.last_use) < USE_ALERT || now < self.lifted_until)
        {
            self.next_wake = Some(self.last_window + SHORT_WINDOW);
        }
    }

    fn observe(&mut self, now: Time, probe: &IoProbe) {
        let began = std::mem::replace(&mut self.last_window, now);
        self.tasks.measure(now, probe, now.since(began));
        // On v1 writeback has no cgroup. It counts as lent while the dirty pages of lent tasks change.
        let owns_writeback = |device| self.is_v1 && self.tasks.have_dirtied(device, began);
        let lent = self.lent_counters.take(probe.totals(), owns_writeback);
        let mut waits = self.owner_counters.take(probe);
        for device in waits.keys() {
            self.disks
                .entry(*device)
                .or_insert_with(|| Disk::new(*device, DiskGuard::new(self.protection, began)));
        }
        self.disks.retain(|device, disk| {
            disk.active.is_none() || waits.contains_key(device) || device.exists()
        });
        let exists =
            |owner: &str| owner != ALLOCATOR && probe.owner_names().any(|name| name == owner);
        for (device, disk) in &mut self.disks {
            let window = Window {
                lent: lent.get(device).copied().unwrap_or_default(),
                has_lent_tasks: !self.tasks.is_empty(),
                has_overshoot: disk.pacer.as_ref().is_some_and(|it| it.take_overshoot(disk.users)),
                waits: waits.remove(device).unwrap_or_default(),
            };
            disk.decision = disk.guard.observe(now, &window, exists);
            let Some(limit) = disk.decision.limit else {
                disk.pacer = None;
                disk.active = None;
                continue;
            };
            let is_paused = disk.decision.freeze;
            let users = self.tasks.users(now, *device, (!is_paused).then_some(limit));
            disk.users = users.len();
            disk.can_pace = disk.users > 0 && users.iter().all(|task| task.can_be_paced());
            if disk.users > 0 || disk.guard.is_used_by_lent() {
                self.last_use = now;
            }
            debug!(disk.name, disk.users, ?window.lent, ?disk.decision, "disk guard");
            let pacer = disk.pacer.get_or_insert_with(|| {
                Pacer::new(*device, probe.shared_totals(), self.state_dir.clone())
            });
            pacer.order(Orders {
                limit,
                is_paused,
                backoff_until: disk.decision.backoff_until,
                users,
                owns_writeback: owns_writeback(*device),
            });
            disk.describe(now.since(began));
        }
    }

    fn set_throttle(&mut self, now: Time) {
        let throttled = self
            .disks
            .iter()
            .filter(|(_, disk)| disk.decision.throttle && now >= self.lifted_until);
        let limits = throttled.filter_map(|(device, disk)| {
            let is_paced = disk.can_pace && !self.tasks.is_empty();
            let factor = if is_paced { THROTTLE_FACTOR } else { 1.0 };
            // On v1 each task has a limit of its own.
            let parts = if self.is_v1 { disk.users.max(1) as f64 } else { 1.0 };
            Some((device.to_string(), io_limit(disk.decision.limit?.times(factor / parts))))
        });
        let limits: Limits = limits.collect();
        if self.has_new_task || self.applied.as_ref().is_none_or(|applied| differ(&limits, applied))
        {
            self.throttle.iter().for_each(|throttle| throttle.set(limits.clone()));
            self.applied = Some(limits);
        }
    }

    /// Lets throttled I/O drain.
    pub(super) fn lift(&mut self, now: Time) {
        self.lifted_until = now + LIFT_TIME;
        if self.applied.is_some() {
            self.set_throttle(now);
        }
    }

    /// Thaws all tasks for good, and leaves the limits to the kernel's throttle.
    pub(super) fn stop(&mut self) {
        self.tasks = LentTasks::default();
        if self.applied.is_some() {
            self.set_throttle(self.lifted_until);
        }
        self.throttle.take().into_iter().for_each(Throttle::stop);
    }

    pub(super) fn save(&self, now: Time) -> BTreeMap<String, SavedDisk> {
        self.disks
            .values()
            .filter_map(|disk| Some((disk.name.clone(), disk.guard.save(now)?)))
            .collect()
    }

    pub(super) fn limits(&self) -> impl Iterator<Item = &ActiveLimit> {
        self.disks.values().filter_map(|disk| disk.active.as_ref())
    }

    pub(super) fn harms(&self, now: Time) -> impl Iterator<Item = Harm> {
        self.disks.values().flat_map(move |disk| {
            disk.guard.harms(now).map(|harm| Harm { device: disk.name.clone(), ..harm })
        })
    }

    pub(super) fn owners(&self) -> impl Iterator<Item = &str> {
        self.disks.values().flat_map(|disk| disk.guard.owners())
    }

    pub(super) fn gaps(&self) -> impl Iterator<Item = Option<String>> {
        let of_pacers = self.disks.values().filter_map(|disk| disk.pacer.as_ref()).map(Pacer::gap);
        [&self.throttle_gap, &self.dirty_pages.gap]
            .into_iter()
            .chain(self.tasks.first_gap())
            .chain(of_pacers)
            .map(Gap::get)
    }
}

impl Disk {
    fn new(device: Device, guard: DiskGuard) -> Self {
        Self {
            name: device.name(),
            guard,
            decision: Decision::default(),
            pacer: None,
            users: 0,
            can_pace: false,
            active: None,
        }
    }

    fn describe(&mut self, window: Duration) {
        let frozen_share = self.pacer.as_mut().map(|pacer| pacer.frozen_share(window));
        self.active = self.guard.status().map(|status| ActiveLimit {
            device: self.name.clone(),
            bytes_per_s: Some(status.bytes_per_s as u64),
            iops: Some(status.iops as u64),
            frozen_share: frozen_share.filter(|share| *share >= 0.01),
            ..ActiveLimit::new(
                Resource::Disk,
                status.owner.unwrap_or_default().to_owned(),
                status.since,
            )
        });
    }
}

fn io_limit(rate: Rate) -> IoLimit {
    IoLimit {
        read_bytes_per_s: rate.read_bytes_per_s as u64,
        write_bytes_per_s: rate.write_bytes_per_s as u64,
        // The kernel refuses limits below 2.
        read_iops: (rate.read_iops as u64).max(2),
        write_iops: (rate.write_iops as u64).max(2),
    }
}

/// On some kernels each write of a limit grants a new burst, so small changes wait until they add up.
fn differ(new: &Limits, old: &Limits) -> bool {
    let mut values = new
        .values()
        .zip(old.values())
        .flat_map(|(new, old)| new.values().into_iter().zip(old.values()));
    !new.keys().eq(old.keys()) || values.any(|(new, old)| new.abs_diff(old) > old / 10)
}
