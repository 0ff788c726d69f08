//! Measures the harm that lent work does to owners, and applies the limits that
//! [`headroom_agent_core::guard`] decides. It writes only to the cgroups of lent work.

mod cache;
mod ceilings;
mod cores;
mod coverage;
mod disk;
mod dying_cgroups;
mod gap;
pub(crate) mod kernel_tables;
mod network;
pub mod ports;
mod report;
mod state_file;

use crate::config::{Config, Switch};
use cache::CacheGuard;
use ceilings::Ceilings;
use cores::CoreGuard;
use disk::DiskLimits;
use dying_cgroups::DyingCgroups;
use headroom_agent_cgroups::{Group, Slice, Tree};
use headroom_agent_core::guard::{ActiveLimit, Protection};
use headroom_agent_measure::probe::{AccountId, Probe};
use headroom_linux::clock::now;
use headroom_proto::v1 as wire;
use headroom_types::time::Time;
use network::NetworkGuard;
use report::Counts;
use state_file::{Learned, StateFile};

/// Lent jobs are what keeps this service busy. So it takes no cores from them, and has no claim to a disk once it
/// pauses.
const ALLOCATOR: &str = "headroom-allocator";

/// The controllers of all resources. It runs on the meter's thread.
pub struct Guard {
    protection: Protection,
    /// It runs at each check of the pressure.
    pub(crate) cache: CacheGuard,
    pub(crate) cores: CoreGuard,
    disks: DiskLimits,
    network: Option<NetworkGuard>,
    parents: Vec<Slice>,
    ceilings: Ceilings,
    dying_cgroups: DyingCgroups,
    state_file: StateFile,
    counts: Counts,
}

impl Guard {
    /// Takes over what an earlier agent has learned. Its limits hold until this one has decided about them.
    #[must_use]
    pub fn new(config: &Config, tree: Option<&Tree>, probe: &mut Probe) -> Self {
        let protection = match config.reclaim {
            Switch::On => config.protection,
            Switch::Off => Protection::CpuOnly,
        };
        let parents: Vec<_> =
            tree.into_iter().flat_map(Tree::with_predecessors).map(Tree::revocable).collect();
        let state_file = StateFile::load(&config.state_dir);
        tree.into_iter().flat_map(Tree::with_predecessors).for_each(Tree::thaw_tasks);
        Self {
            protection,
            cache: CacheGuard::new(parents.clone(), protection, state_file.saved.cache),
            cores: CoreGuard::new(tree, protection),
            disks: DiskLimits::new(
                protection,
                parents.clone(),
                probe.io().is_some(),
                config.state_dir.clone(),
                &state_file.saved.disks,
            ),
            network: NetworkGuard::start(probe, tree, protection),
            ceilings: Ceilings::new(config, parents.clone()),
            parents,
            dying_cgroups: DyingCgroups::default(),
            state_file,
            counts: Counts::default(),
        }
    }

    /// A lent task is about to start.
    pub fn add_lent_task(&mut self, handle: u64, group: &Group, account: Option<AccountId>) {
        self.disks.add_task(now(), handle, group, account);
    }

    /// It has exited, or was promoted.
    pub fn remove_lent_task(&mut self, handle: u64) {
        self.disks.remove_task(handle);
        self.dying_cgroups.note_exit(now());
    }

    /// Runs the disk guard, at [`Self::next_wake`].
    pub fn poll_disks(&mut self, now: Time, probe: &Probe) {
        self.disks.poll(now, probe.io());
    }

    /// Does what is due once a step.
    pub fn step(&mut self, now: Time, probe: &Probe, has_lent_tasks: bool) {
        self.poll_disks(now, probe);
        self.network.iter_mut().for_each(NetworkGuard::step);
        self.cache.sample_rereads(now, probe);
        self.ceilings.apply();
        self.dying_cgroups.step(now, &self.parents, has_lent_tasks);
        self.state_file.save_if_due(now, self.learned(now));
    }

    fn learned(&self, now: Time) -> Learned {
        Learned { disks: self.disks.save(now), cache: self.cache.save(now) }
    }

    /// A hard limit that the operator has put on the lent parent.
    #[must_use]
    pub fn max_lent_memory_bytes(&self) -> Option<u64> {
        self.parents.iter().filter_map(|parent| parent.operators_memory_limit_bytes()).min()
    }

    /// The setting `lent_max_cpus`.
    #[must_use]
    pub const fn max_lent_cpus(&self) -> Option<f64> {
        self.ceilings.cpus
    }

    /// Whether the kernel refuses a limit for which there is no substitute.
    #[must_use]
    pub fn is_lending_unsafe(&self) -> bool {
        self.ceilings.cpu_gap.get().is_some() || self.cache.is_refused()
    }

    /// The limits that hold now, and how often the guard has acted. Called once a step.
    pub fn report(&mut self, now: Time, probe: &Probe) -> wire::Guard {
        let limits = self.limits();
        self.counts.observe(&limits);
        let harms = self.disks.harms(now).chain(self.cores.harms(now));
        let harms = report::harms(harms.chain(self.cache.harm()).collect());
        wire::Guard {
            harms,
            coverage: self.coverage(probe),
            ..report::guard(self.protection, &limits, &self.counts, now)
        }
    }

    /// When a controller needs [`Self::poll_disks`] before the next step.
    #[must_use]
    pub fn next_wake(&self) -> Option<Time> {
        self.disks.next_wake()
    }

    /// Called before lent tasks are frozen or killed: a task with throttled I/O does neither until that
    /// I/O is done. It must not wait for a disk.
    pub fn lift_disk_limits(&mut self) {
        self.disks.lift(now());
    }

    pub(crate) fn limits_disks(&self) -> bool {
        self.disks.limits().next().is_some()
    }

    /// Before the agent stops. The kernel keeps all limits, but no task stays frozen.
    pub async fn stop(&mut self) {
        self.disks.stop();
        self.state_file.save(self.learned(now())).await;
    }

    fn limits(&self) -> Vec<ActiveLimit> {
        let network = self.network.iter().flat_map(NetworkGuard::limits);
        let others = self.cache.limit().into_iter().chain(self.cores.limit());
        self.disks.limits().cloned().chain(others).chain(network).collect()
    }
}
