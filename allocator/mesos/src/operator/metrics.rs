//! The metrics of Mesos that also exist in Headroom, by their names in Mesos.

use super::snapshot::{AgentView, FrameworkView, Snapshot};
use form_urlencoded::byte_serialize;
use headroom_proto::mesos::v1::TaskState;
use headroom_types::{kind::ResourceKind, resources::Amounts};
use std::collections::BTreeMap;

/// Metrics from outside of a snapshot.
pub(super) struct ProcessMetrics {
    /// Seconds since the start of the allocator.
    pub(super) uptime_s: f64,
    /// Subscribers to the event stream.
    pub(super) subscribers: usize,
}

/// Receives a metric by its name below `master/`.
type Set<'a> = dyn FnMut(&str, f64) + 'a;

/// All metrics with their values.
pub(super) fn metrics(
    snapshot: &Snapshot,
    process_metrics: &ProcessMetrics,
) -> BTreeMap<String, f64> {
    let mut all = BTreeMap::new();
    let mut set = |name: &str, value: f64| {
        all.insert(format!("master/{name}"), value);
    };
    set("elected", 1.0);
    set("uptime_secs", process_metrics.uptime_s);
    set("operator_event_stream_subscribers", process_metrics.subscribers as f64);
    set("outstanding_offers", snapshot.offers.len() as f64);
    standing(snapshot, &mut set);
    tasks(snapshot, &mut set);
    amounts(snapshot, &mut set);
    snapshot.counts.named().for_each(|(name, count)| set(name, count as f64));
    let seen = |framework: &&FrameworkView| !snapshot.hidden.contains(&framework.shown_id());
    snapshot.frameworks.iter().filter(seen).for_each(|framework| own(framework, &mut set));
    all
}

fn standing(snapshot: &Snapshot, set: &mut Set<'_>) {
    let count = |connected: bool| {
        let agents = snapshot.agents.iter().filter(|agent| agent.connected == connected).count();
        let frameworks = snapshot.frameworks.iter().filter(|one| one.connected == connected);
        (agents as f64, frameworks.count() as f64)
    };
    let active = snapshot.agents.iter().filter(|agent| agent.is_active()).count();
    set("slaves_active", active as f64);
    set("slaves_inactive", (snapshot.agents.len() - active) as f64);
    for (connected, standing, able) in
        [(true, "connected", "active"), (false, "disconnected", "inactive")]
    {
        let (agents, frameworks) = count(connected);
        set(&format!("slaves_{standing}"), agents);
        set(&format!("frameworks_{standing}"), frameworks);
        set(&format!("frameworks_{able}"), frameworks);
    }
}

fn tasks(snapshot: &Snapshot, set: &mut Set<'_>) {
    for (name, state) in [
        ("tasks_staging", TaskState::TaskStaging),
        ("tasks_starting", TaskState::TaskStarting),
        ("tasks_running", TaskState::TaskRunning),
        ("tasks_killing", TaskState::TaskKilling),
    ] {
        let tasks = snapshot.without_executors().filter(|task| task.wire_state() == state).count();
        set(name, tasks as f64);
    }
    set("tasks_unreachable", snapshot.unreachable().count() as f64);
}

fn amounts(snapshot: &Snapshot, set: &mut Set<'_>) {
    let sum = |of: &dyn Fn(&AgentView) -> Amounts| {
        let connected = snapshot.agents.iter().filter(|agent| agent.connected);
        connected.map(of).fold(Amounts::ZERO, Amounts::plus)
    };
    let promised = (sum(&|agent| agent.total.amounts), sum(&|agent| agent.held.amounts));
    let lent = (sum(&|agent| agent.lendable), sum(&|agent| agent.lent));
    for (suffix, (total, used)) in [("", promised), ("_revocable", lent)] {
        for ((name, total), used) in ResourceKind::NAMES.iter().zip(total.units()).zip(used.units())
        {
            set(&format!("{name}{suffix}_total"), total);
            set(&format!("{name}{suffix}_used"), used);
            let part = if total > 0.0 { used / total } else { 0.0 };
            set(&format!("{name}{suffix}_percent"), part);
        }
    }
}

/// Metrics of a single framework.
fn own(framework: &FrameworkView, set: &mut Set<'_>) {
    let name: String = byte_serialize(framework.info.name.as_bytes()).collect();
    let prefix = format!("frameworks/{}.{}", name.replace('+', "%20"), framework.shown_id());
    set(&format!("{prefix}/subscribed"), f64::from(u8::from(framework.connected)));
    for (name, count) in framework.offers.named() {
        set(&format!("{prefix}/offers/{name}"), count as f64);
    }
}
