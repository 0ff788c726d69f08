//! Feeds the [`Timeline`] of each task of a job, and hands them to the task manager for the tasks' exits.

use super::{Meter, Workload, metered::TaskMeter, now};
use headroom_agent_cgroups::{Class, Controller, FreezeReason, take_frozen_times};
use headroom_agent_core::{
    timeline::{Counters, Restraints, Timeline},
    usage::Sample,
};
use headroom_agent_measure::files::FileSample;
use headroom_linux::memory::page_bytes;
use headroom_types::time::Time;
use std::time::Duration;

/// Those of the tasks that a step has seen running, by handle.
pub type Timelines = Vec<(u64, Timeline)>;

/// `blocked_ns`: by the kernel program.
pub(super) fn counters(
    task: &TaskMeter,
    sample: &Sample,
    files: &FileSample,
    blocked_ns: Option<u64>,
) -> Counters {
    // On cgroup v1, the kernel's threads submit a task's writeback and its throttled requests in no task's name.
    let has_all_bytes =
        task.cgroup.as_ref().and_then(|it| it.dir(Controller::Io)).is_some_and(|dir| dir.v2);
    Counters {
        cpu_ns: sample.cpu_ns,
        cpu_wait_ns: sample.wait_ns,
        disk_wait_ns: blocked_ns.or_else(|| task.cgroup.as_ref()?.disk_wait_ns().ok()),
        throttled_ns: sample.throttled_ns,
        read_bytes: if has_all_bytes { sample.read_bytes } else { None },
        write_bytes: if has_all_bytes { sample.write_bytes } else { None },
        refault_bytes: files.refaults.map(|pages| pages.saturating_mul(page_bytes())),
    }
}

impl TaskMeter {
    fn first_timeline(&self, age: Duration) -> Timeline {
        if age.is_zero() {
            return Timeline::new(self.counters_at_start);
        }
        // The kernel program counts only from now on.
        let Some(cgroup) = self.cgroup.as_ref().filter(|_| self.sched.is_some()) else {
            return Timeline::adopted(
                age,
                Counters { cpu_wait_ns: None, disk_wait_ns: None, ..self.counters },
            );
        };
        let totals = Counters {
            cpu_wait_ns: cgroup.cpu_wait_ns().ok(),
            disk_wait_ns: cgroup.disk_wait_ns().ok(),
            ..self.counters
        };
        Timeline::adopted(age, totals)
    }
}

impl Meter {
    /// A task has executed its program.
    pub(super) fn note_start(&mut self, handle: u64) {
        if let Some((_, started)) = self.new.iter_mut().find(|(task, _)| task.handle == handle) {
            *started = Some(now());
        } else if let Some(task) = self
            .meters
            .iter_mut()
            .find(|task| task.handle == handle && task.counted_until.is_none())
        {
            task.counted_until = Some(now());
            task.counters_at_start = task.counters;
        }
    }

    pub(super) fn step_timelines(&mut self, now: Time) {
        let frozen_times = take_frozen_times();
        let of_all_lent = self.observation.take_frozen_time(now);
        let has_disk_limit = self.guard.limits_disks();
        let mut timelines = Vec::new();
        let of_jobs = self
            .meters
            .iter_mut()
            .zip(&self.files)
            .filter(|(task, _)| task.workload == Workload::JobTask);
        for (task, files) in of_jobs {
            let Some(since) = task.counted_until else { continue };
            let is_lent = task.class == Class::Revocable;
            let frozen_for = |reason| {
                let name = task.cgroup.as_ref().map(|it| it.name());
                let found =
                    frozen_times.iter().find(|(key, _)| Some(&*key.0) == name && key.1 == reason);
                found.map_or(Duration::ZERO, |(_, time)| *time)
            };
            let frozen_by_guard = frozen_for(FreezeReason::DiskGuard);
            let of_class = if is_lent { of_all_lent } else { Duration::ZERO };
            let restraints = Restraints {
                frozen: frozen_by_guard + frozen_for(FreezeReason::Checkpoint) + of_class,
                frozen_by_guard,
                has_disk_limit: is_lent && has_disk_limit,
            };
            let mut timeline = task.timeline.unwrap_or_else(|| task.first_timeline(task.earlier));
            timeline.step(now.since(since), task.counters, restraints);
            let files = files.sample();
            if let Some((needed_bytes, cache_bytes)) =
                files.needed_with_swap_bytes().zip(files.cache_bytes)
            {
                timeline.note_memory(needed_bytes, cache_bytes);
            }
            task.counted_until = Some(now);
            task.timeline = Some(timeline);
            timelines.push((task.handle, timeline));
        }
        self.outputs.timelines.send_replace(timelines);
    }
}
