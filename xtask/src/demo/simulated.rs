//! The demo where lending is not possible: real tasks without limits, and lending in the simulator.

use std::{path::Path, process::Command};

use anyhow::{Context as _, Result, ensure};
use headroom_harness::{
    binaries,
    cluster::{Cluster, Settings},
};
use serde_json::{Value, json};

use super::{rights, stop};
use crate::toolchain::output;

const TASKS: usize = 3;
const SCRIPT: &str = "echo hello from task $HEADROOM_INDEX";

pub(super) fn run(headroom: &Path, missing: &str, as_json: bool) -> Result<()> {
    let tasks = match rights::found_by_doctor(headroom, "can_run_tasks")? {
        None => run_tasks(headroom)?,
        Some(cause) => {
            eprintln!("1/2  no task can run on this machine: it {cause}");
            0
        }
    };
    stop::check()?;
    eprintln!("2/2  lending, SIMULATED\n$ headroom simulate schedule");
    let simulation = output(
        Command::new(headroom).args(["simulate", "schedule"]).args(as_json.then_some("--json")),
    )?;
    if as_json {
        let simulation: Value = serde_json::from_str(&simulation)?;
        println!(
            "{:#}",
            json!({ "missing": missing, "real_tasks": tasks, "simulated": simulation })
        );
    } else {
        println!(
            "{simulation}\n\n{tasks} real tasks ran without limits, and lending was only simulated, because it {missing}."
        );
    }
    Ok(())
}

/// Returns how many have printed their line.
fn run_tasks(headroom: &Path) -> Result<usize> {
    eprintln!("1/2  real tasks on a cluster of this machine, without limits");
    binaries::take_from(headroom.parent().context("the program has no folder")?);
    let cluster = Cluster::up(&Settings::default());
    let indices = format!("1-{TASKS}");
    eprintln!(
        "$ headroom run --name hello --cpus 0.1 --array {indices} --wait -- sh -c '{SCRIPT}'"
    );
    let flags = ["run", "--name", "hello", "--cpus", "0.1", "--array", &indices, "--wait"];
    let done = cluster.headroom(&[&flags[..], &["--", "sh", "-c", SCRIPT]].concat());
    stop::check()?;
    ensure!(done.code == 0, "the tasks have failed: {}", done.err);
    let logs = cluster.headroom(&["job", "logs", "hello"]).out;
    eprintln!("$ headroom job logs hello\n{logs}");
    let count = logs.matches("hello from task").count();
    ensure!(count == TASKS, "only {count} of {TASKS} tasks have printed their line");
    Ok(count)
}
