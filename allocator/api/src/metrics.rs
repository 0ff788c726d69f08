//! Metrics for Prometheus. The driver maintains counters and histograms; all other values are read
//! from a view of the cluster for each scrape.

mod guard;
pub mod jobs;
pub(crate) mod owners;
mod quality;
mod registry;
mod series;
pub mod store;
mod task_io;

use self::{registry::Registry, series::gauge};
use headroom_allocator_core::{agents::Agent, machine::State};
use headroom_allocator_service::{
    convert::task::state_seen,
    driver::metrics::{DriverMetrics, StateLabel, state_label},
    state::view::View,
};
use headroom_types::{ids::AgentId, report::Usage, task_status::TaskState};
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{
        counter::{Atomic, Counter},
        family::Family,
        gauge::Gauge,
    },
};
use std::{collections::BTreeMap, fmt, sync::atomic::AtomicU64};

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct AgentLabel {
    agent: String,
    hostname: String,
}

fn register_driver_metrics(metrics: &DriverMetrics, registry: &mut Registry) {
    let histograms = [
        ("batch_commands", "Commands per batch", &metrics.batch_commands),
        ("decision_seconds", "Time for deciding a batch of commands", &metrics.decision_seconds),
        ("registry_commit_seconds", "Time for committing a batch", &metrics.commit_seconds),
    ];
    for (name, help, histogram) in histograms {
        registry.register(name, help, histogram.clone());
    }
    let counters = [
        ("offers", "Offers sent to frameworks", &metrics.offers),
        ("rescinds", "Rescinded offers", &metrics.rescinds),
        ("launches", "Launch orders to agents", &metrics.launches),
        ("streams_dropped", "Streams ended because of slow clients", &metrics.streams_dropped),
    ];
    for (name, help, counter) in counters {
        registry.register(name, help, counter.clone());
    }
    registry.register("kills", "Kill orders to agents, by reason", metrics.kills.clone());
    registry.register("updates", "Task updates to frameworks, by state", metrics.updates.clone());
}

type FloatGauge = Gauge<f64, AtomicU64>;
type FloatCounter = Counter<f64, AtomicU64>;

/// Metrics from the core's state.
#[derive(Debug)]
pub struct Snapshot(Registry);

impl Snapshot {
    #[must_use]
    pub fn of(view: &View, sees_owners: bool, activity: jobs::Activity) -> Self {
        let mut registry = Registry::new();
        let state = &view.state;
        ledger(&mut registry, state);
        counts(&mut registry, state);
        agents(&mut registry, state);
        store::register(&mut registry, &activity.store);
        jobs::register(&mut registry, activity);
        quality::register(&mut registry, state);
        task_io::register(&mut registry, state);
        guard::register(&mut registry, state, sees_owners);
        if sees_owners {
            owners::register(&mut registry, state);
        }
        let epoch = gauge("epoch", "The allocator's epoch", view.epoch.into());
        epoch.register(&mut registry);
        gauge("leader", "Whether this allocator leads", 1.0).register(&mut registry);
        Self(registry)
    }

    /// Encodes all metrics for Prometheus.
    ///
    /// # Errors
    /// None in practice: writing to a string cannot fail.
    pub fn encode(
        &mut self,
        metrics: &DriverMetrics,
        registry_ok: bool,
        allocators: usize,
    ) -> Result<String, fmt::Error> {
        register_driver_metrics(metrics, &mut self.0);
        let ok = f64::from(u8::from(registry_ok));
        gauge("registry_ok", "1 if the registry can be written", ok).register(&mut self.0);
        let help = "Allocators that lead or can lead next";
        gauge("allocators", help, allocators as f64).register(&mut self.0);
        self.0.encode()
    }
}

fn counter<T: Copy + fmt::Debug + Send + Sync + 'static, A>(value: T) -> Counter<T, A>
where
    A: Atomic<T> + Default,
{
    let counter = Counter::<T, A>::default();
    counter.inc_by(value);
    counter
}

fn ledger(registry: &mut Registry, state: &State) {
    let sums = &state.ledger;
    let step_s = state.settings.step.as_secs_f64();
    let seconds = [
        ("held_cpu_seconds", "CPU time held by tasks", sums.held_cpus),
        ("used_cpu_seconds", "CPU time used by tasks, where measured", sums.used_cpus),
        ("lent_cpu_seconds", "The part of held_cpu_seconds that was lent", sums.lent_cpus),
        ("lost_cpu_seconds", "The part of held_cpu_seconds whose work was lost", sums.lost_cpus),
        ("held_memory_mib_seconds", "Memory held by tasks", sums.held_memory_mib),
        ("used_memory_mib_seconds", "Memory used by tasks, where measured", sums.used_memory_mib),
    ];
    for (name, help, value) in seconds {
        let total: FloatCounter = counter(value * step_s);
        registry.register(name, help, total);
    }
    let counts = [
        ("steps", "Time steps", sums.steps),
        ("waits", "Tasks that were declared and then placed", sums.waits),
        ("wait_steps", "Steps between declaring and placing these tasks", sums.wait_steps),
    ];
    for (name, help, value) in counts {
        let total: Counter = counter(value);
        registry.register(name, help, total);
    }
    gauge("wait_steps_max", "The longest wait of a task, in steps", sums.wait_steps_max as f64)
        .register(registry);
    if let Some(ratio) = sums.held_over_used_cpus() {
        gauge("held_over_used_cpus", "CPU time held per CPU time used", ratio).register(registry);
    }
}

fn counts(registry: &mut Registry, state: &State) {
    let connected = state.agents.iter().filter(|agent| agent.connected).count();
    let set_aside = state.agents.iter().filter(|agent| !agent.standing.is_active()).count();
    let subscribed = state.frameworks.values().filter(|framework| framework.connected).count();
    for (name, help, value) in [
        ("agents_connected", "Connected agents", connected),
        ("agents_known", "Registered agents", state.agents.len()),
        ("agents_overdue", "Silent agents that wait to be declared lost", state.losses.overdue()),
        ("agents_set_aside", "Agents that operators deactivated or drained", set_aside),
        ("machines_down", "Machines down for maintenance", state.maintenance.down().len()),
        ("frameworks_connected", "Connected frameworks", subscribed),
        ("frameworks_known", "Registered frameworks", state.frameworks.len()),
        ("offers_outstanding", "Outstanding offers", state.offers.len()),
    ] {
        gauge(name, help, value as f64).register(registry);
    }
    let mut by_state = BTreeMap::<TaskState, u64>::new();
    for task in state.tasks.by_handle.values().filter(|task| !task.kind.is_executor()) {
        *by_state.entry(state_seen(state, task)).or_default() += 1;
    }
    let tasks = Family::<StateLabel, FloatGauge>::default();
    for (state, count) in by_state {
        tasks.get_or_create(&state_label(state)).set(count as f64);
    }
    registry.register("tasks", "Tasks, by state", tasks);
}

type AgentMetric = fn(&Agent) -> Option<u64>;

/// CPU metrics of each agent. Absent if not measured.
const AGENT_CPUS: [(&str, &str, AgentMetric); 8] = [
    ("agent_cpus", "CPUs of the node", |agent| Some(agent.total.amounts.cpus_milli())),
    ("agent_requested_cpus", "CPUs held by guaranteed tasks", |agent| {
        Some(agent.held.amounts.cpus_milli())
    }),
    ("agent_lent_cpus", "CPUs held by tasks on lent resources", |agent| {
        Some(agent.lent.cpus_milli())
    }),
    ("agent_lendable_cpus", "CPUs that can be lent in total", |agent| {
        Some(agent.lendable.cpus_milli())
    }),
    ("agent_would_lend_cpus", "CPUs that would be lent in total, in shadow mode", |agent| {
        Some(agent.would_lend.cpus_milli())
    }),
    ("agent_used_cpus", "CPUs used on the node", |agent| measured(agent).cpus_milli),
    ("agent_owners_cpus", "CPUs used by all but lent tasks in the last minute", |agent| {
        agent.report.owners_cpus_milli.filter(|_| agent.connected)
    }),
    ("agent_forecast_cpus", "Predicted peak of guaranteed tasks and system", |agent| {
        agent.forecast.map(|forecast| forecast.cpus_milli())
    }),
];

/// The latest measurements of a connected agent. Those of a disconnected one are outdated.
fn measured(agent: &Agent) -> Usage {
    if agent.connected { agent.usage() } else { Usage::default() }
}

fn agents(registry: &mut Registry, state: &State) {
    for (name, help, read) in AGENT_CPUS {
        let family = Family::<AgentLabel, FloatGauge>::default();
        for agent in state.agents.iter() {
            if let Some(milli) = read(agent) {
                family.get_or_create(&label(agent.id, agent)).set(milli as f64 / 1_000.0);
            }
        }
        registry.register(name, help, family);
    }
    let used_memory = Family::<AgentLabel, FloatGauge>::default();
    let reclaims = Family::<AgentLabel, Counter>::default();
    for agent in state.agents.iter() {
        let label = label(agent.id, agent);
        reclaims.get_or_create(&label).inc_by(agent.report.reclaims);
        if let Some(milli) = measured(agent).memory_milli_mib {
            used_memory.get_or_create(&label).set(milli as f64 / 1_000.0);
        }
    }
    registry.register("agent_used_memory_mib", "Memory used on the node", used_memory);
    registry.register("agent_reclaims", "Times lent resources were taken back", reclaims);
}

fn label(id: AgentId, agent: &Agent) -> AgentLabel {
    AgentLabel { agent: id.to_string(), hostname: agent.node.hostname.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_allocator_core::machine::{Machine, Settings};
    use headroom_allocator_service::{config::history::DEFAULT_BOUNDS, state::history::History};
    use headroom_test_support::{check_reference, table};
    use headroom_types::time::Time;

    #[test]
    fn the_reference_has_all_metrics() {
        let machine = Machine::new(Settings::default(), 1);
        let mut view = View::of(&machine, &History::new(DEFAULT_BOUNDS), Time::ZERO);
        // Their ratio is absent before any use.
        (view.state.ledger.held_cpus, view.state.ledger.used_cpus) = (1.0, 1.0);
        let mut snapshot = Snapshot::of(&view, true, jobs::Activity::default());
        snapshot.encode(&DriverMetrics::default(), true, 1).unwrap();
        snapshot.0.described.sort();
        let rows = snapshot.0.described.into_iter().map(|[name, kind, help]| {
            let suffix = if kind == "counter" { "_total" } else { "" };
            [format!("`headroom_{name}{suffix}`"), kind, help]
        });
        check_reference("metrics.md", &table(["metric", "type", "meaning"], rows));
    }
}
