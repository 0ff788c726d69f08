//! `cargo xtask demo`: lends idle reservations, and takes them back when their owner needs them.
//!
//! `cargo xtask demo cluster` is in `cluster.rs`, and `cargo xtask demo failover` in `failover.rs`. All
//! else here is the short demo:
//!
//! Three phases of the real product on this machine, each with the same bursty service: alone, with
//! lending, and with lending but no reclaim. Nothing is simulated: the metrics are the kernel's
//! (eBPF, /proc/stat), the service's own clock, and the count of files that the batch job compressed.
//! Where lending is not possible, `simulated.rs` takes over.

mod batch;
mod cluster;
pub(crate) mod cpu;
mod failover;
mod log;
mod metrics;
mod phase;
mod rights;
mod service;
mod simulated;
pub(crate) mod stop;
mod up;

pub(crate) use cluster::web::write_site;
pub(crate) use service::ServiceArguments;
pub(crate) use service::run as run_service;
pub(crate) use up::terminate;

use crate::{system, workspace};
use anyhow::{Context as _, bail};
use headroom_harness::namespaces;
use metrics::Metrics;
use phase::{Kind, Outcome, Phase};
use std::{path::PathBuf, process::Stdio};

/// How to run the demo.
#[derive(clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    other: Option<Other>,
    /// Print one JSON object instead of the table
    #[arg(long)]
    json: bool,
    /// How often the service becomes busy in each phase
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    bursts: u32,
    /// Use this `headroom` binary instead of building one
    #[arg(long, value_name = "FILE", overrides_with = "binary")]
    binary: Option<PathBuf>,
    /// Only print what this process lacks for lending
    #[arg(long, hide = true)]
    check: bool,
}

/// Longer demos.
#[derive(clap::Subcommand)]
enum Other {
    /// Run a web service, Spark, MPI and a Mesos framework on one cluster, without lending and with it
    Cluster(cluster::Arguments),
    /// Kill leading allocators, and show how long the next one takes. Needs ZooKeeper
    Failover(failover::Arguments),
}

pub(crate) fn run(arguments: &Arguments) -> anyhow::Result<()> {
    stop::listen()?;
    match &arguments.other {
        Some(Other::Cluster(arguments)) => return cluster::run(arguments),
        Some(Other::Failover(arguments)) => return failover::run(arguments),
        None => {}
    }
    if arguments.check {
        println!("{}", rights::missing().unwrap_or_default());
        return Ok(());
    }
    let missing = rights::missing();
    if let Some(missing) = &missing {
        eprintln!(
            "Lending is not possible here: it {missing}.\nThe demo will run real tasks without limits, and show lending in the simulator."
        );
    }
    let headroom = arguments.binary.clone().map_or_else(|| build(&PROGRAMS), Ok)?;
    if let Some(missing) = missing {
        return simulated::run(&headroom, &missing, arguments.json);
    }
    // After the build, whose files are to be the user's own.
    system::become_root(&["--binary".as_ref(), headroom.as_ref()])?;
    namespaces::own_mounts();
    namespaces::own_network();
    namespaces::show_own_interfaces();
    if let Some(missing) = rights::found_by_doctor(&headroom, "can_lend")? {
        return simulated::run(&headroom, &missing, arguments.json);
    }
    let request_steps = service::calibrate();
    let run = |kind| {
        measure(&Phase { headroom: &headroom, request_steps, bursts: arguments.bursts, kind })
    };
    let metrics = Metrics {
        alone: run(Kind::Alone)?,
        lending: run(Kind::Lending)?,
        no_reclaim: run(Kind::NoReclaim)?,
    };
    if arguments.json {
        println!("{}", serde_json::to_string_pretty(&metrics)?);
    } else {
        println!("\n{metrics}");
    }
    Ok(())
}

/// Runs a phase and prints its metrics; once more if other programs disturbed it. The less disturbed
/// of the two runs counts.
fn measure(phase: &Phase<'_>) -> anyhow::Result<Outcome> {
    eprintln!("{}: {} bursts, about {} s", phase.kind, phase.bursts, phase.seconds());
    let first = phase.run()?;
    eprintln!("     {}", first.summary());
    if !first.is_disturbed() {
        return Ok(first);
    }
    eprintln!("     other processes or virtual machines disturbed this phase; once more");
    let second = phase.run()?;
    eprintln!("     {}", second.summary());
    Ok(if second.disturbance() < first.disturbance() { second } else { first })
}

/// With an example among the targets, all crates have the features that the tests need.
const PROGRAMS: [&str; 2] = ["--bin=headroom", "--example=failover"];

/// Builds the product as the tests do, so that neither builds anything for the other again. The agent
/// is quick enough without optimisation: it acts within microseconds, and waits are milliseconds.
fn build(targets: &[&str]) -> anyhow::Result<PathBuf> {
    if workspace::find_program("cc").is_none() {
        bail!("no C linker (cc) is there; on Debian: apt-get install -y gcc libc6-dev");
    }
    eprintln!("building headroom: 5 to 10 minutes on two cores, the first time");
    let status = workspace::cargo()
        .args(["build", "--profile=test"])
        .args(targets)
        .stdout(Stdio::null())
        .status()
        .context("cannot start cargo")?;
    if !status.success() {
        bail!("the build failed ({status})");
    }
    Ok(workspace::programs().join("headroom"))
}
