//! Stops lent tasks for a while: when memory is short, when the node's owner pauses them, or to measure owners without them.
//!
//! If the agent ends meanwhile, they go on when the next one starts.

use super::{Meter, now};
use crate::{
    config::Config,
    meter::owners::{BUSY_CPUS_MILLI, Lent, Owners},
};
use headroom_agent_cgroups::{Class, Slice, Tree};
use headroom_agent_core::local_lending::Restriction;
use headroom_proto::v1 as wire;
use headroom_types::{report::Usage, time::Time};
use std::time::Duration;
use tokio::task::JoinHandle;
use tracing::{info, warn};

/// In steps. Owners are measured at one of them.
const OWNERS_PERIOD: u64 = 5;
/// In steps. The owners' cpusets are read at one of them.
const CPUSETS_PERIOD: u64 = 15;

/// What is measured about owners, and why lent tasks are stopped.
pub(super) struct Observation {
    owners: Owners,
    /// Until then, owners are measured in each step.
    until: Option<Time>,
    /// Meanwhile, lent tasks are stopped.
    pause_lent: bool,
    pub(super) is_short_of_memory: bool,
    /// While the kernel frees memory of lent tasks.
    pub(super) freeing: Option<JoinHandle<()>>,
    is_frozen: bool,
    /// For how long they were frozen in this step, up to a time.
    frozen: (Duration, Time),
    /// The agent ends, and nobody would let lent tasks go on.
    is_over: bool,
    /// Whether lent tasks were stopped since the last measurement, or could run.
    lent: Option<Lent>,
    /// CPU time that lent tasks used, and what owners left idle, in thousandths of a second.
    lent_cpu_ms: u64,
    idle_cpu_ms: u64,
    added: Option<Time>,
}

impl Observation {
    pub(super) fn new(tree: Option<&Tree>, config: &Config) -> Self {
        Self {
            owners: Owners::new(tree, config),
            until: None,
            pause_lent: false,
            is_short_of_memory: false,
            freeing: None,
            is_frozen: false,
            frozen: Default::default(),
            is_over: false,
            lent: None,
            lent_cpu_ms: 0,
            idle_cpu_ms: 0,
            added: None,
        }
    }

    /// Adds the CPUs since the last call, in thousandths.
    pub(super) fn add(&mut self, now: Time, lent_milli: u64, idle_milli: u64) {
        let since = self.added.replace(now).map_or(Duration::ZERO, |last| now.since(last));
        if !self.is_frozen {
            let milliseconds = |milli: u64| (since.as_secs_f64() * milli as f64) as u64;
            self.lent_cpu_ms = self.lent_cpu_ms.saturating_add(milliseconds(lent_milli));
            self.idle_cpu_ms = self.idle_cpu_ms.saturating_add(milliseconds(idle_milli));
        }
    }

    /// For how long all lent tasks have been frozen since the last call.
    pub(super) fn take_frozen_time(&mut self, now: Time) -> Duration {
        self.count_frozen_time(now);
        std::mem::take(&mut self.frozen.0)
    }

    fn count_frozen_time(&mut self, now: Time) {
        let since = std::mem::replace(&mut self.frozen.1, now);
        if self.is_frozen {
            self.frozen.0 += now.since(since);
        }
    }

    fn note(&mut self) {
        let now = if self.is_frozen { Lent::Paused } else { Lent::Running };
        self.lent = Some(match self.lent {
            Some(before) if before != now => Lent::Mixed,
            _ => now,
        });
    }
}

impl Meter {
    /// Starts an observation, or ends it if `time` is zero.
    pub(super) fn observe_owners(&mut self, time: Duration, pause_lent: bool) {
        self.observation.until = (!time.is_zero()).then(|| now() + time);
        self.observation.pause_lent = pause_lent;
        self.stop_or_continue_lent();
    }

    /// Lets lent tasks go on for good, before the agent ends.
    pub(super) fn release_lent(&mut self) {
        self.observe_owners(Duration::ZERO, false);
        self.observation.is_short_of_memory = false;
        self.local_lending = Default::default();
        self.stop_or_continue_lent();
        self.observation.is_over = true;
    }

    /// Has lent tasks stop or go on, as it should be now.
    pub(super) fn stop_or_continue_lent(&mut self) {
        let observation = &mut self.observation;
        if observation.until.is_some_and(|until| now() >= until) {
            (observation.until, observation.pause_lent) = (None, false);
        }
        let is_paused = self.local_lending.0.restriction == Some(Restriction::Paused);
        let freeze = is_paused || observation.pause_lent || observation.is_short_of_memory;
        if freeze == observation.is_frozen || observation.is_over {
            return;
        }
        let Some(tree) = &self.tree else { return };
        if freeze {
            self.guard.lift_disk_limits();
        }
        let mut slices = tree.with_predecessors().map(Tree::revocable);
        observation.note();
        match slices.try_for_each(|slice| if freeze { slice.freeze() } else { slice.thaw() }) {
            Ok(()) => {
                info!(freeze, "froze or thawed lent tasks");
                observation.count_frozen_time(now());
                observation.is_frozen = freeze;
                observation.note();
            }
            Err(error) => warn!("cannot freeze or thaw lent tasks: {error}"),
        }
    }

    /// Gives the guard of the cores what busy owners and guaranteed tasks did in this step. `tasks` is
    /// in the order of `self.meters`.
    pub(super) fn guard_cores(
        &mut self,
        now: Time,
        lent_cpus_milli: Option<u64>,
        tasks: &[(wire::TaskReport, Usage)],
    ) {
        let Some(lent_cpus_milli) = lent_cpus_milli.filter(|_| self.guard.cores.is_on()) else {
            return;
        };
        let busy_tasks = self.meters.iter().zip(tasks).filter(|(task, (_, usage))| {
            task.class == Class::Guaranteed && usage.cpus_milli >= Some(BUSY_CPUS_MILLI)
        });
        if self.step_number.is_multiple_of(CPUSETS_PERIOD) {
            self.guard.cores.set_cpusets(&self.observation.owners.cpusets());
        }
        let busy_tasks = busy_tasks.map(|(task, _)| (task.name.clone(), task.sched.as_ref()));
        let mut covered = Vec::new();
        self.guard.cores.uncovered.clear();
        for (name, key) in self.observation.owners.busy().chain(busy_tasks) {
            match key.and_then(|key| self.probe.run_times(key)) {
                Some(times) => covered.push((name, times)),
                None => self.guard.cores.uncovered.push(name),
            }
        }
        self.guard.cores.step(now, lent_cpus_milli, self.cpu_watch.last_step, covered);
    }

    /// Measures owners, if it is time for that.
    pub(super) fn measure_owners(&mut self, at: Time) -> Option<wire::Owners> {
        self.stop_or_continue_lent();
        let is_regular = self.step_number.is_multiple_of(OWNERS_PERIOD);
        if !is_regular && self.observation.until.is_none() {
            return None;
        }
        if is_regular {
            self.observation.owners.search(at, &mut self.reader, &mut self.probe);
            self.probe.io_mut().into_iter().for_each(|io| io.follow_paths());
        }
        self.observation.note();
        let lent = self.observation.lent.take().unwrap_or(Lent::Mixed);
        let is_observed = self.observation.until.is_some();
        self.observation.owners.measure(at, &mut self.reader, &self.probe, lent, is_observed);
        let seconds = |ms: u64| ms as f64 / 1e3;
        Some(wire::Owners {
            owners: self.observation.owners.rows(&mut self.probe),
            lent_cpu_s: seconds(self.observation.lent_cpu_ms),
            idle_cpu_s: seconds(self.observation.idle_cpu_ms),
            lent_is_paused: self.observation.is_frozen,
        })
    }
}

/// Lets tasks go on that an earlier agent has stopped.
pub(super) fn release(slice: &Slice) {
    if let Err(error) = slice.thaw() {
        warn!("lent tasks that an earlier agent froze may stay frozen: {error}");
    }
}
