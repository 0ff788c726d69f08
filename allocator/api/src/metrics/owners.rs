//! Metrics of the programs that others started on the nodes.

use super::registry::Registry;
use super::series::{Metric, counters, gauges};
use headroom_allocator_core::machine::State;
use headroom_allocator_service::convert::owners::owners_out;
use headroom_proto::v1::{DiskMetrics, Owner, OwnerKind, OwnerTimes};
use prometheus_client::encoding::EncodeLabelSet;

/// Maximum number of rows. Those of later nodes are left out.
pub(crate) const MAX_ROWS: usize = 10_000;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OwnerLabel {
    hostname: String,
    agent: String,
    owner: String,
    kind: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct DiskLabel {
    device: String,
    #[prometheus(flatten)]
    owner: OwnerLabel,
}

const USAGE: [Metric<Owner>; 2] = [
    ("owner_used_cpus", "CPUs used by a service that Headroom did not start", |it| it.usage?.cpus),
    ("owner_used_memory_mib", "Memory used by it", |it| it.usage?.memory_mib),
];

const TOTALS: [Metric<Owner>; 7] = [
    ("owner_wait_seconds", "Time that its threads waited for a CPU", |owner| {
        total(owner, |times| times.wait_s)
    }),
    ("owner_disk_wait_seconds", "Latency of its reads and synchronous writes", |owner| {
        total(owner, |times| times.disk_wait_s)
    }),
    ("owner_disk_waits", "Its reads and synchronous writes", |owner| {
        total(owner, |times| times.disk_requests)
    }),
    ("owner_fsync_seconds", "Time it spent in fsync", |it| total(it, |times| times.fsync_wait_s)),
    ("owner_fsyncs", "Its calls of fsync", |it| total(it, |times| times.fsyncs)),
    ("owner_refaults", "Evicted pages that it read again", |it| total(it, |times| times.refaults)),
    ("owner_network_bytes", "Bytes that it received and sent", |owner| {
        total(owner, |times| times.network_bytes)
    }),
];

const DISKS: [Metric<DiskMetrics>; 2] = [
    ("owner_disk_latency_seconds", "Its mean latency on a disk", |it| Some(it.latency_ms? / 1e3)),
    ("owner_disk_latency_p99_seconds", "The 99th percentile", |it| Some(it.latency_p99_ms? / 1e3)),
];

/// The row for small owners has no totals: which ones it covers changes.
fn total(owner: &Owner, read: fn(OwnerTimes) -> Option<f64>) -> Option<f64> {
    let times = [owner.beside_lent, owner.alone].into_iter().flatten();
    times.filter_map(read).reduce(|a, b| a + b).filter(|_| owner.kind() != OwnerKind::Rest)
}

pub(super) fn register(registry: &mut Registry, state: &State) {
    let rows = state.agents.iter().filter(|agent| agent.connected).flat_map(|agent| {
        let owners = owners_out(agent.report.owners.as_ref()).unwrap_or_default().owners;
        owners.into_iter().map(move |owner| {
            let is_rest = owner.kind() == OwnerKind::Rest;
            let label = OwnerLabel {
                hostname: agent.node.hostname.clone(),
                agent: agent.id.to_string(),
                owner: if is_rest { "others".to_owned() } else { owner.name.clone() },
                kind: owner.kind().word().to_owned(),
            };
            (label, owner)
        })
    });
    let rows: Vec<_> = rows.take(MAX_ROWS).collect();
    let disks = rows.iter().flat_map(|(label, owner)| {
        owner.io.iter().flat_map(|io| &io.disks).map(move |disk| {
            (DiskLabel { device: disk.device.clone(), owner: label.clone() }, disk.clone())
        })
    });
    gauges(registry, &USAGE, &rows, |a, b| a + b);
    counters(registry, &TOTALS, &rows);
    gauges(registry, &DISKS, &disks.take(MAX_ROWS).collect::<Vec<_>>(), f64::max);
}
