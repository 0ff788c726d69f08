//! `cargo xtask bench jobs`: what large arrays cost, beside HyperQueue. docs/performance.md describes the method.

mod hyperqueue;
mod idle_requests;
mod inputs;
mod monitoring;
mod node;
pub(crate) mod python;
pub(crate) mod slurm;

use crate::{demo::stop, harm::Summary};
use anyhow::{Result, bail};
use headroom_harness::{binaries, wait::wait_until};
use node::Node;
use serde::Serialize;
use std::path::Path;

const PARTS: [&str; 9] = [
    "throughput",
    "idle-requests",
    "growth",
    "queries",
    "foreground",
    "waiting",
    "inputs",
    "webhook",
    "web-ui",
];
/// `throughput` without HyperQueue, to compare two builds. It runs only on request.
const ARRAYS: &str = "arrays";
const QUERIES: [&[&str]; 3] = [&["job", "list", "--all"], &["inspect", "big"], &["wait", "big"]];

/// The median of some rounds.
#[derive(Serialize)]
struct Row {
    what: String,
    median: f64,
    values: Vec<f64>,
}

fn row(what: impl Into<String>, values: Vec<f64>) -> Row {
    let median = Summary::of(values.iter().copied()).median;
    Row { what: what.into(), median, values }
}

fn ratios(above: &[f64], below: &[f64]) -> Vec<f64> {
    above.iter().zip(below).map(|(above, below)| above / below).collect()
}

/// `is_quick`: a tenth of the tasks, in one round.
pub(crate) fn run(
    programs: &Path,
    only: Option<&str>,
    is_quick: bool,
    as_json: bool,
) -> Result<()> {
    if let Some(only) = only.filter(|only| !PARTS.contains(only) && *only != ARRAYS) {
        bail!("`--only {only}` is none of {}, {ARRAYS}", PARTS.join(", "));
    }
    stop::listen()?;
    binaries::take_from(&programs.canonicalize()?);
    let (tasks, rounds) = if is_quick { (1_000, 1) } else { (10_000, 3) };
    let mut rows = Vec::new();
    for part in only.map_or(PARTS.to_vec(), |only| vec![only]) {
        eprintln!("measuring {part}");
        rows.extend(match part {
            "throughput" => throughput(tasks, rounds)?,
            "idle-requests" => idle_requests::measure(rounds)?,
            ARRAYS => arrays(tasks)?,
            "growth" => growth(tasks, rounds)?,
            "queries" => queries(tasks * 10)?,
            "foreground" => foreground()?,
            "waiting" => waiting(tasks * 10)?,
            "webhook" => monitoring::webhook()?,
            "web-ui" => monitoring::web_ui(tasks)?,
            _ => inputs::measure(tasks / 10, rounds)?,
        });
    }
    print(rows, as_json);
    Ok(())
}

fn print(rows: Vec<Row>, as_json: bool) {
    if as_json {
        println!("{}", serde_json::json!({ "rows": rows }));
    } else {
        for Row { what, median, values } in rows {
            println!("{what:<62} {median:>9.3}   {values:.3?}");
        }
    }
}

fn guaranteed_seconds(tasks: u32, cpus: &str) -> Result<f64> {
    Node::start().seconds_for_array("big", (tasks, cpus), &["--", "true"])
}

fn lent_seconds(tasks: u32, cpus: &str) -> Result<f64> {
    let flags = [&node::BORROWER[..], &["--", "true"]].concat();
    Node::start_lending()?.seconds_for_array("big", (tasks, cpus), &flags)
}

fn arrays(tasks: u32) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for cpus in ["1", "0.1"] {
        let name = |class: &str| format!("{tasks} `true` of {cpus} CPUs, {class}, s");
        rows.push(row(name("guaranteed"), vec![guaranteed_seconds(tasks, cpus)?]));
        rows.push(row(name("lent, isolated"), vec![lent_seconds(tasks, cpus)?]));
    }
    Ok(rows)
}

fn throughput(tasks: u32, rounds: usize) -> Result<Vec<Row>> {
    let (version, mut rows) = (hyperqueue::version()?, Vec::new());
    for cpus in ["1", "0.1"] {
        let (mut theirs, mut guaranteed, mut lent) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..rounds {
            theirs.push(hyperqueue::seconds_for_array((tasks, cpus), &["true"])?);
            guaranteed.push(guaranteed_seconds(tasks, cpus)?);
            lent.push(lent_seconds(tasks, cpus)?);
        }
        let name = |who: &str| format!("{tasks} `true` of {cpus} CPUs, {who}");
        for (class, ours) in [("guaranteed", guaranteed), ("lent, isolated", lent)] {
            rows.push(row(name(&format!("{class} / HyperQueue")), ratios(&ours, &theirs)));
            rows.push(row(name(&format!("{class}, s")), ours));
        }
        rows.push(row(name(&format!("{version}, s")), theirs));
    }
    Ok(rows)
}

fn foreground() -> Result<Vec<Row>> {
    let node = Node::start();
    let times = (0..41).map(|_| Ok(node.time(&["run", "--", "true"])?.0 * 1e3));
    Ok(vec![row("`run -- true`, ms", times.collect::<Result<_>>()?)])
}

fn waiting(tasks: u32) -> Result<Vec<Row>> {
    let node = Node::start();
    node.time(&["run", "--name", "big", "--array", &format!("1-{tasks}"), "--", "sleep", "1000"])?;
    wait_until("its first task runs", || {
        node.cluster.headroom(&["inspect", "big-1", "--json"]).json()["tasks"][0]["state"]
            == "running"
    });
    let mib = node.allocator_peak_mib()?;
    node.time(&["kill", "big"])?;
    Ok(vec![row(format!("allocator's peak memory with {tasks} waiting tasks, MiB"), vec![mib])])
}

fn growth(tasks: u32, rounds: usize) -> Result<Vec<Row>> {
    let (mut cpu, mut logs) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()]);
    for (at, tasks) in [(0, tasks / 10), (1, tasks)].into_iter().cycle().take(2 * rounds) {
        let node = Node::start();
        let before = node.allocator_cpu_seconds()?;
        node.seconds_for_array("big", (tasks, "1"), &["--", "echo", "marker"])?;
        cpu[at].push(node.allocator_cpu_seconds()? - before);
        let (seconds, output) = node.time(&["job", "logs", "big"])?;
        if output.lines().filter(|line| *line == "marker").count() != tasks as usize {
            bail!("`job logs` has not printed the output of all {tasks} tasks");
        }
        logs[at].push(seconds);
    }
    let rows = [("allocator CPU", cpu), ("`job logs`", logs)].map(|(what, [few, many])| {
        let ratio = row(format!("{what}, for 10 times the tasks"), ratios(&many, &few));
        [
            row(format!("{what}, {} tasks, s", tasks / 10), few),
            row(format!("{what}, {tasks} tasks, s"), many),
            ratio,
        ]
    });
    Ok(rows.into_iter().flatten().collect())
}

fn queries(tasks: u32) -> Result<Vec<Row>> {
    let node = Node::start();
    let seconds = node.seconds_for_array("big", (tasks, "1"), &["--", "true"])?;
    let mut rows = vec![row(format!("{tasks} tasks of `true`, s"), vec![seconds])];
    for line in QUERIES {
        let times = (0..11).map(|_| Ok(node.time(line)?.0 * 1e3)).collect::<Result<_>>()?;
        rows.push(row(format!("`{}` with {tasks} finished tasks, ms", line.join(" ")), times));
    }
    let mib = node.allocator_peak_mib()?;
    rows.push(row(format!("allocator's peak memory with {tasks} finished tasks, MiB"), vec![mib]));
    Ok(rows)
}
