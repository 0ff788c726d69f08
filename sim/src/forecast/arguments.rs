//! The command `headroom simulate forecast`.

use super::{Comparison, ForecastError, Rule, Terms, output, plot, predictors, progress};
use crate::trace::{self, Format, Reading, Resource, Trace};
use std::{fs, io::Write, path::PathBuf};

/// Tasks per machine in the busiest step, unless `--machines` or `--capacity` is set.
const TASKS_A_MACHINE: usize = 25;

/// Replay a trace, and compare how accurately different rules forecast each machine's peak
///
/// Tasks are assigned to machines by the seed. In each step every predictor receives the current
/// usage and forecasts the peak of the next hours. A violation is a real peak above the forecast.
/// docs/guides/evaluating-forecasts.md explains the columns, and how to write your own trace (--format csv).
#[derive(Clone, Debug, clap::Args)]
pub struct Arguments {
    /// The trace: a file (plain, .xz, .gz, .tar.xz, .tar.gz), or a folder for planetlab and gcd
    #[arg(long, value_name = "FILE")]
    pub trace: PathBuf,
    /// Format of the trace
    #[arg(long, value_enum)]
    pub format: Format,
    /// Resource to forecast
    #[arg(long, value_enum, default_value = "cpu")]
    pub resource: Resource,
    /// How far ahead to forecast
    #[arg(long, value_delimiter = ',', default_value = "5m,1h,6h,24h", value_name = "TIME[,..]")]
    pub horizon: Vec<humantime::Duration>,
    /// Predictors to compare: all, or a list of names
    #[arg(long, value_delimiter = ',', default_value = "all", value_name = "all|NAME[,..]")]
    pub predictor: Vec<String>,
    /// Target violation rate
    #[arg(long, default_value_t = 0.01, value_name = "SHARE")]
    pub target: f64,
    /// Number of machines; each task goes to the machine with the fewest tasks
    #[arg(long, value_name = "N")]
    pub machines: Option<usize>,
    /// Size of a machine, in the trace's unit. Machines are added as needed; each task goes to the
    /// first machine with enough room
    #[arg(long, value_name = "AMOUNT", conflicts_with = "machines")]
    pub capacity: Option<f64>,
    /// Seed for the order of tasks that arrive in the same step
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Length of a step [default: that of the format; csv: the usual interval of samples]
    #[arg(long, value_name = "TIME")]
    pub step: Option<humantime::Duration>,
    /// Time to skip at the start of the evaluation [default: 24h, or 2h for a trace shorter than
    /// two days]
    #[arg(long, value_name = "TIME")]
    pub skip: Option<humantime::Duration>,
    /// Read only the files of an archive or folder whose names start with this
    #[arg(long, value_name = "PREFIX")]
    pub only: Option<String>,
    /// Print CSV
    #[arg(long)]
    pub csv: bool,
    /// Also plot violations against savings into this file (SVG)
    #[arg(long, value_name = "FILE")]
    pub plot: Option<PathBuf>,
    /// Number of threads [default: number of CPUs]
    #[arg(long, value_name = "N")]
    pub threads: Option<usize>,
}

/// Where and how to print the result.
pub struct RunContext<'a> {
    /// Receives the result.
    pub out: &'a mut dyn Write,
    /// Prints JSON instead of a table.
    pub json: bool,
    /// Shows a progress bar on stderr.
    pub progress: bool,
}

/// Reads the trace, evaluates the predictors and prints the result.
pub fn run(arguments: &Arguments, surroundings: &mut RunContext<'_>) -> Result<(), ForecastError> {
    arguments.check()?;
    let predictors = predictors::named(&arguments.predictor)?;
    let reading = Reading {
        format: arguments.format,
        resource: arguments.resource,
        step: arguments.step.map(Into::into),
        only: arguments.only.clone(),
    };
    let spinner = progress::reading(surroundings.progress);
    let trace = trace::read(&arguments.trace, &reading);
    spinner.finish_and_clear();
    let trace = trace?;
    let terms = Terms {
        rule: arguments.rule(&trace),
        seed: arguments.seed,
        horizons: arguments.horizon.iter().map(|horizon| **horizon).collect(),
        target: arguments.target,
        skip: arguments.skip.map(Into::into),
        threads: arguments.threads,
    };
    let bar = progress::replaying(surroundings.progress, predictors.len() * trace.steps);
    let comparison = Comparison::run(&trace, &predictors, &terms, &|| bar.inc(1));
    bar.finish_and_clear();
    let comparison = comparison?;
    if let Some(path) = &arguments.plot {
        let failed = |source| ForecastError::Write { path: path.clone(), source };
        fs::write(path, plot::svg(&comparison)).map_err(failed)?;
    }
    let text = match (surroundings.json, arguments.csv) {
        (true, _) => output::json(&comparison),
        (false, true) => output::csv(&comparison),
        (false, false) => output::table(&comparison, &predictors),
    };
    let failed = |source| ForecastError::Write { path: PathBuf::from("standard output"), source };
    surroundings.out.write_all(text.as_bytes()).map_err(failed)
}

impl Arguments {
    fn check(&self) -> Result<(), ForecastError> {
        let refuse = |what: &str| Err(ForecastError::Option(what.to_owned()));
        if !(self.target > 0.0 && self.target < 1.0) {
            return refuse(
                "--target must be between 0 and 1; 0.01 allows violations in 1 % of the steps",
            );
        }
        if self.machines == Some(0) {
            return refuse("--machines must be at least 1");
        }
        if self.capacity.is_some_and(|capacity| !(capacity > 0.0 && capacity.is_finite())) {
            return refuse("--capacity must be positive");
        }
        if self.step.is_some_and(|step| step.as_secs() == 0 || step.subsec_nanos() != 0) {
            return refuse("--step must be a positive number of whole seconds");
        }
        if self.horizon.iter().any(|horizon| horizon.is_zero()) {
            return refuse("--horizon must be positive");
        }
        Ok(())
    }

    fn rule(&self, trace: &Trace) -> Rule {
        match (self.capacity, self.machines) {
            (Some(capacity), _) => Rule::FirstFit { capacity },
            (None, Some(machines)) => Rule::Spread { machines },
            (None, None) => Rule::Spread {
                machines: trace.max_tasks_in_a_step().div_ceil(TASKS_A_MACHINE).max(1),
            },
        }
    }
}
