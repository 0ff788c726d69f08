//! The command `headroom simulate schedule`.

use super::{
    ClusterError, JobsError, Policy, Setup,
    batch::{self, BatchError, Comparison, NodeGroup},
    example, jobs, output, replay,
    summary::{Summary, summarise},
};
use crate::trace::{Format, Reading, Resource, swf};
use headroom_allocator_core::machine::Settings;
use indicatif::{ProgressBar, ProgressStyle};
use std::{
    io,
    io::Write,
    path::{Path, PathBuf},
    time::Duration,
};
use thiserror::Error;

/// Maximum number of nodes.
const MAX_NODES: usize = 100_000;
/// The smallest offer that the core makes.
const MIN_CPUS_MILLI: u64 = headroom_allocator_core::minimum::SMALLEST.cpus_milli();
const DEFAULT_FRAMEWORKS: usize = 4;
/// Maximum number of frameworks.
const MAX_FRAMEWORKS: usize = 10_000;
/// These formats do not say how large their cluster is.
const FORMATS_WITHOUT_NODES: [(&str, &str); 6] = [
    ("format", "bitbrains"),
    ("format", "surf"),
    ("format", "planetlab"),
    ("format", "gcd"),
    ("format", "openb"),
    ("format", "csv"),
];

/// A switch on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Switch {
    On,
    Off,
}

/// Replay a trace's jobs through the allocator's real decisions, and show waits, waste, evictions
/// and bounds
///
/// Without --trace, it runs a built-in example with lending off and on.
///
/// With --format swf, the users and jobs of a batch log go through the queue of `headroom run`, and through EASY
/// backfill as a baseline.
///
/// The other formats show what lending gains. Their jobs belong to generic Mesos frameworks with simple queues of
/// their own, so these results do not describe `headroom run`. The simulated nodes report and reclaim with the code of
/// the real agent.
///
/// docs/guides/simulating-schedules.md explains the metrics, and how to write your own trace.
#[derive(Clone, Debug, clap::Args)]
pub struct Arguments {
    /// The trace: a file (plain, .xz, .gz); for surf NAME-tasks.csv, with its usage file beside it
    #[arg(long, value_name = "FILE", requires = "format")]
    pub trace: Option<PathBuf>,
    /// Format of the trace
    #[arg(long, value_enum, requires = "trace")]
    pub format: Option<Format>,
    /// Number of nodes; required for all formats but swf [default for the example: 4]
    #[arg(long, value_name = "N", required_if_eq_any = FORMATS_WITHOUT_NODES)]
    pub nodes: Option<usize>,
    /// For swf: the number of nodes of each size and their CPUs, such as 20x80,48x12 [default: one node with the
    /// header's MaxProcs]
    #[arg(long, value_name = "NxCPUS", value_delimiter = ',', conflicts_with_all = ["nodes", "node_cpus"])]
    pub node_sizes: Vec<NodeGroup>,
    /// For swf: whether Headroom knows the jobs' time limits. The EASY baseline always does
    #[arg(long, value_enum, default_value = "on")]
    pub time_limits: Switch,
    /// CPUs of a node, in the trace's unit [default: the largest request of a job]
    #[arg(long, value_name = "AMOUNT", requires = "trace")]
    pub node_cpus: Option<f64>,
    /// Memory of a node, in the trace's unit; with --node-cpus it has no default [default: the largest
    /// request of a job]
    #[arg(long, value_name = "AMOUNT")]
    pub node_memory: Option<f64>,
    /// Whether to simulate memory, if the trace contains it
    #[arg(long, value_enum, default_value = "on")]
    pub memory: Switch,
    /// How the generic frameworks order their jobs; not for swf
    #[arg(long, value_enum, default_value = "headroom")]
    pub policy: Policy,
    /// Whether to lend idle resources and reclaim them
    #[arg(long, value_enum, default_value = "on", requires = "trace")]
    pub reclaim: Switch,
    /// Number of generic frameworks that the jobs are distributed to (fcfs: always one)
    #[arg(long, value_name = "N", default_value_t = DEFAULT_FRAMEWORKS)]
    pub frameworks: usize,
    /// Seed for distributing the jobs
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Length of a time step
    #[arg(long, value_name = "TIME", default_value = "30s")]
    pub step: humantime::Duration,
    /// Interval of samples in a csv trace [default: the usual one]
    #[arg(long, value_name = "TIME")]
    pub sample: Option<humantime::Duration>,
    /// Read only the files of an archive or folder whose names start with this
    #[arg(long, value_name = "PREFIX")]
    pub only: Option<String>,
    /// Length of the time slots for the flow bound. Shorter slots are more accurate and slower; 0s
    /// omits the bound
    #[arg(long, value_name = "TIME", default_value = "5m")]
    pub bound_slot: humantime::Duration,
    /// Horizon of the peak oracle
    #[arg(long, value_name = "TIME", default_value = "5m")]
    pub horizon: humantime::Duration,
}

/// Where and how to print the result.
pub struct RunContext<'a> {
    /// Receives the result.
    pub out: &'a mut dyn Write,
    /// Prints JSON instead of tables.
    pub json: bool,
    /// Shows a progress bar on stderr.
    pub progress: bool,
}

/// The simulation failed.
#[derive(Debug, Error)]
pub enum ScheduleError {
    /// An option has an invalid value.
    #[error("{0}")]
    Option(String),
    /// The trace could not be used.
    #[error(transparent)]
    Jobs(#[from] JobsError),
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The result could not be written.
    #[error("cannot write the result: {0}")]
    Write(#[from] io::Error),
}

/// Reads the trace, runs the simulation and prints the result.
///
/// # Errors
/// An option or the trace is invalid, or the result cannot be written.
pub fn run(arguments: &Arguments, surroundings: &mut RunContext<'_>) -> Result<(), ScheduleError> {
    arguments.check_flags_of_format()?;
    if let (Some(trace), Some(Format::Swf)) = (&arguments.trace, arguments.format) {
        let comparison = compare(trace, arguments, surroundings.progress)?;
        let text =
            if surroundings.json { output::json(&comparison) } else { format!("{comparison}\n") };
        return Ok(surroundings.out.write_all(text.as_bytes())?);
    }
    if arguments.trace.is_none() {
        let run = |reclaim| {
            simulate(
                &Arguments { reclaim, bound_slot: Duration::ZERO.into(), ..arguments.clone() },
                false,
            )
        };
        let text = example::compare(&run(Switch::Off)?, &run(Switch::On)?, surroundings.json);
        return Ok(surroundings.out.write_all(text.as_bytes())?);
    }
    let summary = simulate(arguments, surroundings.progress)?;
    let text = if surroundings.json {
        output::json(&summary)
    } else {
        let units = [jobs::unit(arguments.format()), jobs::memory_unit(arguments.format())];
        output::table(&summary, units)
    };
    Ok(surroundings.out.write_all(text.as_bytes())?)
}

/// Reads the trace and runs the simulation.
///
/// # Errors
/// An option or the trace is invalid.
pub fn simulate(arguments: &Arguments, progress: bool) -> Result<Summary, ScheduleError> {
    arguments.check()?;
    let reading = Reading {
        format: arguments.format(),
        resource: Resource::Cpu,
        step: arguments.sample.map(Into::into),
        only: arguments.only.clone(),
    };
    let workload = match &arguments.trace {
        Some(trace) => jobs::read(trace, &reading, arguments.memory == Switch::On)?,
        None => example::workload(),
    };
    let milli = |amount: f64| (amount * 1_000.0).round() as u64;
    let node_cpus_milli = arguments.node_cpus.map_or(workload.largest_request_cpus_milli(), milli);
    if node_cpus_milli < MIN_CPUS_MILLI {
        let what = "the allocator never offers nodes with less than 0.01 CPUs; use --node-cpus";
        return Err(ScheduleError::Option(what.to_owned()));
    }
    let largest = workload.largest_request_memory_milli();
    if largest.is_none() && arguments.node_memory.is_some() {
        let what = "--node-memory has no effect: the trace has no memory, or --memory is off";
        return Err(ScheduleError::Option(what.to_owned()));
    }
    if let Some(largest) = largest.filter(|_| arguments.node_cpus.is_some())
        && arguments.node_memory.is_none()
    {
        // The memory of the largest job would leave each node to one of them.
        return Err(ScheduleError::Option(format!(
            "the trace has memory, so --node-cpus needs --node-memory beside it (the largest job requests \
             {}), or --memory off",
            largest as f64 / 1_000.0
        )));
    }
    let node_memory_milli = largest.map(|largest| arguments.node_memory.map_or(largest, milli));
    let fitting = workload.fitting(node_cpus_milli, node_memory_milli.unwrap_or(0));
    let workload = fitting
        .map_err(JobsError::of(arguments.trace.as_deref().unwrap_or("the example".as_ref())))?;
    let setup = Setup {
        policy: arguments.policy,
        reclaim: arguments.reclaim == Switch::On,
        nodes: arguments.nodes.unwrap_or(example::NODES),
        node_cpus_milli,
        node_memory_milli,
        frameworks: arguments.frameworks,
        step: arguments.step.into(),
        seed: arguments.seed,
    };
    let bar = bar(progress, workload.jobs.len());
    let record = replay(&setup, &workload, |done| bar.set_position(done as u64));
    bar.finish_and_clear();
    let slot = Some(Duration::from(arguments.bound_slot)).filter(|slot| !slot.is_zero());
    let bounding = spinner(progress, "computing the bounds");
    let summary = summarise(&setup, &workload, &record?, slot, arguments.horizon.into());
    bounding.finish_and_clear();
    Ok(summary)
}

/// Replays a log in the Standard Workload Format through Headroom and through EASY backfill.
///
/// # Errors
/// An option or the log is invalid.
pub fn compare(
    trace: &Path,
    arguments: &Arguments,
    progress: bool,
) -> Result<Comparison, ScheduleError> {
    arguments.check()?;
    let log = swf::read(trace).map_err(JobsError::from)?;
    if log.jobs.is_empty() {
        return Err(BatchError::NoJobs(log.left_out).into());
    }
    let options = batch::Options {
        nodes: arguments.node_groups(&log)?,
        time_limits: arguments.time_limits == Switch::On,
        settings: Settings::default(),
    };
    let bar = bar(progress, log.jobs.len());
    let comparison = batch::compare(&log, &options, |done| bar.set_position(done as u64));
    bar.finish_and_clear();
    Ok(comparison?)
}

fn spinner(shown: bool, what: &'static str) -> ProgressBar {
    if !shown {
        return ProgressBar::hidden();
    }
    let style = ProgressStyle::with_template("{msg} {elapsed}");
    let spinner = ProgressBar::new_spinner().with_message(what);
    spinner.enable_steady_tick(Duration::from_secs(1));
    style.map_or(spinner.clone(), |style| spinner.with_style(style))
}

fn bar(shown: bool, jobs: usize) -> ProgressBar {
    if !shown {
        return ProgressBar::hidden();
    }
    let bar = ProgressBar::new(jobs as u64);
    let style = ProgressStyle::with_template("replaying {wide_bar} {pos} of {len} jobs");
    style.map_or(bar.clone(), |style| bar.with_style(style))
}

impl Arguments {
    fn format(&self) -> Format {
        self.format.unwrap_or(Format::Csv)
    }

    fn node_groups(&self, log: &swf::Log) -> Result<Vec<NodeGroup>, ScheduleError> {
        let refuse = |what: &str| Err(ScheduleError::Option(what.to_owned()));
        if !self.node_sizes.is_empty() {
            return Ok(self.node_sizes.clone());
        }
        let largest_job = log.jobs.iter().map(|job| job.cpus).max().unwrap_or(1);
        match (self.nodes, self.node_cpus, log.max_cpus) {
            (_, Some(cpus), _) if cpus.fract() != 0.0 => {
                refuse("--node-cpus must be a whole number for swf")
            }
            (Some(count), Some(cpus), _) => Ok(vec![NodeGroup { count, cpus: cpus as u64 }]),
            (Some(count), None, _) => Ok(vec![NodeGroup { count, cpus: largest_job }]),
            (None, Some(_), _) => refuse("--node-cpus needs --nodes"),
            (None, None, Some(cpus)) => Ok(vec![NodeGroup { count: 1, cpus }]),
            (None, None, None) => refuse(
                "the log has no header with MaxProcs; describe its cluster, such as with --node-sizes 20x80,48x12",
            ),
        }
    }

    /// Refuses a flag that would have no effect on the format.
    fn check_flags_of_format(&self) -> Result<(), ScheduleError> {
        let is_swf = self.format == Some(Format::Swf);
        let of_swf = [
            ("--node-sizes", !self.node_sizes.is_empty()),
            ("--time-limits", self.time_limits == Switch::Off),
        ];
        let of_others = [
            ("--node-memory", self.node_memory.is_some()),
            ("--policy", self.policy != Policy::Headroom),
            ("--reclaim", self.reclaim == Switch::Off),
            ("--frameworks", self.frameworks != DEFAULT_FRAMEWORKS),
            ("--sample", self.sample.is_some()),
            ("--only", self.only.is_some()),
        ];
        let foreign: &[_] = if is_swf { &of_others } else { &of_swf };
        let Some((flag, _)) = foreign.iter().find(|(_, is_given)| *is_given) else { return Ok(()) };
        let problem = if is_swf { "has no effect with" } else { "needs" };
        Err(ScheduleError::Option(format!("{flag} {problem} --format swf")))
    }

    fn check(&self) -> Result<(), ScheduleError> {
        let refuse = |what: String| Err(ScheduleError::Option(what));
        if self.nodes.is_some_and(|nodes| !(1..=MAX_NODES).contains(&nodes)) {
            return refuse(format!("--nodes must be between 1 and {MAX_NODES}"));
        }
        if !(1..=MAX_FRAMEWORKS).contains(&self.frameworks) {
            return refuse(format!("--frameworks must be between 1 and {MAX_FRAMEWORKS}"));
        }
        if self.node_cpus.is_some_and(|cpus| !(0.01..=1e9).contains(&cpus)) {
            return refuse("--node-cpus must be between 0.01 and 1e9".to_owned());
        }
        if self.node_memory.is_some_and(|memory| !(0.001..=1e15).contains(&memory)) {
            return refuse("--node-memory must be between 0.001 and 1e15".to_owned());
        }
        let whole_ms = |time: humantime::Duration| time.subsec_nanos().is_multiple_of(1_000_000);
        if self.step.is_zero() || !whole_ms(self.step) || self.step.as_secs() > 3_600 {
            return refuse("--step must be whole milliseconds, and at most an hour".to_owned());
        }
        if !self.bound_slot.is_zero() && self.bound_slot.as_secs() == 0 {
            return refuse(
                "--bound-slot must be at least a second, or 0s to omit the bound".to_owned(),
            );
        }
        if self.horizon.as_secs() > 86_400 {
            return refuse("--horizon must be at most a day".to_owned());
        }
        Ok(())
    }
}
