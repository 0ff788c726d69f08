//! HyperQueue, from its makers' Python package, which has the server and the worker in it.

use crate::{install, workspace};
use anyhow::{Context as _, Result, ensure};
use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

const PACKAGE: &str = "hyperqueue==0.27.0";
/// Prints the seconds from the submission until the wait returns. A failed task raises an exception.
const ARRAY: &str = "
import sys, time
from hyperqueue import Job, LocalCluster
with LocalCluster('server') as cluster:
    cluster.start_worker()
    client, job = cluster.client(), Job()
    for _ in range(int(sys.argv[1])):
        job.program(['true'])
    began = time.monotonic()
    client.wait_for_jobs([client.submit(job)])
    print(time.monotonic() - began)
";

/// Returns the Python that has it.
pub(super) fn install() -> Result<PathBuf> {
    let dir = install::once(&workspace::target().join("hyperqueue"), PACKAGE, |dir| {
        install::step(&mut install::venv(dir)?(&["install", PACKAGE]))
    });
    Ok(dir?.join("venv/bin/python"))
}

pub(super) fn seconds_for_array(python: &Path, tasks: u32) -> Result<f64> {
    let dir = headroom_harness::workspace::Workspace::new();
    let mut command = Command::new(python);
    let output =
        command.args(["-c", ARRAY, &tasks.to_string()]).current_dir(dir.path()).output()?;
    ensure!(output.status.success(), "HyperQueue: {}", String::from_utf8_lossy(&output.stderr));
    let files = fs::read_dir(dir.path().join("job-1")).context("HyperQueue's outputs")?.count();
    ensure!(files == 2 * tasks as usize, "HyperQueue has written {files} output files");
    let text = String::from_utf8(output.stdout)?;
    Ok(text.lines().last().unwrap_or_default().parse()?)
}
