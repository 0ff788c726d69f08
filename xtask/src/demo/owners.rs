//! `cargo xtask bench lending`: servers that nobody here wrote, under open-loop load, beside a batch job
//! that takes what they leave idle.
//!
//! In each round a server runs alone, with the job on lent CPUs, the same without reclaim, and with the two
//! means that a user has without Headroom: cgroup weights and `nice`. The figures are medians of the rounds.

pub(crate) mod others;
mod requests;
mod server;
mod table;
mod target;

use super::{
    batch::{self, Batch},
    build,
    cpu::CpuUse,
    stop,
    up::{Cluster, Node, Reclaim, terminate},
};
use anyhow::bail;
use requests::Latency;
use serde::Serialize;
use server::Server;
use std::{path::Path, process::Child, thread::available_parallelism, time::Duration};
use target::Target;

/// How much of the node the server and its clients use when they are alone, in percent.
const LOADS: [u32; 3] = [20, 40, 60];
/// Before each measurement.
const SETTLE: Duration = Duration::from_secs(1);
/// How often the rate of requests is corrected until it causes the wanted load.
const CORRECTIONS: usize = 4;
/// Part of the CPUs that other programs may use, 0 to 1. Otherwise the loads would be too low.
const BUSY: f64 = 0.1;
/// For the server to be known as idle before anything is lent.
const LEAD: Duration = Duration::from_secs(10);
const RESERVED: f64 = 0.9;
/// The CPU weight of the job, compared with the server's reservation.
const WEIGHT_CPUS: &str = "0.02";

/// What the benchmark measures.
pub(crate) struct Arguments<'a> {
    pub(crate) json: bool,
    /// Only the server of this name.
    pub(crate) only: Option<&'a str>,
    /// For each load in each round.
    pub(crate) seconds: u64,
    pub(crate) rounds: usize,
}

/// How the job shares the node with the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Sharing {
    Alone,
    Lent,
    NoReclaim,
    Weights,
    Nice,
}

/// One measurement.
#[derive(Clone, Debug, Serialize)]
struct Outcome {
    sharing: Sharing,
    load_percent: u32,
    /// Part of the node's CPU time that was used, 0 to 1.
    utilization: f64,
    /// CPU time that the machine's host gave to others, relative to that of the node.
    stolen: f64,
    #[serde(flatten)]
    latency: Latency,
}

/// All measurements of one server.
#[derive(Serialize)]
struct Measured {
    server: &'static str,
    rates: Vec<Rate>,
    outcomes: Vec<Outcome>,
}

/// The requests that cause a load.
#[derive(Clone, Copy, Debug, Serialize)]
struct Rate {
    load_percent: u32,
    per_second: f64,
}

pub(crate) fn run(arguments: &Arguments<'_>) -> anyhow::Result<()> {
    stop::listen()?;
    let servers = choose(arguments.only)?;
    let headroom = build(&crate::demo::PROGRAMS)?;
    let mut all = Vec::new();
    for server in servers {
        let measured = measure(server, &headroom, arguments)?;
        if !arguments.json {
            println!("{}", table::of(&measured));
        }
        all.push(measured);
    }
    if arguments.json {
        println!("{}", serde_json::to_string_pretty(&all)?);
    }
    Ok(())
}

/// The servers to measure, which must be installed.
fn choose(only: Option<&str>) -> anyhow::Result<Vec<&'static Server>> {
    let chosen = |server: &&Server| only.is_none_or(|only| only == server.name);
    let servers: Vec<_> = server::ALL.iter().filter(chosen).collect();
    if servers.is_empty() {
        let names: Vec<_> = server::ALL.iter().map(|server| server.name).collect();
        bail!("no server of that name; there are {}", names.join(", "));
    }
    let missing: Vec<_> = servers.iter().filter(|server| server.program().is_none()).collect();
    if !missing.is_empty() {
        let packages: Vec<_> = missing.iter().map(|server| server.package).collect();
        bail!("servers are missing; on Debian: apt-get install -y {}", packages.join(" "));
    }
    Ok(servers)
}

fn measure(
    server: &Server,
    headroom: &Path,
    arguments: &Arguments<'_>,
) -> anyhow::Result<Measured> {
    let mut measured = Measured { server: server.name, rates: Vec::new(), outcomes: Vec::new() };
    for round in 1..=arguments.rounds {
        for sharing in [Sharing::Lent, Sharing::NoReclaim, Sharing::Weights, Sharing::Nice] {
            eprintln!("{}, round {round} of {}: {sharing:?}", server.name, arguments.rounds);
            let is_lent = sharing == Sharing::Lent;
            let node = Node::whole_machine(if is_lent { Reclaim::On } else { Reclaim::Off });
            let cluster = Cluster::start(headroom, &[node])?;
            let mut running = Running::start(&cluster, server, sharing)?;
            let time = Duration::from_secs(arguments.seconds);
            if measured.rates.is_empty() {
                measured.rates = find_rates(&running.target, &cluster, &LOADS)?;
            }
            if is_lent {
                let alone = running.load_each(&cluster, Sharing::Alone, &measured.rates, time)?;
                measured.outcomes.extend(alone);
            }
            running.add_batch(&cluster, sharing)?;
            let beside = running.load_each(&cluster, sharing, &measured.rates, time)?;
            measured.outcomes.extend(beside);
        }
    }
    Ok(measured)
}

/// A server and what runs beside it.
struct Running {
    target: Target,
    tasks: Vec<Child>,
    /// Ends before the server.
    batch: Option<Batch>,
}

impl Running {
    fn start(cluster: &Cluster, server: &Server, sharing: Sharing) -> anyhow::Result<Self> {
        let (mut line, questions) = server.prepare(cluster.dir())?;
        if sharing == Sharing::Nice {
            // `nice` counts only within a cgroup.
            let script = batch::script(available_parallelism()?.get()).replace('\'', r"'\''");
            line = format!("nice -n 19 sh -c '{script}' & {line}");
        }
        let reserved = format!("{:.3}", available_parallelism()?.get() as f64 * RESERVED);
        let mut owner = task(cluster, "server", &reserved, &line)?;
        let target = questions.wait().inspect_err(|_| terminate(&mut owner))?;
        Ok(Self { target, tasks: vec![owner], batch: None })
    }

    fn add_batch(&mut self, cluster: &Cluster, sharing: Sharing) -> anyhow::Result<()> {
        let cpus = available_parallelism()?.get();
        match sharing {
            Sharing::Alone | Sharing::Nice => {}
            Sharing::Weights => {
                self.tasks.push(task(cluster, "batch", WEIGHT_CPUS, &batch::script(cpus))?);
            }
            Sharing::Lent | Sharing::NoReclaim => {
                stop::pause(LEAD)?;
                cluster.lend(true)?;
                self.batch = Batch::start(cluster, cpus)?;
                if self.batch.is_none() {
                    bail!("nothing could be lent: other programs keep this machine busy");
                }
            }
        }
        Ok(())
    }

    fn load_each(
        &self,
        cluster: &Cluster,
        sharing: Sharing,
        rates: &[Rate],
        time: Duration,
    ) -> anyhow::Result<Vec<Outcome>> {
        let measure = |rate: &Rate| {
            load(&self.target, cluster, rate.per_second, SETTLE)?;
            let (CpuUse { utilization, stolen, .. }, latency) =
                load(&self.target, cluster, rate.per_second, time)?;
            Ok(Outcome { sharing, load_percent: rate.load_percent, utilization, stolen, latency })
        };
        rates.iter().map(measure).collect()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.batch = None;
        self.tasks.iter_mut().for_each(terminate);
    }
}

/// Finds the requests per second that cause each load.
fn find_rates(target: &Target, cluster: &Cluster, loads: &[u32]) -> anyhow::Result<Vec<Rate>> {
    let before = cluster.cpu_times()?;
    stop::pause(SETTLE)?;
    let idle = cluster.cpu_times()?.since(before, available_parallelism()?.get() as f64);
    if idle.utilization > BUSY {
        let percent = idle.utilization * 100.0;
        bail!("other programs use {percent:.0} % of the CPUs: stop them before you measure");
    }
    let most = target.most_per_second()?;
    let rate = |load_percent: &u32| {
        let wanted = f64::from(*load_percent) / 100.0;
        let mut per_second = most * wanted;
        for _ in 0..CORRECTIONS {
            let (cpu, _) = load(target, cluster, per_second, SETTLE)?;
            per_second = (per_second * wanted / cpu.utilization.max(0.01)).min(most);
        }
        Ok(Rate { load_percent: *load_percent, per_second })
    };
    loads.iter().map(rate).collect()
}

fn load(
    target: &Target,
    cluster: &Cluster,
    per_second: f64,
    time: Duration,
) -> anyhow::Result<(CpuUse, Latency)> {
    let before = cluster.cpu_times()?;
    let latency = requests::load(target, per_second, time)?;
    let used = cluster.cpu_times()?.since(before, available_parallelism()?.get() as f64);
    Ok((used, latency))
}

fn task(cluster: &Cluster, name: &str, cpus: &str, line: &str) -> anyhow::Result<Child> {
    let flags = ["--name", name, "--cpus", cpus, "--memory", "512MiB", "--"];
    cluster.run(&[&flags[..], &["sh", "-c", line]].concat())
}
