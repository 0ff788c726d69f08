//! `cargo xtask bench others`: servers that run as a service of the machine, beside lent work of a node that
//! only lends.
//!
//! In each round, a server is measured alone, beside a job that computes, and beside one that starts many
//! processes, as a build does. Only figures of one round are compared with each other.

use super::{
    Arguments, Rate, SETTLE, batch, choose, find_rates, load, server::Server, stop, target::Target,
    terminate,
};
use crate::demo::{
    build,
    up::{Cluster, Node},
};
use serde::Serialize;
use std::{
    fs,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread::available_parallelism,
    time::Duration,
};

const LOADS: [u32; 2] = [20, 40];
const CGROUPS: &str = "/sys/fs/cgroup";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Job {
    Computes,
    Builds,
}

/// One round of one load.
#[derive(Clone, Debug, Serialize)]
struct Round {
    server: &'static str,
    load_percent: u32,
    job: Job,
    alone_ms_p99: f64,
    beside_ms_p99: f64,
    /// Part of the CPU time that nobody else used which the job got.
    part_of_idle: f64,
}

pub(crate) fn run(arguments: &Arguments<'_>) -> anyhow::Result<()> {
    stop::listen()?;
    let headroom = build(&crate::demo::PROGRAMS)?;
    let mut all = Vec::new();
    for server in choose(arguments.only)? {
        let rounds = measure(server, &headroom, arguments)?;
        if !arguments.json {
            print(&rounds);
        }
        all.extend(rounds);
    }
    if arguments.json {
        println!("{}", serde_json::to_string_pretty(&all)?);
    }
    Ok(())
}

fn measure(
    server: &Server,
    headroom: &Path,
    arguments: &Arguments<'_>,
) -> anyhow::Result<Vec<Round>> {
    let cluster = Cluster::start(headroom, &[Node::lending_only()])?;
    let (line, questions) = server.prepare(cluster.dir())?;
    let service = Service::start(server.name, &line)?;
    let target = questions.wait()?;
    let rates = find_rates(&target, &cluster, &LOADS)?;
    let time = Duration::from_secs(arguments.seconds);
    let mut rounds = Vec::new();
    for round in 1..=arguments.rounds {
        eprintln!("{}, round {round} of {}", server.name, arguments.rounds);
        for (rate, job) in
            rates.iter().flat_map(|rate| [(rate, Job::Computes), (rate, Job::Builds)])
        {
            // By turns, so that a machine that gets slower or faster favours neither.
            let (alone, (beside, part_of_idle)) = if round % 2 == 0 {
                let beside = beside(&target, &cluster, rate, job, time)?;
                (alone(&target, &cluster, rate, time)?, beside)
            } else {
                (alone(&target, &cluster, rate, time)?, beside(&target, &cluster, rate, job, time)?)
            };
            rounds.push(Round {
                server: server.name,
                load_percent: rate.load_percent,
                job,
                alone_ms_p99: alone,
                beside_ms_p99: beside,
                part_of_idle,
            });
        }
    }
    drop(service);
    Ok(rounds)
}

fn alone(target: &Target, cluster: &Cluster, rate: &Rate, time: Duration) -> anyhow::Result<f64> {
    load(target, cluster, rate.per_second, SETTLE)?;
    Ok(load(target, cluster, rate.per_second, time)?.1.ms_p99)
}

/// The p99 beside a job, and the part of the idle CPU time that it got.
fn beside(
    target: &Target,
    cluster: &Cluster,
    rate: &Rate,
    job: Job,
    time: Duration,
) -> anyhow::Result<(f64, f64)> {
    let cpus = available_parallelism()?.get();
    let script = match job {
        Job::Computes => {
            format!("for cpu in $(seq {cpus}); do sha256sum /dev/zero & done; wait")
        }
        Job::Builds => batch::script(cpus),
    };
    let line = [
        "--revocable",
        "--cpus",
        "0.1",
        "--memory",
        "256MiB",
        "--name",
        "job",
        "--grace",
        "1s",
        "--",
    ];
    let mut run = cluster.run(&[&line[..], &["sh", "-c", &script]].concat())?;
    // Nobody reads what it prints.
    drop(run.stdout.take());
    let runs = || Ok(cluster.runs("job")?.then_some(()));
    let measured = stop::wait("the job's place", Duration::from_secs(30), runs).and_then(|()| {
        load(target, cluster, rate.per_second, SETTLE)?;
        load(target, cluster, rate.per_second, time)
    });
    terminate(&mut run);
    let (cpu, latency) = measured?;
    Ok((latency.ms_p99, cpu.lent_part_of_idle))
}

/// A server that systemd would have started.
struct Service {
    child: Child,
    groups: Vec<PathBuf>,
}

impl Service {
    fn start(name: &str, line: &str) -> anyhow::Result<Self> {
        let mounts = fs::read_dir(CGROUPS)?.flatten().map(|mount| mount.path());
        // Beside hierarchies of cgroup v1 is an ordinary directory.
        let is_group = |mount: &PathBuf| mount.join("cgroup.procs").exists();
        let all = mounts.chain([PathBuf::from(CGROUPS)]).filter(is_group);
        let groups: Vec<_> = all.map(|mount| mount.join(format!("bench-{name}.service"))).collect();
        // Where a hierarchy can't have it, there is no such directory.
        let groups: Vec<_> = groups.into_iter().filter(|dir| fs::create_dir(dir).is_ok()).collect();
        let enter = groups.iter().map(|dir| format!("echo $$ > {}/cgroup.procs; ", dir.display()));
        let line = enter.collect::<String>() + line;
        let mut command = Command::new("sh");
        command
            .args(["-c", &line])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        Ok(Self { child: command.spawn()?, groups })
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        terminate(&mut self.child);
        headroom_harness::cgroups::remove(&self.groups);
    }
}

fn print(rounds: &[Round]) {
    for load_percent in LOADS {
        for job in [Job::Computes, Job::Builds] {
            let of: Vec<_> = rounds
                .iter()
                .filter(|it| it.load_percent == load_percent && it.job == job)
                .collect();
            let Some(first) = of.first() else { continue };
            let sorted = |figure: fn(&Round) -> f64| {
                let mut all: Vec<_> = of.iter().map(|round| figure(round)).collect();
                all.sort_by(f64::total_cmp);
                all
            };
            let ratios = sorted(|round| round.beside_ms_p99 / round.alone_ms_p99.max(0.001));
            let alone = sorted(|round| round.alone_ms_p99);
            let idle = sorted(|round| round.part_of_idle);
            let [low, high] = interval(&ratios);
            println!(
                "{:<11} {load_percent} % load, beside a job that {}: p99 {:.2} times ({low:.2} to {high:.2}) \
                 that alone ({:.2} ms); the job got {:.0} % of the idle CPU",
                first.server,
                if job == Job::Computes { "computes" } else { "builds" },
                median(&ratios),
                median(&alone),
                100.0 * median(&idle),
            );
        }
    }
}

fn median(sorted: &[f64]) -> f64 {
    let (low, high) = (sorted[(sorted.len() - 1) / 2], sorted[sorted.len() / 2]);
    (low + high) / 2.0
}

/// Where the true median lies in 95 of 100 cases, or more: between the second figure from below and from
/// above if there are nine or more, else between the first and the last.
fn interval(sorted: &[f64]) -> [f64; 2] {
    let out = usize::from(sorted.len() >= 9);
    [sorted[out], sorted[sorted.len() - 1 - out]]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_interval_leaves_out_one_figure_on_each_side() {
        let ten: Vec<_> = (1..=10).map(f64::from).collect();
        assert_eq!((median(&ten), interval(&ten)), (5.5, [2.0, 9.0]));
        assert_eq!((median(&ten[..3]), interval(&ten[..3])), (2.0, [1.0, 3.0]));
    }
}
