//! Measures the node and its tasks, and reclaims lent resources. Everything runs on one thread.
//!
//! In every step (1 s) the meter samples each task, computes rates, updates the forecast and
//! produces a report. While resources are lent it also checks for pressure and lets [`Reclaimer`]
//! decide: when the kernel signals pressure, and the more often the nearer a threshold is.
//!
//! The meter neither starts nor ends tasks. To kill a lent task it sends a message to the task
//! manager.

mod cpu_watch;
mod event_loop;
mod forecast;
mod latecomers;
mod memory_low;
mod metered;

mod observation;
pub mod owners;
mod page_cache;
mod preemption;
mod pressure;
mod pressure_events;
mod report;
mod scheduler;
mod step;
mod time_use;

pub use metered::{Metered, Workload};
pub use time_use::Timelines;

use crate::{
    config::{Config, FileReader, Switch},
    guard::Guard,
};
use cpu_watch::CpuWatch;
use forecast::Forecast;
use headroom_agent_cgroups::{Class, Tree};
use headroom_agent_core::{
    local_lending::LocalLending,
    reclaim::{Policy, Reclaimer, cpu_lists::CpuLists},
    usage::Sample,
};
use headroom_agent_measure::{
    files::{Choice, NodeFiles, Reader, TaskFiles, TaskSampler},
    probe::Probe,
};
use headroom_agent_runtime::containers::Floors;
use headroom_linux::clock::now;
use headroom_proto::v1 as wire;
use headroom_types::{
    report::{GpuUsage, Usage},
    resources::Amounts,
    time::Time,
};
use memory_low::MemoryLow;
use metered::TaskMeter;

use observation::Observation;
use preemption::LentKiller;
use pressure::ClassUsage;
use scheduler::demote_lent;
use std::{mem, path::PathBuf, time::Duration};
use tokio::sync::{oneshot, watch};
use tracing::{info, warn};

/// Maximum number of queued messages. It exceeds the tasks of one agent, which may all be added at
/// once after a restart.
pub const MAX_MESSAGES: usize = 16_384;

/// Receivers of the meter's results.
pub struct Outputs {
    /// The latest report. A new one replaces a report that was not sent.
    pub reports: watch::Sender<Option<wire::Report>>,
    /// The latest start or stop of lending between two reports.
    pub lending: watch::Sender<Option<wire::LendingChange>>,
    pub timelines: watch::Sender<Timelines>,
    /// Passes a kill on to the task manager. False: its queue is full.
    pub kills: KillSink,
}

/// A lent task to kill.
#[derive(Debug)]
pub enum KillOrder {
    /// The reclaim has chosen it.
    Preempt(u64, headroom_agent_core::status_update::Kill),
    /// Unless it has been promoted meanwhile.
    IfLent(u64, headroom_agent_core::status_update::Kill),
}

/// See [`Outputs::kills`].
pub type KillSink = std::sync::Arc<dyn Fn(KillOrder) -> bool + Send + Sync>;

/// Measures and reclaims. See the module.
pub struct Meter {
    tree: Option<Tree>,
    probe: Probe,
    reader: Reader,
    node_files: NodeFiles,
    sampler: TaskSampler,
    /// `files` and `meters` have one entry for each task, at the same index.
    files: Vec<TaskFiles>,
    /// Tasks since the last step. Many end before it, and their files need not be opened.
    /// With the start of their programs.
    new: Vec<(Metered, Option<Time>)>,
    meters: Vec<TaskMeter>,
    /// Read at each check of the pressure.
    guaranteed_usage: ClassUsage,
    /// Read in every step: all guaranteed tasks and all lent ones.
    usage_by_class: [ClassUsage; 2],
    forecast: Forecast,
    /// What everything but tasks uses.
    system: Usage,
    /// Of the cgroups above those of guaranteed tasks.
    memory_low: Vec<MemoryLow>,
    /// The programs that others started, and why lent tasks are paused.
    observation: Observation,
    guard: Guard,
    cpu_watch: CpuWatch,
    node_before: Option<Sample>,
    capacity_cpus_milli: u64,
    /// What the node offers.
    total: Amounts,
    reclaimer: Reclaimer,
    cpu_lists: CpuLists,
    killer: LentKiller,
    /// The node's memory that the configuration keeps from tasks.
    withheld_bytes: u64,
    /// How often lent resources were taken back.
    reclaims: u64,
    /// What the node's owner has decided, and its restriction as a sentence.
    local_lending: (LocalLending, String),
    is_below_floor: bool,
    lends_only: bool,
    /// The machine's usage is not this node's, and nothing is lent that would depend on it.
    hides_usage: bool,
    /// Set if lent tasks have to be isolated here, and would all fail to start.
    pub(crate) isolation_lack: Option<String>,
    /// Why the node takes no new tasks until the agent stops.
    refusing_work: Option<&'static str>,
    reclaim: Switch,
    /// Whether the kernel gives lent tasks the lowest CPU priority.
    lent_give_way: bool,
    /// Whether another scheduler than the kernel's decides about tasks.
    is_ruled_by_others: bool,
    state_dir: PathBuf,
    disk_floor_bytes: Option<u64>,
    floors: Floors,
    step_number: u64,
    outputs: Outputs,
}

impl Meter {
    /// Opens all sources of measurements. This never fails: what cannot be measured becomes an
    /// absence.
    #[must_use]
    pub fn new(config: &Config, tree: Option<Tree>, mut probe: Probe, outputs: Outputs) -> Self {
        let mut reader = new_reader(config.file_reader);
        let node_files = NodeFiles::open(&mut reader);
        let mut usage = |class| ClassUsage::open(&mut reader, tree.as_ref(), class);
        let guaranteed_usage = usage(Class::Guaranteed);
        let usage_by_class = [Class::Guaranteed, Class::Revocable].map(usage);
        let lent_give_way = tree.as_ref().is_some_and(|tree| demote_lent(tree, config.reclaim));
        Self {
            hides_usage: tree.is_none() && crate::node::is_enclosed(),
            guard: Guard::new(config, tree.as_ref(), &mut probe),
            memory_low: memory_low::above(tree.as_ref()),
            observation: Observation::new(tree.as_ref(), config),
            tree,
            probe,
            reader,
            node_files,
            sampler: TaskSampler::new(),
            files: Vec::new(),
            new: Vec::new(),
            meters: Vec::new(),
            guaranteed_usage,
            usage_by_class,
            forecast: Forecast::load(config),
            system: Usage::default(),
            cpu_watch: CpuWatch::default(),
            node_before: None,
            capacity_cpus_milli: (crate::node::cpus() * 1_000.0) as u64,
            total: Amounts::from_units(crate::node::total(config).amounts()).unwrap_or_default(),
            reclaimer: Reclaimer::new(Policy::default()),
            cpu_lists: CpuLists::default(),
            killer: LentKiller::default(),
            withheld_bytes: page_cache::withheld_bytes(config),
            reclaims: 0,
            local_lending: Default::default(),
            is_below_floor: false,
            lends_only: config.lend_only,
            isolation_lack: None,
            refusing_work: None,
            reclaim: config.reclaim,
            lent_give_way,
            is_ruled_by_others: false,
            state_dir: config.state_dir.clone(),
            disk_floor_bytes: config.disk_floor_bytes(),
            floors: config.floors(),
            step_number: 0,
            outputs,
        }
    }

    /// All signals that cannot be measured on this node, with the reasons.
    #[must_use]
    pub fn absences(&self) -> Vec<wire::Absence> {
        let of = |signal: &str, reason: &str| wire::Absence {
            signal: signal.to_owned(),
            reason: reason.to_owned(),
        };
        let probe = self.probe.absences().iter().map(|absence| of(absence.signal, &absence.reason));
        let node = self.node_files.absences().iter();
        let node = node.map(|absence| of(&absence.what, &absence.reason));
        let tree = self.tree.iter().flat_map(Tree::absences);
        let tree = tree.map(|absence| of(&absence.what, &absence.reason));
        probe.chain(node).chain(tree).collect()
    }

    fn has_lent_tasks(&self) -> bool {
        self.meters.iter().any(|task| task.class == Class::Revocable)
    }

    /// Begins to measure new tasks.
    fn add_new(&mut self) {
        for (task, started) in mem::take(&mut self.new) {
            self.add(&task, started);
        }
    }

    fn add(&mut self, task: &Metered, started: Option<Time>) {
        let mut meters = TaskMeter::new(task, now());
        meters.counted_until = meters.counted_until.or(started);
        let files = match task.cgroup.as_ref() {
            Some(cgroup) => {
                meters.find(cgroup, &mut self.probe);

                if task.class == Class::Guaranteed {
                    meters.memory_low = MemoryLow::of(cgroup);
                } else {
                    self.killer.add(task.handle, cgroup);
                    self.guard.add_lent_task(task.handle, cgroup, meters.account);
                }
                TaskFiles::open(&mut self.reader, cgroup)
            }
            None => return warn!(task = task.name, "has no cgroup and is not measured"),
        };
        for absence in files.absences() {
            tracing::debug!(task = task.name, "{absence}");
        }
        self.files.push(files);
        self.meters.push(meters);
        if task.class == Class::Revocable {
            self.probe.set_lending(true);
        }
    }

    fn resize(&mut self, handle: u64, request: Amounts, has_new_work: bool) {
        self.add_new();
        if let Some(task) = self.meters.iter_mut().find(|task| task.handle == handle) {
            task.has_grown |= has_new_work && !request.fits_in(task.request);
            task.request = request;
        }
    }

    fn note_checkpoint(&mut self, handle: u64) {
        if let Some(task) = self.meters.iter_mut().find(|task| task.handle == handle) {
            task.saved_cpu_ns = task.before.and_then(|sample| sample.cpu_ns).unwrap_or_default();
        }
    }

    fn note_signal(&mut self, handle: u64) {
        if let Some(task) = self.meters.iter_mut().find(|task| task.handle == handle) {
            task.signalled = Some(now());
        }
    }

    fn note_gpus(&mut self, usage: &[(u64, GpuUsage)]) {
        for (handle, usage) in usage {
            if let Some(task) = self.meters.iter_mut().find(|task| task.handle == *handle) {
                task.gpus = Some(*usage);
            }
        }
    }

    fn remove(&mut self, handle: u64) {
        self.killer.remove(handle);
        if let Some(at) = self.new.iter().position(|(task, _)| task.handle == handle) {
            self.new.swap_remove(at);
            return;
        }
        if let Some(at) = self.meters.iter().position(|task| task.handle == handle) {
            let mut task = self.meters.swap_remove(at);
            self.files.swap_remove(at).close(&mut self.reader);
            task.close(&mut self.probe);
            if task.class == Class::Revocable {
                self.guard.remove_lent_task(handle);
            }
        }
    }
}

fn new_reader(wanted: FileReader) -> Reader {
    let choice = match wanted {
        FileReader::Auto => Choice::Auto,
        FileReader::Uring => Choice::Uring,
        FileReader::Pread => Choice::Pread,
    };
    let reader = Reader::new(choice, &[]);
    tracing::debug!("{}", reader.choice_report());
    let backend = reader.choice_report().backend;
    info!("cgroup files are read with {}", format!("{backend:?}").to_lowercase());
    reader
}

/// A message to the meter.
#[derive(Debug)]
pub enum Message {
    /// Starts measuring a task.
    Add(Box<Metered>),
    /// A task has executed its program.
    Started(u64),
    /// Stops measuring a task, by handle.
    Remove(u64),
    /// Changes the request of a task: an executor grows and shrinks with the tasks inside it.
    Resize(u64, Amounts),
    /// Changes the request of a task whose size follows its use. What is known of that use still holds.
    Follow(u64, Amounts),
    /// The work of a task so far is in a checkpoint.
    Checkpointed(u64),
    /// A task was warned, or asked to exit.
    Signalled(u64),
    /// What tasks use of the GPUs, by handle.
    Gpus(Vec<(u64, GpuUsage)>),
    /// Sets the length of a step, as received from the allocator.
    Step(Duration),
    /// What the node's owner has decided, and its restriction as a sentence.
    Lending(LocalLending, String),
    /// A lent task was refused because the disk is below its floor.
    BelowFloor,
    /// Kills the lent task that has this directory in the v2 tree, for this reason.
    Evict(PathBuf, String),
    /// Measures owners in each step for this long, without lent tasks if `pause_lent` is set.
    ObserveOwners { time: Duration, pause_lent: bool },
    /// Forecasts CPU usage without the peaks so far.
    ForgetCpuPeaks,
    /// The node takes no new tasks until the agent stops, for this reason.
    RefuseWork(&'static str),
    /// Moves no more threads and saves the forecast, before the agent stops. Answers when that is
    /// done.
    Save(oneshot::Sender<()>),
}
