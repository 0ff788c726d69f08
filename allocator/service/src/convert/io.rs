//! Converts the disk, page cache and network metrics of tasks and owners. The core keeps them encoded.

use super::{MAX_NAME_BYTES, Wrong, at_most, measured, plain};
use headroom_allocator_core::{machine::State, tasks::Task};
use headroom_proto::v1;
use headroom_types::ids::TaskHandle;
use prost::Message as _;
use std::{collections::BTreeMap, sync::Arc};

/// Maximum number of disks of one task or owner.
const MAX_DISKS: usize = 8;

type EncodedIo = BTreeMap<TaskHandle, Vec<u8>>;

pub(super) fn check_io(field: &str, io: &v1::IoMetrics) -> Result<(), Wrong> {
    at_most(format_args!("{field}.disks"), io.disks.len(), MAX_DISKS)?;
    for disk in &io.disks {
        plain(format_args!("{field}.disks.device"), disk.device.clone(), MAX_NAME_BYTES)?;
    }
    let of_disk = |disk: &v1::DiskMetrics| {
        [disk.latency_ms, disk.latency_p99_ms, Some(disk.requests_per_s), Some(disk.bytes_per_s)]
    };
    let rates = [io.fsyncs_per_s, io.refaults_per_s, io.received_bytes_per_s, io.sent_bytes_per_s];
    let mut values = io.disks.iter().flat_map(of_disk).chain(rates).chain([io.fsync_ms]);
    values.try_for_each(|value| measured(field, value).map(drop))
}

pub(super) fn task_io_in(reports: &[v1::TaskReport]) -> Result<Option<Arc<EncodedIo>>, Wrong> {
    let mut encoded = BTreeMap::new();
    for report in reports {
        let Some(io) = &report.io else { continue };
        check_io("report.tasks.io", io)?;
        encoded.insert(TaskHandle::from_number(report.handle), io.encode_to_vec());
    }
    Ok((!encoded.is_empty()).then(|| Arc::new(encoded)))
}

/// The metrics of a running task in its agent's last report.
pub fn task_io_out(state: &State, task: &Task) -> Option<v1::IoMetrics> {
    let agent = state.agents.get(task.agent)?;
    let is_current = agent.connected && !task.state.is_terminal();
    let encoded = agent.report.task_io.as_ref().filter(|_| is_current)?.get(&task.handle)?;
    v1::IoMetrics::decode(&encoded[..]).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn impossible_metrics_are_refused() {
        let disk = v1::DiskMetrics { device: "vda".into(), ..Default::default() };
        let report = |disks| {
            let io = Some(v1::IoMetrics { disks, ..Default::default() });
            task_io_in(&[v1::TaskReport { io, ..Default::default() }, v1::TaskReport::default()])
        };
        assert_eq!(report(vec![disk.clone()]).expect("valid").map(|io| io.len()), Some(1));
        assert!(report(vec![disk.clone(); MAX_DISKS + 1]).is_err());
        assert!(report(vec![v1::DiskMetrics { device: "a\nb".into(), ..disk }]).is_err());
        assert!(report(vec![v1::DiskMetrics { latency_ms: Some(f64::NAN), ..disk }]).is_err());
        assert_eq!(task_io_in(&[v1::TaskReport::default()]), Ok(None));
    }
}
