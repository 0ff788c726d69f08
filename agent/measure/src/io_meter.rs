//! Turns the cumulative disk, page cache and network counters of a task or owner into metrics.

use crate::probe::{AccountId, DeviceIo, IoKind, IoProbe, Probe};
use headroom_proto::v1 as wire;
use headroom_types::time::Time;

/// Maximum number of disks in a report.
const MAX_DISKS: usize = 8;

/// Cumulative counters. `None`: not measured.
#[derive(Clone, Debug, Default)]
pub struct IoSample {
    pub at: Time,
    pub devices: Option<Vec<DeviceIo>>,
    /// Whether the node times fsync calls.
    pub has_fsync: bool,
    /// The count, and when it was read: that is expensive, and not done for each sample.
    pub refaults: Option<(u64, Time)>,
    /// Bytes received and sent.
    pub network_bytes: Option<(u64, u64)>,
}

impl IoSample {
    /// What the kernel programs have counted for an account.
    #[must_use]
    pub fn read(at: Time, probe: &Probe, account: Option<AccountId>) -> Self {
        Self {
            at,
            devices: probe.io().zip(account).map(|(io, account)| io.account(account).collect()),
            has_fsync: probe.io().is_some_and(IoProbe::has_fsync),
            ..Self::default()
        }
    }
}

/// The last sample and the metrics up to it.
#[derive(Debug, Default)]
pub struct IoMeter {
    before: Option<IoSample>,
    metrics: wire::IoMetrics,
}

impl IoMeter {
    /// The metrics between the last two samples. `None`: nothing happened, or nothing is measured.
    #[must_use]
    pub fn metrics(&self) -> Option<wire::IoMetrics> {
        (self.metrics != wire::IoMetrics::default()).then(|| self.metrics.clone())
    }

    /// Updates the metrics. Returns what was added since the last sample, without CPU times.
    pub fn measure(&mut self, sample: IoSample) -> wire::OwnerTimes {
        let before = self.before.take().filter(|before| before.at < sample.at);
        let added = before.map(|before| self.compare(&before, &sample));
        self.before = Some(sample);
        added.unwrap_or_default()
    }

    fn compare(&mut self, before: &IoSample, after: &IoSample) -> wire::OwnerTimes {
        let seconds = after.at.since(before.at).as_secs_f64();
        let devices = before.devices.as_deref().zip(after.devices.as_deref());
        let devices = devices.map(|(before, after)| added(before, after));
        let disk = devices.as_deref().map(|devices| waits(devices, IoKind::Disk));
        let fsync = devices.as_deref().map(|devices| waits(devices, IoKind::Fsync));
        let fsync = fsync.filter(|_| after.has_fsync);
        let network = before.network_bytes.zip(after.network_bytes).map(|(before, after)| {
            (after.0.saturating_sub(before.0) as f64, after.1.saturating_sub(before.1) as f64)
        });
        let refaults = before.refaults.zip(after.refaults).map(|(before, after)| {
            (after.0.saturating_sub(before.0) as f64, after.1.since(before.1).as_secs_f64())
        });
        self.metrics = wire::IoMetrics {
            disks: disks(devices.as_deref().unwrap_or_default(), seconds),
            fsync_ms: fsync.and_then(|(calls, wait_s)| ratio(wait_s * 1e3, calls)),
            fsyncs_per_s: fsync.and_then(|(calls, _)| ratio(calls, seconds)),
            refaults_per_s: match refaults {
                Some((_, 0.0)) => self.metrics.refaults_per_s,
                _ => refaults.and_then(|(pages, seconds)| ratio(pages, seconds)),
            },
            received_bytes_per_s: network.and_then(|(received, _)| ratio(received, seconds)),
            sent_bytes_per_s: network.and_then(|(_, sent)| ratio(sent, seconds)),
        };
        wire::OwnerTimes {
            disk_requests: disk.map(|(requests, _)| requests),
            disk_wait_s: disk.map(|(_, wait_s)| wait_s),
            fsyncs: fsync.map(|(calls, _)| calls),
            fsync_wait_s: fsync.map(|(_, wait_s)| wait_s),
            refaults: refaults.map(|(pages, _)| pages),
            network_bytes: network.map(|(received, sent)| received + sent),
            ..wire::OwnerTimes::default()
        }
    }
}

/// `None`: there were no events.
fn ratio(amount: f64, per: f64) -> Option<f64> {
    (amount > 0.0 && per > 0.0).then(|| amount / per)
}

fn added(before: &[DeviceIo], after: &[DeviceIo]) -> Vec<DeviceIo> {
    let since = |now: &DeviceIo| {
        let old = before.iter().find(|old| (old.kind, old.device) == (now.kind, now.device));
        old.map_or(*now, |old| now.since(old))
    };
    after.iter().map(since).collect()
}

/// The number of waits of a kind, and their seconds.
fn waits(devices: &[DeviceIo], kind: IoKind) -> (f64, f64) {
    devices.iter().filter(|io| io.kind == kind).fold((0.0, 0.0), |(count, seconds), io| {
        (count + io.waits as f64, seconds + io.wait_ns as f64 / 1e9)
    })
}

fn disks(devices: &[DeviceIo], seconds: f64) -> Vec<wire::DiskMetrics> {
    let used = devices.iter().filter(|io| io.kind == IoKind::Disk && (io.reads | io.writes) != 0);
    let metrics = |io: &DeviceIo| wire::DiskMetrics {
        device: io.device.name(),
        latency_ms: ratio(io.wait_ns as f64 / 1e6, io.waits as f64),
        latency_p99_ms: io.quantile_ns(0.99).map(|ns| ns as f64 / 1e6),
        requests_per_s: (io.reads as f64 + io.writes as f64) / seconds,
        bytes_per_s: (io.read_bytes as f64 + io.write_bytes as f64) / seconds,
    };
    slowest_first(used.map(metrics).collect())
}

fn slowest_first(mut disks: Vec<wire::DiskMetrics>) -> Vec<wire::DiskMetrics> {
    disks.sort_by(|a, b| b.latency_ms.unwrap_or(0.0).total_cmp(&a.latency_ms.unwrap_or(0.0)));
    disks.truncate(MAX_DISKS);
    disks
}

fn plus(a: Option<f64>, b: Option<f64>) -> Option<f64> {
    a.into_iter().chain(b).reduce(|a, b| a + b)
}

fn higher(a: Option<f64>, b: Option<f64>) -> Option<f64> {
    a.into_iter().chain(b).reduce(f64::max)
}

/// The sum of two periods, or of two owners.
#[must_use]
pub fn add_times(a: wire::OwnerTimes, b: wire::OwnerTimes) -> wire::OwnerTimes {
    wire::OwnerTimes {
        cpu_s: a.cpu_s + b.cpu_s,
        wait_s: plus(a.wait_s, b.wait_s),
        disk_wait_s: plus(a.disk_wait_s, b.disk_wait_s),
        disk_requests: plus(a.disk_requests, b.disk_requests),
        fsync_wait_s: plus(a.fsync_wait_s, b.fsync_wait_s),
        fsyncs: plus(a.fsyncs, b.fsyncs),
        refaults: plus(a.refaults, b.refaults),
        network_bytes: plus(a.network_bytes, b.network_bytes),
    }
}

/// The metrics of two owners together: the sum of their rates, and the higher latencies.
#[must_use]
pub fn add_metrics(mut a: wire::IoMetrics, b: wire::IoMetrics) -> wire::IoMetrics {
    for disk in b.disks {
        match a.disks.iter_mut().find(|known| known.device == disk.device) {
            Some(sum) => {
                sum.latency_ms = higher(sum.latency_ms, disk.latency_ms);
                sum.latency_p99_ms = higher(sum.latency_p99_ms, disk.latency_p99_ms);
                sum.requests_per_s += disk.requests_per_s;
                sum.bytes_per_s += disk.bytes_per_s;
            }
            None => a.disks.push(disk),
        }
    }
    wire::IoMetrics {
        disks: slowest_first(a.disks),
        fsync_ms: higher(a.fsync_ms, b.fsync_ms),
        fsyncs_per_s: plus(a.fsyncs_per_s, b.fsyncs_per_s),
        refaults_per_s: plus(a.refaults_per_s, b.refaults_per_s),
        received_bytes_per_s: plus(a.received_bytes_per_s, b.received_bytes_per_s),
        sent_bytes_per_s: plus(a.sent_bytes_per_s, b.sent_bytes_per_s),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::probe::Device;

    fn sample(at_s: u64, waits: u64, refaults: (u64, u64)) -> IoSample {
        let io = |kind, minor, latency_ns: u64| {
            let mut io = DeviceIo::zero(kind, Device { major: 4_000, minor });
            (io.reads, io.waits, io.wait_ns) = (waits, waits, waits * latency_ns);
            io
        };
        let disks = [io(IoKind::Disk, 0, 1_000_000), io(IoKind::Disk, 1, 4_000_000)];
        IoSample {
            at: Time::from_millis(at_s * 1_000),
            devices: Some([&disks[..], &[io(IoKind::Fsync, 0, 8_000_000)]].concat()),
            has_fsync: true,
            refaults: Some((refaults.0, Time::from_millis(refaults.1 * 1_000))),
            network_bytes: None,
        }
    }

    #[test]
    fn metrics_cover_the_time_between_two_samples() {
        let mut meter = IoMeter::default();
        meter.measure(sample(10, 100, (0, 0)));
        assert_eq!(meter.metrics(), None);
        let added = meter.measure(sample(15, 350, (300, 15)));
        assert_eq!((added.disk_requests, added.disk_wait_s), (Some(500.0), Some(1.25)));
        assert_eq!(added.network_bytes, None, "not measured is not zero");
        let io = meter.metrics().expect("there was I/O");
        let disks: Vec<_> = io.disks.iter().map(|disk| (&*disk.device, disk.latency_ms)).collect();
        assert_eq!(disks, [("4000:1", Some(4.0)), ("4000:0", Some(1.0))]);
        assert_eq!((io.fsync_ms, io.fsyncs_per_s), (Some(8.0), Some(50.0)));
        assert_eq!(io.refaults_per_s, Some(20.0), "over the time between two reads");

        let added = meter.measure(sample(20, 350, (300, 15)));
        assert_eq!(added.fsyncs, Some(0.0));
        let kept = wire::IoMetrics { refaults_per_s: Some(20.0), ..wire::IoMetrics::default() };
        assert_eq!(meter.metrics(), Some(kept));
        meter.measure(sample(25, 350, (300, 25)));
        assert_eq!(meter.metrics(), None);
    }
}
