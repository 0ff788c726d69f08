//! Disk, page cache and network metrics of a task or owner, for `--json` and for tables.

use headroom_proto::v1::{DiskMetrics, IoMetrics};
use headroom_types::resources::MIB;
use serde::Serialize;

use crate::amount;

/// The headings of [`IoRecord::cells`].
pub(crate) const HEADINGS: [&str; 5] = ["DISK ms", "FSYNC ms", "DISK/s", "REFAULT/s", "NET/s"];

/// Averages over up to five steps. Null: there were no events, or they are not measured.
#[derive(Debug, Default, Serialize)]
pub(crate) struct IoRecord {
    /// The slowest first.
    disks: Vec<DiskRecord>,
    fsync_ms: Option<f64>,
    fsyncs_per_s: Option<f64>,
    refaults_per_s: Option<f64>,
    received_bytes_per_s: Option<f64>,
    sent_bytes_per_s: Option<f64>,
}

#[derive(Debug, Serialize)]
struct DiskRecord {
    device: String,
    /// Of reads and synchronous writes.
    latency_ms: Option<f64>,
    latency_p99_ms: Option<f64>,
    requests_per_s: f64,
    bytes_per_s: f64,
}

impl IoRecord {
    pub(crate) fn of(io: Option<&IoMetrics>) -> Self {
        let disk = |disk: &DiskMetrics| DiskRecord {
            device: disk.device.clone(),
            latency_ms: disk.latency_ms,
            latency_p99_ms: disk.latency_p99_ms,
            requests_per_s: disk.requests_per_s,
            bytes_per_s: disk.bytes_per_s,
        };
        io.map_or_else(Self::default, |io| Self {
            disks: io.disks.iter().map(disk).collect(),
            fsync_ms: io.fsync_ms,
            fsyncs_per_s: io.fsyncs_per_s,
            refaults_per_s: io.refaults_per_s,
            received_bytes_per_s: io.received_bytes_per_s,
            sent_bytes_per_s: io.sent_bytes_per_s,
        })
    }

    /// Read and written, on all disks.
    pub(crate) fn disk_bytes_per_s(&self) -> Option<f64> {
        self.disks.iter().map(|disk| disk.bytes_per_s).reduce(|a, b| a + b)
    }

    /// Received and sent.
    pub(crate) fn network_bytes_per_s(&self) -> Option<f64> {
        self.received_bytes_per_s.into_iter().chain(self.sent_bytes_per_s).reduce(|a, b| a + b)
    }

    /// The cells under [`HEADINGS`]. The latency is that of the slowest disk.
    pub(crate) fn cells(&self) -> [Option<String>; HEADINGS.len()] {
        [
            self.disks.first().and_then(|disk| disk.latency_ms).map(amount::millis),
            self.fsync_ms.map(amount::millis),
            self.disk_bytes_per_s().map(bytes),
            self.refaults_per_s.map(|pages| format!("{:.0}", pages.ceil())),
            self.network_bytes_per_s().map(bytes),
        ]
    }
}

/// Formats bytes as `ls -h` does.
pub(crate) fn bytes(bytes: f64) -> String {
    if bytes < 1024.0 { format!("{bytes:.0}B") } else { amount::memory_short(bytes / MIB) }
}

/// The cells of all rows of a table. A column in which no row has a value stays empty, so it is left out.
pub(crate) fn table_cells<'a>(
    records: impl Iterator<Item = &'a IoRecord>,
) -> Vec<[String; HEADINGS.len()]> {
    let rows: Vec<_> = records.map(IoRecord::cells).collect();
    let missing: [&str; HEADINGS.len()] =
        std::array::from_fn(|at| if rows.iter().any(|row| row[at].is_some()) { "-" } else { "" });
    let filled = |mut row: [Option<String>; HEADINGS.len()]| {
        std::array::from_fn(|at| row[at].take().unwrap_or_else(|| missing[at].to_owned()))
    };
    rows.into_iter().map(filled).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_without_values_stay_empty() {
        let disk = |latency_ms| DiskMetrics {
            latency_ms: Some(latency_ms),
            bytes_per_s: 3.0 * MIB,
            ..Default::default()
        };
        let disks = vec![disk(12.4), disk(0.1)];
        let io = IoMetrics { disks, sent_bytes_per_s: Some(80.0), ..Default::default() };
        let cells = table_cells([IoRecord::of(Some(&io)), IoRecord::of(None)].iter());
        assert_eq!(cells, [["12", "", "6M", "", "80B"], ["-", "", "-", "", "-"]]);
    }
}
