//! One step: samples every task, computes rates, updates the node's forecast and produces a report.

use super::{
    Meter, Workload, now, report,
    scheduler::{self, SCHED_EXT},
    time_use,
};
use crate::config::Switch;
use headroom_agent_core::usage::{Rates, Sample, milli_mib, rates};
use headroom_agent_measure::{
    files::{Cadence, FileSample, NodeSample},
    probe::WaitHistogram,
};
use headroom_agent_runtime::containers::free_for_launch;
use headroom_linux::clock::ticks_per_second;
use headroom_proto::v1 as wire;
use headroom_types::{report::Usage, resources::MIB, time::Time};

/// Expensive files are read every 5 steps.
const EXPENSIVE_FILES_PERIOD: u64 = 5;

impl Meter {
    pub(super) fn step(&mut self) {
        self.add_new();
        self.is_below_floor = self.floors.is_any_undercut();
        self.is_ruled_by_others = scheduler::rules_all_tasks(SCHED_EXT.as_ref());
        self.probe.set_lending(self.has_lent_tasks());
        let cadence = if self.step_number.is_multiple_of(EXPENSIVE_FILES_PERIOD) {
            Cadence::All
        } else {
            Cadence::Fast
        };
        self.sampler.sample(&mut self.reader, &mut self.files, cadence);
        let now = now();
        self.probe.set_saving(self.meters.iter().any(|task| task.is_saving_lent_work(now)));
        let mut tasks: Vec<_> =
            (0..self.meters.len()).map(|at| self.step_task(at, now, cadence)).collect();
        self.step_timelines(now);
        self.weigh_latecomers();
        let node = self.step_node(now, cadence, &tasks);
        for ((report, _), task) in tasks.iter_mut().zip(&self.meters) {
            report.forecast = Some(headroom_server::wire::usage_out(self.forecast.of_task(task)));
            report.totals = task.timeline.map(|it| headroom_server::wire::totals_out(&it.totals()));
        }
        self.step_number += 1;
        let known =
            tasks.into_iter().zip(&self.meters).filter(|(_, task)| !task.workload.is_helper());
        let report = wire::Report {
            sequence: self.step_number,
            tasks: known.map(|((task, _), _)| task).collect(),
            node: Some(node),
        };
        self.outputs.reports.send_replace(Some(report));
    }

    fn step_task(&mut self, at: usize, now: Time, cadence: Cadence) -> (wire::TaskReport, Usage) {
        let task = &mut self.meters[at];
        let sched = task.sched.as_ref().and_then(|key| self.probe.sched(key));
        if sched.is_some() {
            self.files[at].leave_out_waits(&mut self.reader);
        }
        let files = self.files[at].sample();
        let block = task.disk_bytes(&self.probe);
        task.note_sources([sched.is_some(), block.is_some()]);
        let sample = task_sample(now, files, sched.as_ref().map(|sched| sched.wait_ns), block);
        let change = task.before.as_ref().and_then(|before| rates(before, &sample));
        task.before = Some(sample);
        if task.workload == Workload::JobTask {
            task.counters =
                time_use::counters(task, &sample, files, sched.as_ref().map(|it| it.blocked_ns));
        }
        if cadence == Cadence::All {
            task.observe_io(&sample, files.refaults, &self.probe);
        }
        let change = Rates {
            read_bytes_per_s: task.io_rates.read_bytes_per_s,
            write_bytes_per_s: task.io_rates.write_bytes_per_s,
            ..change.unwrap_or_default()
        };
        let held_bytes = sample.memory_bytes.map(|bytes| bytes + files.swap_bytes.unwrap_or(0));
        let usage = Usage { memory_milli_mib: held_bytes.map(milli_mib), ..change.usage };
        let waits = sched.map(|sched| sched.wait_histogram);
        let waits_now = waits.as_ref().filter(|_| !is_throttled(&change));
        let wait_p99_ms = waits_now.and_then(|waits| p99_ms(waits, &task.waits));
        task.waits = waits.unwrap_or_default();
        let needed_memory_mib = files.needed_with_swap_bytes().map(|bytes| bytes as f64 / MIB);
        (
            wire::TaskReport {
                needed_memory_mib,
                ..report::task(task, usage, &change, wait_p99_ms)
            },
            usage,
        )
    }

    fn step_node(
        &mut self,
        now: Time,
        cadence: Cadence,
        tasks: &[(wire::TaskReport, Usage)],
    ) -> wire::NodeReport {
        let files = self.node_files.sample(&mut self.reader);
        let cpus_milli = self.measure_node_cpus(now, &files);
        let of_tasks = |amount: fn(&Usage) -> Option<u64>| {
            tasks.iter().filter_map(|(_, usage)| amount(usage)).fold(0, u64::saturating_add)
        };
        // Ended tasks are in the totals of their class only.
        let by_class =
            self.usage_by_class.each_mut().map(|of| of.used(&mut self.reader, now).milli);
        let cpus_of_tasks = match by_class {
            [Some(guaranteed), Some(lent)] => guaranteed.saturating_add(lent),
            _ => of_tasks(|of| of.cpus_milli),
        };
        self.system.cpus_milli = cpus_milli.map(|all| all.saturating_sub(cpus_of_tasks));
        self.observe_cpus(now, by_class);
        let memory_of_tasks = of_tasks(|of| of.memory_milli_mib);
        // In other steps the tasks' memory is older than the node's.
        if cadence == Cadence::All {
            let swapped =
                milli_mib(self.files.iter().filter_map(|it| it.sample().swap_bytes).sum());
            self.measure_system_memory(now, files.memory, memory_of_tasks.saturating_sub(swapped));
        }
        self.forecast.observe(&mut self.meters, tasks.iter().map(|(_, usage)| *usage), self.system);
        if cadence == Cadence::All && self.reclaim == Switch::On {
            self.protect_memory();
        }
        let owners = self.measure_owners(now);
        self.name_cache_owner(now, owners.as_ref(), tasks);
        let memory_milli_mib = self.system.memory_milli_mib.map(|system| system + memory_of_tasks);
        self.guard_cores(now, by_class[1], tasks);
        if self.reclaim == Switch::On {
            self.killer.free_aio_slots(&self.outputs.kills);
        }
        self.guard.step(now, &self.probe, self.has_lent_tasks());
        let (usage, guard) =
            (Usage { cpus_milli, memory_milli_mib }, self.guard.report(now, &self.probe));
        report::node(self, usage, self.why_refusing(), owners, guard)
    }

    /// The CPUs that the whole node has used since the last step, in thousandths.
    fn measure_node_cpus(&mut self, now: Time, files: &NodeSample) -> Option<u64> {
        self.cpu_watch.note_stolen(now, files.cpu);
        let sample = node_sample(now, files);
        rates(&self.node_before.replace(sample)?, &sample)?.usage.cpus_milli
    }

    /// Why the node takes no new tasks. Empty: it does.
    fn why_refusing(&self) -> String {
        let refusing_work = self.refusing_work.map(str::to_owned);
        refusing_work.or_else(|| free_for_launch(&self.state_dir).err()).unwrap_or_default()
    }

    /// Updates what owners used of late, and what they left to lent tasks.
    fn observe_cpus(&mut self, now: Time, [guaranteed, lent]: [Option<u64>; 2]) {
        let Some(system) = self.system.cpus_milli else { return };
        let used = system.saturating_add(guaranteed.unwrap_or_default());
        self.cpu_watch.note_owners(now, used);
        let idle = self.capacity_cpus_milli.saturating_sub(used);
        self.observation.add(now, lent.unwrap_or_default(), idle);
    }
}

/// Prefers the counts of the kernel programs to those in files. On cgroup v1 the files of the block
/// controller cover only devices with a limit (block/blk-throttle.c).
fn task_sample(
    now: Time,
    files: &FileSample,
    wait_ns: Option<u64>,
    block: Option<(u64, u64)>,
) -> Sample {
    let (read_bytes, write_bytes) = block.unzip();
    let psi_wait_ns = files.psi_cpu_some_us.and_then(|us| us.checked_mul(1_000));
    Sample {
        at: now,
        cpu_ns: files.cpu_usage_ns,
        memory_bytes: files.working_set_bytes.or(files.memory_bytes),
        wait_ns: wait_ns.or(psi_wait_ns),
        throttled_ns: files.throttled_ns,
        read_bytes: read_bytes.or(files.io_read_bytes),
        write_bytes: write_bytes.or(files.io_write_bytes),
    }
}

fn node_sample(now: Time, files: &NodeSample) -> Sample {
    let tick_ns = ticks_per_second().map(|ticks| 1_000_000_000 / ticks);
    Sample {
        at: now,
        // Time that the hypervisor gave to others is as little there for tasks as time that was used.
        cpu_ns: files.cpu.zip(tick_ns).and_then(|(times, ns)| {
            times.busy_ticks.checked_add(times.steal_ticks)?.checked_mul(ns)
        }),
        ..Sample::default()
    }
}

/// Whether the task's own CPU limit has stopped it. The kernel counts its threads as waiting then, and
/// nobody can tell which of the waits those are.
fn is_throttled(change: &Rates) -> bool {
    change.throttled_ms.is_some_and(|throttled_ms| throttled_ms > 0.0)
}

/// The 99th percentile of the waits since `before`.
fn p99_ms(waits: &WaitHistogram, before: &WaitHistogram) -> Option<f64> {
    waits.since(before).quantile_ns(0.99).map(|ns| ns as f64 / 1e6)
}
