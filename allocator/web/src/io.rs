//! Disk, page cache and network metrics of a task or owner, and the guard's limits.

use super::metric::Metric;
use headroom_proto::v1;
use serde::Serialize;

#[derive(Debug, Serialize)]
pub(super) struct Io {
    /// The slowest first.
    disks: Vec<Disk>,
    fsync_ms: Metric,
    refaults_per_s: Metric,
    received_bytes_per_s: Metric,
    sent_bytes_per_s: Metric,
}

#[derive(Debug, Serialize)]
struct Disk {
    device: String,
    latency_ms: Metric,
    latency_p99_ms: Metric,
    requests_per_s: f64,
    bytes_per_s: f64,
}

impl Io {
    pub(super) fn of(io: Option<v1::IoMetrics>) -> Self {
        let io = io.unwrap_or_default();
        let metric = |value| Metric::of(value, "none, or not measured");
        let disk = |disk: v1::DiskMetrics| Disk {
            device: disk.device,
            latency_ms: metric(disk.latency_ms),
            latency_p99_ms: metric(disk.latency_p99_ms),
            requests_per_s: disk.requests_per_s,
            bytes_per_s: disk.bytes_per_s,
        };
        Self {
            disks: io.disks.into_iter().map(disk).collect(),
            fsync_ms: metric(io.fsync_ms),
            refaults_per_s: metric(io.refaults_per_s),
            received_bytes_per_s: metric(io.received_bytes_per_s),
            sent_bytes_per_s: metric(io.sent_bytes_per_s),
        }
    }
}

#[derive(Debug, Serialize)]
pub(super) struct Guard {
    protection: String,
    limits: Vec<Limit>,
    /// The resource, the owner, and how often a limit began.
    counts: Vec<(&'static str, String, u64)>,
}

#[derive(Debug, Serialize)]
pub(super) struct Limit {
    resource: &'static str,
    device: String,
    owner: String,
    age_ms: u64,
    bytes_per_s: Option<f64>,
    iops: Option<f64>,
    cpus: Option<f64>,
    memory_mib: Option<f64>,
    frozen_share: Option<f64>,
}

impl Limit {
    pub(super) fn of(limit: v1::GuardLimit) -> Self {
        Self {
            resource: limit.resource().word(),
            device: limit.device,
            owner: limit.owner,
            age_ms: limit.age_ms,
            bytes_per_s: limit.bytes_per_s,
            iops: limit.iops,
            cpus: limit.cpus,
            memory_mib: limit.memory_mib,
            frozen_share: limit.frozen_share,
        }
    }
}

impl Guard {
    pub(super) fn of(guard: v1::Guard) -> Self {
        let count = |it: v1::GuardCount| (it.resource().word(), it.owner, it.count);
        Self {
            protection: guard.protection,
            limits: guard.limits.into_iter().map(Limit::of).collect(),
            counts: guard.counts.into_iter().map(count).collect(),
        }
    }
}
