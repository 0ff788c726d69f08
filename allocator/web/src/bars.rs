//! What there is of each resource, what of it is promised, used, expected and lent.

use super::metric::Metric;
use headroom_allocator_core::{agents::Agent, tasks::Task};
use headroom_types::{
    kind::{KINDS, ResourceKind},
    resources::Amounts,
};
use serde::Serialize;

const NOT_MEASURED: &str = "not measured";
const NOT_YET: &str = "not yet known";
const NO_FORECAST: &str = "no forecast";

/// One resource of one node or of all.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Bar {
    /// As in our messages, such as `memory_mib`.
    kind: &'static str,
    capacity: f64,
    /// Nobody else gets it: held by guaranteed tasks, or kept for roles.
    reserved: f64,
    /// By guaranteed and lent tasks together, as `headroom status` has it.
    held: f64,
    /// By everything that runs there.
    used: Metric,
    /// The part of `used` that lent work uses.
    used_by_lent: Metric,
    /// The peak that owners and system are expected to reach.
    forecast: Metric,
    lent: Metric,
    lendable: f64,
    /// Nodes whose use is part of `used`.
    measured_nodes: usize,
}

/// An amount of each kind that some measure and others do not.
#[derive(Clone, Copy, Debug, Default)]
struct Measured {
    sum: u64,
    count: usize,
}

impl Measured {
    fn add(&mut self, value: Option<u64>) {
        self.sum += value.unwrap_or_default();
        self.count += usize::from(value.is_some());
    }

    fn metric(self, why_not: &'static str) -> Metric {
        Metric::milli((self.count > 0).then_some(self.sum), why_not)
    }
}

/// Adds agents and their tasks up.
#[derive(Debug, Default)]
pub(super) struct Sums {
    pub(super) nodes: usize,
    capacity: Amounts,
    reserved: Amounts,
    held: Amounts,
    pub(super) lent: Amounts,
    lendable: Amounts,
    used: [Measured; KINDS],
    used_by_lent: [Measured; KINDS],
    forecast: [Measured; KINDS],
}

const CPUS: usize = ResourceKind::Cpus as usize;
const MEMORY: usize = ResourceKind::Memory as usize;
const GPUS: usize = ResourceKind::Gpus as usize;

impl Sums {
    pub(super) fn add_agent(&mut self, agent: &Agent) {
        self.nodes += 1;
        self.capacity = self.capacity.plus(agent.total.amounts);
        self.reserved = self.reserved.plus(reserved(agent));
        self.held = self.held.plus(agent.sums().held);
        self.lent = self.lent.plus(agent.lent);
        self.lendable = self.lendable.plus(agent.free_revocable());
        let usage = agent.usage();
        self.used[CPUS].add(usage.cpus_milli);
        self.used[MEMORY].add(usage.memory_milli_mib);
        self.forecast[CPUS].add(agent.forecast.map(Amounts::cpus_milli));
        self.forecast[MEMORY].add(agent.forecast.map(Amounts::memory_milli_mib));
    }

    pub(super) fn add_task(&mut self, task: &Task) {
        self.used[GPUS].add(task.usage.gpus.map(|gpus| gpus.busy_milli.into()));
        if task.revocable {
            self.used_by_lent[CPUS].add(task.usage.usage.cpus_milli);
            self.used_by_lent[MEMORY].add(task.usage.usage.memory_milli_mib);
        }
    }

    /// One for each resource that there is.
    pub(super) fn bars(&self) -> Vec<Bar> {
        let kinds = ResourceKind::ALL.into_iter().map(|kind| kind as usize);
        let there = kinds.filter(|kind| self.capacity.0[*kind] > 0);
        there.map(|kind| self.bar(kind)).collect()
    }

    fn bar(&self, kind: usize) -> Bar {
        let units = |amounts: Amounts| amounts.units()[kind];
        let has_forecast = kind == CPUS || kind == MEMORY;
        let by_lent = match self.lent.0[kind] {
            0 => Metric::Known(0.0),
            _ => self.used_by_lent[kind].metric(NOT_MEASURED),
        };
        let used = match self.used[kind] {
            // Who has no GPU uses none.
            Measured { count: 0, .. } if kind == GPUS && self.reserved.0[kind] == 0 => {
                Metric::Known(0.0)
            }
            used => used.metric(NOT_MEASURED),
        };
        Bar {
            kind: ResourceKind::FIELDS[kind],
            capacity: units(self.capacity),
            reserved: units(self.reserved),
            held: units(self.held),
            used,
            used_by_lent: by_lent,
            forecast: self.forecast[kind].metric(if has_forecast { NOT_YET } else { NO_FORECAST }),
            lent: Metric::Known(units(self.lent)),
            lendable: units(self.lendable),
            measured_nodes: self.used[kind].count,
        }
    }

    /// How many of these nodes, on average, have as many CPUs as are lent.
    pub(super) fn lent_nodes(&self) -> Option<f64> {
        let (lent, all) = (self.lent.cpus_milli() as f64, self.capacity.cpus_milli() as f64);
        (all > 0.0).then(|| lent * self.nodes as f64 / all)
    }
}

/// What of an agent nobody else gets.
pub(super) fn reserved(agent: &Agent) -> Amounts {
    let held = agent.held.amounts;
    if agent.kept.is_empty() { held } else { held.plus(agent.kept.idle().sum().amounts) }
}
