//! Measures what each process uses of the GPUs. No cgroup does.

use super::{Health, MIB, list};
use crate::tasks::Message;
use headroom_types::report::GpuUsage;
use nvml_wrapper::{Device, Nvml, enums::device::UsedGpuMemory};
use std::{collections::BTreeMap, time::Duration};
use tokio::{sync::mpsc, time::sleep};

/// Time between two measurements.
const INTERVAL: Duration = Duration::from_secs(1);

/// The same while nobody uses them. The first look at an idle GPU can take a second.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

/// By process id.
pub type UsageByProcess = BTreeMap<i32, GpuUsage>;

/// Tells the task manager what all processes use, until that ends. It needs its own thread: a
/// driver in trouble answers late, or never.
pub async fn watch(tasks: mpsc::WeakSender<Message>, mut health: Health) {
    // The time of the last samples, by GPU.
    let mut last = BTreeMap::new();
    let mut interval = INTERVAL;
    loop {
        sleep(interval).await;
        let Some(tasks) = tasks.upgrade() else { return };
        // Closed after each look: nobody can reset a GPU that somebody has open.
        let Ok(nvml) = Nvml::init() else {
            health.observe(&[]);
            continue;
        };
        health.observe(&list(&nvml).unwrap_or_default());
        let used = usage(&nvml, &mut last);
        interval = if used.is_empty() { IDLE_INTERVAL } else { INTERVAL };
        // If there is no room, the next measurement comes soon.
        let _ = tasks.try_send(Message::GpuUsage(used));
    }
}

fn usage(nvml: &Nvml, last: &mut BTreeMap<u32, u64>) -> UsageByProcess {
    let mut used = UsageByProcess::new();
    for index in 0..nvml.device_count().unwrap_or_default() {
        let Ok(device) = nvml.device_by_index(index) else { continue };
        for process in device.running_compute_processes().unwrap_or_default() {
            if let UsedGpuMemory::Used(bytes) = process.used_gpu_memory {
                let memory_mib = u32::try_from(bytes / MIB).unwrap_or(u32::MAX);
                *used.entry(process.pid.cast_signed()).or_default() +=
                    GpuUsage { busy_milli: 0, memory_mib };
            }
        }
        for (pid, busy_milli) in busy_milli(&device, last.entry(index).or_default()) {
            *used.entry(pid).or_default() += GpuUsage { busy_milli, memory_mib: 0 };
        }
    }
    used
}

/// How busy each process has kept a GPU since the last measurement, on average. Some GPUs do not say.
fn busy_milli(device: &Device<'_>, last: &mut u64) -> impl Iterator<Item = (i32, u32)> {
    let samples = device.process_utilization_stats(*last).unwrap_or_default();
    *last = samples.iter().map(|sample| sample.timestamp).max().unwrap_or(*last);
    let mut sums = BTreeMap::<i32, (u32, u32)>::new();
    for sample in samples {
        let (percent, count) = sums.entry(sample.pid.cast_signed()).or_default();
        *percent += sample.sm_util.min(100);
        *count += 1;
    }
    sums.into_iter().map(|(pid, (percent, count))| (pid, percent * 10 / count))
}
