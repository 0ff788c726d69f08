//! `/metrics/snapshot`: the agent's metrics in one flat JSON object. They have Mesos' names where
//! Mesos has the same metric.

use super::{
    resources::{scalars, sum},
    response::{Jsonp, unready},
    sources::Sources,
};
use crate::{link::registration::Registration, tasks::View};
use axum::{Router, extract::State, response::Response, routing::any};
use headroom_agent_cgroups::Class;
use headroom_proto::v1 as wire;
use headroom_server::clock::since_1970;
use nix::sys::sysinfo::sysinfo;
use std::collections::BTreeMap;

pub(super) fn router(sources: Sources) -> Router {
    Router::new().route("/metrics/snapshot", any(snapshot)).with_state(sources)
}

async fn snapshot(State(sources): State<Sources>, jsonp: Jsonp) -> Response {
    let Some(view) = sources.view().await else { return unready() };
    let mut metrics = Metrics::new();
    let about = &sources.about;
    metrics.insert("slave/uptime_secs".into(), since_1970().as_secs_f64() - about.start_time);
    let is_registered = *sources.registration.borrow() == Registration::Registered;
    metrics.insert("slave/registered".into(), f64::from(u8::from(is_registered)));
    held(&mut metrics, &about.hello.total.clone().unwrap_or_default(), &view);
    tasks(&mut metrics, &view);
    node(&mut metrics);
    let report = sources.report.borrow().clone();
    if let Some(node) = report.and_then(|report| report.node) {
        measured(&mut metrics, &node);
    }
    jsonp.json(&metrics)
}

type Metrics = BTreeMap<String, f64>;

/// Total and allocated resources, separately for guaranteed and revocable ones.
fn held(metrics: &mut Metrics, total: &wire::Resources, view: &View) {
    for (class, kind) in [(Class::Guaranteed, ""), (Class::Revocable, "_revocable")] {
        let own = view.tasks.iter().filter(|task| task.class == class);
        let used = sum(own.map(|task| &task.resources));
        for ((name, all), (_, used)) in scalars(total).zip(scalars(&used)) {
            let name = format!("slave/{name}{kind}");
            if class == Class::Guaranteed {
                let share = if all > 0.0 { used / all } else { 0.0 };
                metrics.insert(format!("{name}_total"), all);
                metrics.insert(format!("{name}_percent"), share);
            }
            metrics.insert(format!("{name}_used"), used);
        }
    }
}

fn tasks(metrics: &mut Metrics, view: &View) {
    use headroom_types::task_status::TaskState::{
        Failed, Finished, Killed, Killing, Lost, Running, Staging,
    };
    for (state, name) in [(Staging, "staging"), (Running, "running"), (Killing, "killing")] {
        let tasks = view.tasks.iter().filter(|task| !task.is_executor);
        let count = tasks.filter(|task| task.state == state).count();
        metrics.insert(format!("slave/tasks_{name}"), count as f64);
    }
    for (state, name) in
        [(Finished, "finished"), (Failed, "failed"), (Killed, "killed"), (Lost, "lost")]
    {
        let count = view.ends.get(&state).copied().unwrap_or(0);
        metrics.insert(format!("slave/tasks_{name}"), count as f64);
    }
    let mut frameworks: Vec<_> = view.tasks.iter().map(|task| &task.framework).collect();
    frameworks.sort_unstable();
    frameworks.dedup();
    metrics.insert("slave/frameworks_active".into(), frameworks.len() as f64);
}

fn node(metrics: &mut Metrics) {
    metrics.insert("system/cpus_total".into(), crate::node::cpus());
    let Ok(info) = sysinfo() else { return };
    metrics.insert("system/mem_total_bytes".into(), info.ram_total() as f64);
    metrics.insert("system/mem_free_bytes".into(), info.ram_unused() as f64);
    let (one, five, fifteen) = info.load_average();
    for (name, load) in [("1min", one), ("5min", five), ("15min", fifteen)] {
        metrics.insert(format!("system/load_{name}"), load);
    }
}

/// Metrics that Mesos does not have: measurements of the node.
fn measured(metrics: &mut Metrics, node: &wire::NodeReport) {
    let mut add = |name: &str, value: Option<f64>| {
        if let Some(value) = value {
            metrics.insert(format!("headroom/{name}"), value);
        }
    };
    let usage = node.usage.unwrap_or_default();
    add("node_cpus_used", usage.cpus);
    add("node_memory_mib_used", usage.memory_mib);
    add("lending", Some(f64::from(u8::from(node.lending))));
    add("reclaims", Some(node.reclaims as f64));
}
