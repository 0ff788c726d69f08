//! Runs all tests: unit tests, property tests, tests of kernel features, and tests of the whole
//! product.
//!
//! A single `cargo test` builds the tests of the workspace's default members, so everything is built once. The
//! output names each skipped test with the reason.

use std::{
    env,
    io::{BufRead as _, BufReader},
    path::Path,
    process::Stdio,
};

use anyhow::{Context as _, Result, bail};

use crate::{
    prebuilt, test_closed, test_compose, test_java,
    test_mesos::{self, HA_KILLS},
    test_ml, test_packages, test_programs, test_server,
    test_skips::Skips,
    test_web_ui, test_yarn, workspace,
};

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Run only tests whose name contains this; `mesos` runs the tests with Mesos' clients; `yarn`,
    /// `spark`, `spark4` and `flink` run those with Apache's programs; `ml` those that train models;
    /// `page` uses the page in a browser; `closed` runs all these beside a closed cluster;
    /// `drill` kills each daemon 25 times instead of 3; `ha` kills 100 leading allocators instead of 3;
    /// `security` tries what callers have no right to, and prints each refusal; `packages` installs and removes
    /// what `cargo xtask dist` made; `server` runs its package on a Debian with systemd and Docker in qemu;
    /// `compose` compares containers with those of Docker Compose
    filter: Option<String>,
}

type Own = (&'static str, fn() -> Result<()>);

/// Tests that need other people's programs, by the filter that selects them.
const OWN: [Own; 8] = [
    (test_closed::WORD, test_closed::run),
    (test_compose::WORD, test_compose::run),
    (test_mesos::WORD, test_mesos::run),
    (test_ml::WORD, test_ml::run),
    (test_packages::WORD, test_packages::run),
    (test_web_ui::WORD, test_web_ui::run),
    (test_server::WORD, test_server::run),
    (test_yarn::WORD, test_yarn::run),
];

/// The filter that selects the drill in its long form.
const DRILL: &str = "drill";
const DRILL_KILLS: &str = "25";
/// Selects the tests of several allocators, in their long form. Many names contain it.
const HA: &str = "ha";
const HA_TESTS: [&str; 5] = [HA, "ha_cuts", "ha_slow", "ha_followers", "ha_jobs"];
const MANY_KILLS: &str = "100";
/// Selects the attempts without a right, whose table is printed.
const SECURITY: &str = "security";

/// The tests start real daemons and busy loops. With more threads, they only slow each other down.
const THREADS: &str = "2";

pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    let mut own = OWN.iter().filter(|(word, _)| arguments.filter.as_deref() == Some(*word));
    if let Some((_, run)) = own.next() {
        return run();
    }
    if let Some(filter) = &arguments.filter
        && test_java::run(filter)?
    {
        return Ok(());
    }
    prebuilt::check()?;
    say_what_this_machine_lacks();
    if arguments.filter.is_none() {
        return run_all();
    }
    let mut command = workspace::cargo();
    command.args(["test", "--no-fail-fast"]);
    let kills = env::var(HA_KILLS).unwrap_or_else(|_| MANY_KILLS.to_owned());
    match arguments.filter.as_deref() {
        Some(HA) => {
            command.args(HA_TESTS.iter().flat_map(|name| ["--test", name]));
            command.env(HA_KILLS, &kills);
        }
        Some(SECURITY) => _ = command.args(["--test", SECURITY]),
        filter => {
            command.args(filter);
            // The whole-product tests start these programs. Cargo has built them by then.
            command.env("HEADROOM_TEST_PROGRAMS", workspace::target().join("debug"));
        }
    }
    command.args(["--", "--show-output"]);
    command.stdout(Stdio::piped());
    command.env("RUST_TEST_THREADS", THREADS);
    if arguments.filter.as_deref() == Some(DRILL) && env::var_os("HEADROOM_DRILL_KILLS").is_none() {
        command.env("HEADROOM_DRILL_KILLS", DRILL_KILLS);
    }
    let mut cargo = command.spawn().context("cannot run cargo")?;
    let output = cargo.stdout.take().context("cargo has no output")?;
    let mut skips = Skips::default();
    for line in BufReader::new(output).lines() {
        if let Some(line) = skips.pass(&line?) {
            println!("{line}");
        }
    }
    let status = cargo.wait()?;
    if !status.success() {
        bail!("cargo test failed ({status})");
    }
    if arguments.filter.as_deref() == Some(HA) {
        test_mesos::run_jobs(&kills)?;
    }
    Ok(())
}

/// Runs all test programs, then the examples in the documentation of crates.
fn run_all() -> Result<()> {
    let programs = test_programs::build()?;
    let folder = workspace::target().join("debug").display().to_string();
    let threads = ("RUST_TEST_THREADS", THREADS.to_owned());
    let ran = test_programs::run(programs, &[("HEADROOM_TEST_PROGRAMS", folder), threads]);
    let status = workspace::cargo().args(["test", "--doc"]).status().context("cannot run cargo")?;
    ran?;
    if !status.success() {
        bail!("examples in the documentation failed ({status})");
    }
    Ok(())
}

/// Runs before the build, so that no one waits for tests that will be skipped.
fn say_what_this_machine_lacks() {
    if !nix::unistd::geteuid().is_root() {
        println!("not root: tests that make cgroups, load eBPF or mount will be skipped");
    }
    for (path, what) in [
        ("/sys/kernel/btf/vmlinux", "tests of the kernel programs will be skipped: no BTF here"),
        ("/sys/fs/cgroup", "tests of tasks will be skipped: no cgroups here"),
    ] {
        if !Path::new(path).exists() {
            println!("{what} ({path} is missing)");
        }
    }
}
