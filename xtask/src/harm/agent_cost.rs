//! The agent's own CPU time with 50 guaranteed tasks, a lent one, and 2,000 services of others. Ten of these are
//! busy, and the agent must cover them all.

use super::{
    node::Node,
    options::{Contender, Options, Row},
    report::{Bound, Line, Metric, Report},
    service::Service,
};
use crate::demo::stop;
use anyhow::bail;
use nix::{
    time::{clock_getcpuclockid, clock_gettime},
    unistd::Pid,
};
use std::time::{Duration, Instant};

const TASKS: usize = 50;
const SERVICES: usize = 2_000;
/// They start last.
const BUSY_SERVICES: usize = 10;
const MOST_PERCENT: f64 = 1.0;
const BUSY: &str = "while sleep 0.02; do :; done";
const SLEEP: &str = "exec sleep 100000";
/// More CPUs than the machine has, so that some can be lent.
const NODE: &str = "cpus = 8.0\n";
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// The agent finds new services within this time.
const SETTLE: Duration = Duration::from_secs(20);
/// Three of these hold a whole period of the agent's slowest polls.
const WINDOW_S: u64 = 10;

pub(super) fn run(options: &Options, report: &mut Report) -> anyhow::Result<()> {
    if !options.jobs.is_empty() {
        return Ok(());
    }
    for contender in options.contenders(&[Contender::Balanced]) {
        if contender.is_headroom() {
            let percents = measure(options, contender);
            stop::check()?;
            let target = Some(Bound::AtMost(MOST_PERCENT));
            let metrics = percents.map(|all| vec![Metric::new("percent_of_a_core", all, target)]);
            report.add(Line::new(Row::Agent, "sleepers", "sleeper", contender).with(metrics));
        }
    }
    Ok(())
}

fn measure(options: &Options, contender: Contender) -> anyhow::Result<Vec<f64>> {
    let node = Node::start(options, contender, NODE);
    let workspace = &node.cluster.workspace;
    for number in 0..TASKS {
        node.run(&format!("task-{number}"), &["--cpus", "0.1", "--memory", "16MiB"], SLEEP)?;
    }
    node.run("lent", &["--revocable", "--cpus", "0.1", "--memory", "16MiB"], SLEEP)?;
    let all_run = || workspace.cgroups.pids_by_container().len() > TASKS && node.has_lent_tasks();
    stop::wait("all tasks to run", START_TIMEOUT, || Ok(all_run().then_some(())))?;
    let line = |at| if at < SERVICES - BUSY_SERVICES { SLEEP } else { BUSY };
    let services = (0..SERVICES).map(|at| Service::start(workspace, &format!("s{at}"), line(at)));
    let mut services = services.collect::<anyhow::Result<Vec<_>>>()?;
    stop::pause(SETTLE)?;
    let clock = clock_getcpuclockid(Pid::from_raw(node.agent.pid()))?;
    let window = |_| {
        let (start, before) = (Instant::now(), clock_gettime(clock)?);
        stop::pause(options.window(WINDOW_S))?;
        let used = Duration::from(clock_gettime(clock)? - before);
        Ok(100.0 * used.div_duration_f64(start.elapsed()))
    };
    let percents = (0..options.rounds()).map(window).collect();
    if !all_run() || !services.iter_mut().all(Service::is_running) {
        bail!("a task or a service exited during the measurement");
    }
    let status: serde_json::Value = serde_json::from_str(&node.headroom(&["status", "--json"])?)?;
    services.iter_mut().for_each(Service::begin_to_stop);
    let coverage = &status["agents"][0]["guard_coverage"][0];
    let is_covered = coverage["owner_count"].as_u64() >= Some(BUSY_SERVICES as u64)
        && coverage["uncovered_owners"][0].is_null();
    if contender != Contender::CpuOnly && !is_covered {
        bail!("the agent does not cover all busy services: {coverage}");
    }
    percents
}
