//! Disk, page cache and network metrics of tasks. A series for each task would be unbounded, so there is one
//! for the guaranteed and one for the lent tasks of each node.

use super::registry::Registry;
use super::series::{Metric, gauges};
use headroom_allocator_core::machine::State;
use headroom_allocator_service::convert::io::task_io_out;
use headroom_proto::v1::{DiskMetrics, IoMetrics};
use prometheus_client::encoding::EncodeLabelSet;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ClassLabel {
    hostname: String,
    agent: String,
    class: &'static str,
}

const LATENCIES: [Metric<IoMetrics>; 2] = [
    ("tasks_disk_latency_seconds", "Highest mean block latency of a node's tasks", |io| {
        Some(io.disks.first()?.latency_ms? / 1e3)
    }),
    ("tasks_fsync_latency_seconds", "Highest mean fsync time of a node's tasks", |io| {
        Some(io.fsync_ms? / 1e3)
    }),
];

const RATES: [Metric<IoMetrics>; 5] = [
    ("tasks_disk_bytes_per_second", "Block I/O of a node's tasks", |io| {
        of_disks(io, |disk| disk.bytes_per_s)
    }),
    ("tasks_disk_requests_per_second", "Block requests of a node's tasks", |io| {
        of_disks(io, |disk| disk.requests_per_s)
    }),
    ("tasks_refaults_per_second", "Evicted pages that they read again", |io| io.refaults_per_s),
    ("tasks_received_bytes_per_second", "Network bytes they receive", |io| io.received_bytes_per_s),
    ("tasks_sent_bytes_per_second", "Network bytes they send", |io| io.sent_bytes_per_s),
];

fn of_disks(io: &IoMetrics, read: fn(&DiskMetrics) -> f64) -> Option<f64> {
    io.disks.iter().map(read).reduce(|a, b| a + b)
}

pub(super) fn register(registry: &mut Registry, state: &State) {
    let mut rows = Vec::new();
    for agent in state.agents.iter() {
        let handles = agent.report.task_io.iter().flat_map(|io| io.keys());
        let tasks = handles.filter_map(|handle| state.tasks.by_handle.get(handle));
        for task in tasks.filter(|task| task.agent == agent.id) {
            let Some(io) = task_io_out(state, task) else { continue };
            let class = if task.revocable { "lent" } else { "guaranteed" };
            let (hostname, agent) = (agent.node.hostname.clone(), agent.id.to_string());
            rows.push((ClassLabel { hostname, agent, class }, io));
        }
    }
    gauges(registry, &LATENCIES, &rows, f64::max);
    gauges(registry, &RATES, &rows, |a, b| a + b);
}
