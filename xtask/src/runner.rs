//! The test runner. Each test has its own process and timeout, and with root its own network and mounts.
//!
//! cargo-nextest has no namespaces, and a fresh machine would have to compile it first.

pub(crate) mod binaries;
mod report;
mod schedule;
pub(crate) mod supervisor;
mod tool_check;

use std::{
    io::{Read as _, Seek as _},
    path::PathBuf,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use headroom_test_support::{Tool, missing_privilege};

use crate::{prebuilt, tools, workspace};
use binaries::Test;
use report::{Outcome, Report};

pub(crate) struct Options<'a> {
    pub(crate) variables: &'a [(&'a str, PathBuf)],
    /// The most tests that run at once.
    pub(crate) jobs: Option<u32>,
    /// For each test.
    pub(crate) timeout: Duration,
    /// Whether the output of passing tests is printed too.
    pub(crate) shows_output: bool,
    /// For tests that download.
    pub(crate) has_host_network: bool,
    /// Each test may use these without declaring them.
    pub(crate) declared_tools: &'a [Tool],
}

impl Default for Options<'_> {
    fn default() -> Self {
        Self {
            variables: &[],
            jobs: None,
            timeout: Duration::from_mins(10),
            shows_output: false,
            has_host_network: false,
            declared_tools: &[],
        }
    }
}

impl<'a> Options<'a> {
    /// For the tests of suites, which print their measurements.
    pub(crate) fn long(variables: &'a [(&'a str, PathBuf)]) -> Self {
        Self { variables, timeout: Duration::from_hours(3), shows_output: true, ..Self::default() }
    }
}

/// Builds cargo's `targets`, and runs those of their tests whose names contain one of `filters`, or all.
pub(crate) fn run_matching(
    targets: &[&str],
    filters: &[&str],
    options: &Options<'_>,
) -> Result<()> {
    prebuilt::check()?;
    match missing_privilege() {
        Some(reason) => println!(
            "Each test that creates cgroups, mounts or eBPF programs will be skipped: it {reason}."
        ),
        None => tools::install_for_tests(),
    }
    let mut tests = Vec::new();
    for binary in binaries::build(targets)? {
        tests.extend(binary.tests(false)?);
    }
    tests.retain(|test| filters.is_empty() || filters.iter().any(|it| test.name.contains(it)));
    ensure!(!tests.is_empty(), "no test has `{}` in its name", filters.join("` or `"));
    run(tests, options)
}

pub(crate) fn run(tests: Vec<Test>, options: &Options<'_>) -> Result<()> {
    println!("running {} tests", tests.len());
    let mut report = Report::new(options.shows_output);
    let run = |test: &Test| {
        run_one(test, options).unwrap_or_else(|error| Outcome {
            output: format!("cannot run the test: {error:#}"),
            ..Outcome::default()
        })
    };
    schedule::run_all(tests, options.jobs, run, |test, outcome| report.add(&test.name, &outcome));
    report.finish()
}

fn run_one(test: &Test, options: &Options<'_>) -> Result<Outcome> {
    // The build may have replaced this program's file.
    let mut command = Command::new("/proc/self/exe");
    command.arg("supervise").arg(format!("--timeout-s={}", options.timeout.as_secs()));
    command.args(options.has_host_network.then_some("--host-network"));
    command.args(options.declared_tools.iter().map(|tool| format!("--declare={tool:?}")));
    command.arg("--").arg(&test.binary.file);
    command.args(["--exact", "--include-ignored", "--no-capture", "--quiet", &test.name]);
    // With one thread, a test would run on the main thread, and change the namespaces that /proc/self shows.
    command.arg("--test-threads=2");
    command.current_dir(&test.binary.package).env("CARGO_MANIFEST_DIR", &test.binary.package);
    command.env(workspace::PROGRAMS, workspace::programs()).envs(options.variables.iter().cloned());
    // The developer may be signed in to a real cluster.
    command.env("XDG_CONFIG_HOME", "/nonexistent");
    for name in ["HEADROOM_ADDRESS", "HEADROOM_CA", "HEADROOM_CREDENTIAL", "HEADROOM_REVOCABLE"] {
        command.env_remove(name);
    }
    let mut log = tempfile::tempfile()?;
    let start = Instant::now();
    let supervisor = command.stdin(Stdio::null()).stderr(log.try_clone()?).output()?;
    let mut output = Vec::new();
    log.rewind()?;
    log.read_to_end(&mut output)?;
    Ok(Outcome {
        has_succeeded: supervisor.status.success(),
        output: String::from_utf8_lossy(&output).into_owned(),
        wall_s: start.elapsed().as_secs_f64(),
        cpu_s: String::from_utf8_lossy(&supervisor.stdout).trim().parse().ok(),
    })
}
