//! `cargo xtask bench`: builds the benchmarks, runs those of criterion, then `headroom-bench`.

use std::{
    env,
    path::PathBuf,
    process::{Command, Stdio},
};

use anyhow::{Context, Result, bail};

use crate::{
    architecture::Architecture,
    harm, job_bench, shipped,
    workspace::{self, PROGRAMS},
};

/// Criterion's times for warming up and for measuring each benchmark, in seconds.
const CRITERION: [&str; 4] = ["--warm-up-time", "1", "--measurement-time", "3"];
const CRITERION_SUBJECT: &str = "criterion";
const CRITERION_BENCHES: [&str; 3] = ["fit", "fairness", "forecast"];

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum What {
    Allocate,
    Chart,
    Harm,
    Jobs,
    Python,
    Slurm,
    #[value(hide = true)]
    Lending,
    #[value(hide = true)]
    Others,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// `allocate` measures only the core, at the sizes of Mesos' own benchmarks; `harm` measures
    /// what lent work does to servers; `jobs` measures large arrays beside HyperQueue; `python` measures
    /// images beside Docker, and the Python client; `chart` draws the README's chart from docs/performance.md
    #[arg(value_name = "WHAT")]
    what: Option<What>,
    /// Print one JSON object instead of a table
    #[arg(long)]
    json: bool,
    /// Run only this benchmark: allocation, loopback, polling, encryption, slow-clients, page,
    /// lending-off, mesos, restart, failover, agent-restart, criterion, switch or agent;
    /// with `allocate`: cycles, forever, placements, mixed, sharing, quota, sorter, memory or why;
    /// with `jobs`: throughput, arrays, idle-requests, growth, queries, foreground, waiting, inputs, webhook or web-ui;
    /// with `python`: start, pull, guarded-pull or map; with `slurm`: throughput or squeue
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
    /// Take fewer samples in less time; the metrics are not worth quoting
    #[arg(long)]
    quick: bool,
    #[command(flatten, next_help_heading = "Options of `harm`")]
    harm: harm::Options,
}

pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    let is_harm = matches!(arguments.what, Some(What::Harm | What::Lending | What::Others));
    if !is_harm && arguments.harm != harm::Options::default() {
        bail!("these options apply only to `cargo xtask bench harm`");
    }
    match arguments.what {
        Some(What::Allocate) => return allocate(arguments),
        Some(What::Chart) => return harm::chart::run(),
        Some(What::Harm) => return harm(arguments, None),
        Some(What::Jobs) => {
            let Arguments { only, quick, json, .. } = arguments;
            return job_bench::run(&programs()?, only.as_deref(), *quick, *json);
        }
        Some(What::Python) => {
            let Arguments { only, quick, json, .. } = arguments;
            return job_bench::python::run(&programs()?, only.as_deref(), *quick, *json);
        }
        Some(What::Slurm) => {
            let Arguments { only, quick, json, .. } = arguments;
            return job_bench::slurm::run(&programs()?, only.as_deref(), *quick, *json);
        }
        Some(What::Lending) => return harm(arguments, Some(harm::Row::CpuTasks)),
        Some(What::Others) => return harm(arguments, Some(harm::Row::Cpu)),
        None => {}
    }
    let programs = programs()?;
    let criterion = arguments.only.as_deref().is_none_or(|only| only == CRITERION_SUBJECT);
    if criterion {
        let mut bench = shipped::cargo("test", Architecture::HOST)?;
        bench.args(CRITERION_BENCHES.iter().flat_map(|name| ["--bench", name]));
        bench.args(["--release", "--", "--bench", "--noplot"]);
        // `headroom-bench` prints the results, so criterion's output is dropped.
        succeed(bench.args(CRITERION).stdout(Stdio::null()))?;
    }
    let mut command = Command::new(shipped::build("headroom-bench")?);
    command.env(PROGRAMS, programs);
    command.args(arguments.json.then_some("--json"));
    command.args(arguments.quick.then_some("--quick"));
    command.args(arguments.only.iter().flat_map(|only| ["--only", only]));
    command.arg("--criterion").arg(workspace::target().join("criterion"));
    succeed(&mut command)
}

fn allocate(arguments: &Arguments) -> Result<()> {
    let mut command = Command::new(shipped::build("headroom-engine-bench")?);
    command.args(arguments.json.then_some("--json"));
    command.args(arguments.quick.then_some("--quick"));
    command.args(arguments.only.iter().flat_map(|only| ["--only", only]));
    succeed(&mut command)
}

/// `row`: what an earlier word stands for. `--only` names a server with those.
fn harm(arguments: &Arguments, row: Option<harm::Row>) -> Result<()> {
    let mut options = arguments.harm.clone();
    options.rows.extend(row);
    match &arguments.only {
        Some(server) if row.is_some() => options.servers.push(server.clone()),
        Some(only) => bail!("`--only {only}` does not apply to `harm`: use --rows or --servers"),
        None => {}
    }
    if arguments.quick {
        options.rounds.get_or_insert(1);
        options.seconds.get_or_insert(2);
    }
    harm::run(&options, &programs()?, arguments.json)
}

/// The directory of the binaries to measure. Builds them, unless the user names one.
fn programs() -> Result<PathBuf> {
    if env::var_os(PROGRAMS).is_some() {
        return Ok(workspace::programs());
    }
    let mut directory = shipped::build("headroom")?;
    directory.pop();
    Ok(directory)
}

fn succeed(command: &mut Command) -> Result<()> {
    let status = command.status().with_context(|| format!("cannot run {command:?}"))?;
    if !status.success() {
        bail!("{command:?}: {status}");
    }
    Ok(())
}
