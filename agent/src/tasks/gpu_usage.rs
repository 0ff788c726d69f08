//! Reports what tasks use of the GPUs, and ends those that use more memory of a shared one than
//! their part.

use super::TaskManager;
use crate::{
    meter,
    tasks::gpus::{GpuRequest, UsageByProcess},
};
use headroom_agent_core::{status_update::Kill, task::Task, tasks::Input};
use headroom_agent_runtime::containerizer::Container;
use headroom_types::{report::GpuUsage, task_status::Reason};

impl TaskManager {
    pub(super) fn observe_gpus(&mut self, used: &UsageByProcess) {
        let (mut usage, mut kills) = (Vec::new(), Vec::new());
        for task in self.tasks.iter().filter(|task| !task.has_ended()) {
            let Some(container) = self.containers.get(&task.handle()) else { continue };
            if container.spec().gpus.is_empty() {
                continue;
            }
            let used = gpu_usage(container, used);
            usage.push((task.handle(), used));
            kills.extend(self.kill_over_limit(task, container, used.memory_mib.into()));
        }
        kills.into_iter().for_each(|kill| self.apply(kill));
        if !usage.is_empty() {
            // If there is no room, the next measurement comes soon.
            let _ = self.outputs.meter.try_send(meter::Message::Gpus(usage));
        }
    }

    fn kill_over_limit(&self, task: &Task, container: &Container, used_mib: u64) -> Option<Input> {
        let request = GpuRequest::of(task.order.amounts.gpus(), task.order.shared_gpu);
        let limit_mib = self.gpus.memory_limit_mib(&container.spec().gpus, request)?;
        if used_mib <= limit_mib || task.kill.is_some() {
            return None;
        }
        let why = format!("it used {used_mib} MiB of GPU memory, and its part is {limit_mib} MiB");
        let kill = Kill { grace_ms: Some(0), ..Kill::new(Reason::MemoryLimit, &why) };
        Some(Input::Kill(task.handle(), kill))
    }
}

/// Adds up what all processes of the container use.
fn gpu_usage(container: &Container, used: &UsageByProcess) -> GpuUsage {
    let processes = container.cgroup().and_then(|cgroup| cgroup.procs().ok());
    let mut sum = GpuUsage::default();
    for usage in processes.iter().flatten().filter_map(|process| used.get(process)) {
        sum += *usage;
    }
    sum
}
