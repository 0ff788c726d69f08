//! Measures the harm that lent work does to owners, and applies the limits that
//! [`headroom_agent_core::guard`] decides. It writes only to the cgroups of lent work.

mod cache;
mod cores;
mod disk;
mod network;
mod report;

use crate::{
    cgroup::Tree,
    config::{Config, Switch},
    measure::probe::Probe,
    sys::clock::now,
};
use cache::CacheGuard;
use cores::CoreGuard;
use disk::DiskLimits;
use headroom_agent_core::guard::{ActiveLimit, Protection};
use headroom_allocator_core::time::Time;
use headroom_proto::v1 as wire;
use network::NetworkGuard;
use report::Counts;

/// The controllers of all resources. It runs on the meter's thread.
pub struct Guard {
    protection: Protection,
    /// It runs at each check of the pressure.
    pub(crate) cache: CacheGuard,
    pub(crate) cores: CoreGuard,
    disks: DiskLimits,
    network: Option<NetworkGuard>,
    counts: Counts,
}

impl Guard {
    /// Clears the limits that an earlier agent left.
    #[must_use]
    pub fn new(config: &Config, tree: Option<&Tree>, probe: &mut Probe) -> Self {
        let protection = match config.reclaim {
            Switch::On => config.protection,
            Switch::Off => Protection::CpuOnly,
        };
        Self {
            protection,
            cache: CacheGuard::new(tree, protection),
            cores: CoreGuard::new(tree, protection),
            disks: DiskLimits::new(protection, tree),
            network: NetworkGuard::start(probe, tree, protection),
            counts: Counts::default(),
        }
    }

    /// A lent task is about to start.
    pub fn notice_lent_task(&mut self, now: Time) {
        self.disks.notice_task(now);
    }

    /// Runs the disk guard. Called in each step, and at [`Self::next_wake`].
    pub fn poll_disks(&mut self, now: Time, probe: &Probe, has_lent_tasks: bool) {
        self.disks.poll(now, probe.io(), has_lent_tasks);
    }

    /// The limits that hold now, and how often the guard has acted. Called once a step.
    pub fn report(&mut self, now: Time, probe: &Probe) -> wire::Guard {
        self.network.iter_mut().for_each(NetworkGuard::step);
        let limits = self.limits();
        self.counts.observe(&limits);
        let harms = self.disks.harms(now, probe.io()).chain(self.cores.harms(now));
        let harms = report::harms(harms.chain(self.cache.harm()).collect());
        wire::Guard { harms, ..report::guard(self.protection, &limits, &self.counts, now) }
    }

    /// When a controller needs [`Self::wake`] before the next step.
    #[must_use]
    pub fn next_wake(&self) -> Option<Time> {
        self.disks.next_wake()
    }

    /// Runs the controllers that are due between two steps.
    pub fn wake(&mut self, _now: Time) {}

    /// Called before lent tasks are frozen or killed: a task with throttled I/O does neither until that
    /// I/O is done. It must not wait for a disk.
    pub fn lift_disk_limits(&mut self) {
        self.disks.lift(now());
    }

    /// Clears all limits for good, before the agent stops.
    pub fn stop(&mut self) {
        self.cache.stop();
        self.cores.stop();
        self.disks.stop();
        self.network = None;
    }

    fn limits(&self) -> Vec<ActiveLimit> {
        let network = self.network.iter().flat_map(NetworkGuard::limits);
        let others = self.cache.limit().into_iter().chain(self.cores.limit());
        self.disks.limits().cloned().chain(others).chain(network).collect()
    }
}
