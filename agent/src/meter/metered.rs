//! The tasks that the meter measures, and their latest samples.

use super::memory_low::MemoryLow;
use headroom_agent_cgroups::{Class, ContainerCgroup};
use headroom_agent_core::{
    forecast::Average,
    timeline::{Counters, Timeline},
    usage::{Rates, Sample, rates},
};
use headroom_agent_measure::{
    io_meter::{IoMeter, IoSample},
    probe::{
        AccountId, CgroupInodes, IoClass, Preemptor, Probe, SchedClass, SchedKey, WaitHistogram,
    },
};
use headroom_types::{ids::TaskHandle, report::GpuUsage, resources::Amounts, time::Time};
use std::time::Duration;
use tracing::info;

/// A task counts as saving its work for so long after a signal. Its user chooses the lead, so that is no bound.
const MAX_SAVING_TIME: Duration = Duration::from_secs(20 * 60);

/// A task to measure.
#[derive(Debug)]
pub struct Metered {
    /// The allocator's number for the launch.
    pub handle: u64,
    /// Whether the task runs on guaranteed or lent resources.
    pub class: Class,
    /// Absent if the agent could not create a cgroup; the task is then not measured.
    pub cgroup: Option<ContainerCgroup>,
    /// The task ID.
    pub name: String,

    /// The task's request.
    pub request: Amounts,
    pub workload: Workload,
    /// What its cgroup weighs, unless it is a latecomer.
    pub weight_cpus: f64,
    /// For how long its program has run. `None`: it has not started.
    pub ran: Option<Duration>,
}

/// What runs in a cgroup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Workload {
    FrameworkTask,
    JobTask,
    /// It is limited and reclaimed like a task, but the allocator does not know it.
    Upload,
    /// The same for the pull of an image.
    Pull,
}

impl Workload {
    pub(super) const fn is_helper(self) -> bool {
        matches!(self, Self::Upload | Self::Pull)
    }
}

/// A task and its latest samples.
pub(super) struct TaskMeter {
    pub(super) handle: u64,
    pub(super) name: String,
    pub(super) class: Class,
    pub(super) request: Amounts,
    pub(super) workload: Workload,
    pub(super) since: Time,
    pub(super) cgroup: Option<ContainerCgroup>,
    pub(super) weight_cpus: f64,
    /// `None`: an earlier agent may have taken it for a latecomer.
    pub(super) is_late: Option<bool>,
    /// For how long it had run before `since`.
    pub(super) earlier: Duration,
    /// The end of its timeline. `None`: its program has not started.
    pub(super) counted_until: Option<Time>,
    pub(super) counters: Counters,
    pub(super) counters_at_start: Counters,
    pub(super) timeline: Option<Timeline>,
    /// Its CPU time at its last checkpoint.
    pub(super) saved_cpu_ns: u64,
    /// When it was last warned, or asked to exit. The next agent does not know that.
    pub(super) signalled: Option<Time>,

    pub(super) memory_low: Option<MemoryLow>,
    pub(super) sched: Option<SchedKey>,
    pub(super) account: Option<AccountId>,
    pub(super) io: IoMeter,
    pub(super) before: Option<Sample>,
    /// Whether kernel programs count its waits, and its block I/O.
    sources: [bool; 2],
    /// An executor has got another task since the last step.
    pub(super) has_grown: bool,
    /// Average CPU usage, which is the input of the forecast.
    pub(super) cpus: Average,
    /// The latest sample that includes block I/O totals, which are not read in every step, and the
    /// rates computed from it.
    pub(super) io_before: Option<Sample>,
    pub(super) io_rates: Rates,
    /// Histogram of waits at the last step.
    pub(super) waits: WaitHistogram,
    /// The latest measurement of its GPUs, if it has any.
    pub(super) gpus: Option<GpuUsage>,
}

impl TaskMeter {
    pub(super) fn new(task: &Metered, since: Time) -> Self {
        Self {
            handle: task.handle,
            name: task.name.clone(),
            class: task.class,
            request: task.request,
            workload: task.workload,
            since,
            cgroup: task.cgroup.clone(),
            weight_cpus: task.weight_cpus,
            is_late: task.ran.is_none().then_some(false),
            earlier: task.ran.unwrap_or_default(),
            counted_until: task.ran.map(|_| since),
            counters: Counters::default(),
            counters_at_start: Counters::default(),
            timeline: None,
            saved_cpu_ns: 0,
            signalled: None,

            memory_low: None,
            sched: None,
            account: None,
            io: IoMeter::default(),
            before: None,
            sources: [false; 2],
            has_grown: false,
            cpus: Average::default(),
            io_before: None,
            io_rates: Rates::default(),
            waits: WaitHistogram::default(),
            gpus: None,
        }
    }

    /// The handle in the core's type.
    pub(super) const fn handle(&self) -> TaskHandle {
        TaskHandle::from_number(self.handle)
    }

    pub(super) fn is_saving_lent_work(&self, now: Time) -> bool {
        let is_stopping = self.signalled.is_some_and(|at| now.since(at) < MAX_SAVING_TIME);
        self.class == Class::Revocable && (is_stopping || self.workload == Workload::Upload)
    }

    /// Forgets totals after a change of source: files and kernel programs count from different
    /// beginnings.
    pub(super) fn note_sources(&mut self, now: [bool; 2]) {
        if std::mem::replace(&mut self.sources, now) != now {
            for before in self.before.iter_mut().chain(&mut self.io_before) {
                (before.wait_ns, before.read_bytes, before.write_bytes) = (None, None, None);
            }
        }
    }

    /// Computes block I/O rates over the whole time since the totals were last read. Over a single
    /// step they would be too high, and zero in the steps between.
    pub(super) fn observe_io(&mut self, sample: &Sample, refaults: Option<u64>, probe: &Probe) {
        let sched = self.sched.as_ref().and_then(|key| probe.sched(key));
        let network_bytes = sched.and_then(|sched| sched.network_bytes());
        let refaults = refaults.map(|pages| (pages, sample.at));
        self.io.measure(IoSample {
            network_bytes,
            refaults,
            ..IoSample::read(sample.at, probe, self.account)
        });
        let before = self.io_before.replace(*sample);
        self.io_rates = before.and_then(|before| rates(&before, sample)).unwrap_or_default();
    }

    /// Determines the keys under which the kernel programs count the task: the inodes of its cgroup
    /// directories.
    pub(super) fn find(&mut self, cgroup: &ContainerCgroup, probe: &mut Probe) {
        let (sched_class, class) = match self.class {
            Class::Revocable => (SchedClass::Lent, IoClass::Lent),
            Class::Guaranteed => (SchedClass::Guaranteed, IoClass::Owned),
        };
        let inodes = CgroupInodes::of(cgroup);
        self.sched = inodes.cpu.and_then(|inode| probe.watch(inode, sched_class));
        self.account = probe.io_mut().and_then(|io| io.open(inodes, class, &self.name));
    }

    /// The bytes that it has read from disks and written to them, if the kernel programs count them.
    pub(super) fn disk_bytes(&self, probe: &Probe) -> Option<(u64, u64)> {
        let devices = probe.io()?.account(self.account?);
        Some(devices.fold((0, 0), |(read, written): (u64, u64), io| {
            (read.saturating_add(io.read_bytes), written.saturating_add(io.write_bytes))
        }))
    }

    /// Frees what the kernel programs keep for it.
    pub(super) fn close(&mut self, probe: &mut Probe) {
        self.log_scheduling(probe);
        probe.unwatch(self.sched.take());
        if let Some((io, account)) = probe.io_mut().zip(self.account.take()) {
            io.close(account);
        }
    }

    /// Logs the scheduling statistics over its whole life.
    fn log_scheduling(&mut self, probe: &Probe) {
        let Some(sched) = self.sched.as_ref().and_then(|key| probe.sched(key)) else { return };
        let millis = |ns: u64| ns as f64 / 1e6;
        let quantile = |p: f64| sched.wait_histogram.quantile_ns(p).map(millis);
        info!(
            target: "headroom::waits",
            task = self.name,
            run_ms = millis(sched.run_ns),
            wait_ms = millis(sched.wait_ns),
            wait_ms_p50 = quantile(0.5),
            wait_ms_p99 = quantile(0.99),
            wait_ms_p999 = quantile(0.999),
            switches = sched.switches,
            involuntary = sched.involuntary,
            displaced_by_own = sched.preempted_by[Preemptor::Same as usize],
            displaced_by_guaranteed = sched.preempted_by[Preemptor::Guaranteed as usize],
            displaced_by_lent = sched.preempted_by[Preemptor::Revocable as usize],
            displaced_by_system = sched.preempted_by[Preemptor::System as usize],
            "scheduling statistics of an ended task"
        );
    }
}
