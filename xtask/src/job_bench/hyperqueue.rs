//! The same array on HyperQueue, with one server and one worker.

use anyhow::{Context as _, Result, ensure};
use headroom_harness::workspace::Workspace;
use std::{fs, process::Command};

/// Its server listens on all addresses, so it gets a network of its own; the PID namespace kills what is left.
const NAMESPACES: [&str; 5] = ["--net", "--uts", "--pid", "--fork", "--kill-child"];
/// Prints the nanoseconds from the submission until the job has succeeded.
const ARRAY: &str = r#"
ip link set lo up && hostname localhost
export HQ_SERVER_DIR=$PWD/server
hq server start >&2 &
until hq server info >&2; do sleep 0.1; done
hq worker start >&2 &
hq worker wait 1 >&2
began=$(date +%s%N)
hq submit --array "1-$0" --wait "$@" >&2
echo $(($(date +%s%N) - began))
"#;

pub(super) fn version() -> Result<String> {
    let output = Command::new("hq").arg("--version").output();
    let output = output.context("cannot run `hq`: put HyperQueue's binary on the PATH")?;
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

/// `rest`: further flags, and the command.
pub(super) fn seconds_for_array((tasks, cpus): (u32, &str), rest: &[&str]) -> Result<f64> {
    let dir = Workspace::new();
    let mut command = Command::new("timeout");
    command.args(["--signal=KILL", "600", "unshare"]).args(NAMESPACES);
    command
        .args(["--mount-proc", "sh", "-ec", ARRAY, &tasks.to_string(), "--cpus", cpus])
        .args(rest);
    let output = command.current_dir(dir.path()).output()?;
    ensure!(output.status.success(), "HyperQueue: {}", String::from_utf8_lossy(&output.stderr));
    let files = fs::read_dir(dir.path().join("job-1")).context("HyperQueue's outputs")?.count();
    ensure!(files == 2 * tasks as usize, "HyperQueue has written {files} output files");
    Ok(String::from_utf8(output.stdout)?.trim().parse::<f64>()? / 1e9)
}
