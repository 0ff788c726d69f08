//! `cargo xtask release`: builds the packages, and runs the suites that CI leaves out against their binary.
//!
//! A result is written when its suite has exited, and names the sources and the packages. So after an interruption at
//! any point, a suite runs again unless it has passed with exactly these.

mod outcome;

use std::{
    env,
    fs::{self, File},
    path::PathBuf,
    process::{Command, Stdio},
    sync::atomic::{AtomicUsize, Ordering},
    thread,
    time::Instant,
};

use anyhow::{Context as _, Result, anyhow, ensure};
use headroom_test_support::Tool;
use nix::unistd::geteuid;

use crate::{
    architecture::Architecture,
    dist, install, python_client,
    suites::{
        packages,
        table::{InRelease, SUITES, Suite},
    },
    tally::Tally,
    toolchain::output,
    tools, workspace,
};
use outcome::Outcome;

/// With this variable, a test that cannot run fails.
const STRICT: &str = "HEADROOM_TEST_STRICT";
/// Unless the user sets it, the soak test has this short form.
const SOAK_MINUTES: (&str, &str) = ("HEADROOM_SOAK_MINUTES", "3");

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Run only these suites, separated by commas
    #[arg(long, value_name = "SUITE", value_delimiter = ',')]
    only: Vec<Suite>,
    /// Also run the suites that have passed with these sources
    #[arg(long)]
    again: bool,
}

struct Release {
    /// Has a log and a result for each suite.
    dir: PathBuf,
    /// This program. Its path is taken before a build can replace it.
    xtask: PathBuf,
    subject: String,
}

pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    let is_needed = |suite: &&Suite| suite.in_release != InRelease::Covered;
    let is_selected = |suite: &&Suite| match &arguments.only[..] {
        [] => is_needed(suite),
        only => only.iter().any(|it| it.name == suite.name),
    };
    let selected = || SUITES.iter().filter(is_selected);
    let mut needed = [&Tool::of_ordinary_tests(), &dist::TOOLS[..]].concat();
    needed.extend(selected().flat_map(|suite| suite.tools));
    tools::require(&needed)?;
    ensure!(geteuid().is_root(), "the suites create cgroups and namespaces; run this as root");
    ensure!(
        Architecture::HOST == Architecture::X86_64,
        "the guests are made for an x86-64 host; run this on one"
    );

    let dir = workspace::target().join("release-tests");
    fs::create_dir_all(&dir)?;
    let lock = File::create(dir.join("lock"))?;
    lock.try_lock().context("another `cargo xtask release` is running")?;
    let mut release = Release { dir, xtask: env::current_exe()?, subject: String::new() };
    release.build()?;

    let is_due = |suite: &&Suite| {
        arguments.again || release.outcome(suite).is_none_or(|it| it.failure().is_some())
    };
    let (parallel, alone): (Vec<_>, Vec<_>) =
        selected().filter(is_due).partition(|suite| suite.in_release == InRelease::Parallel);
    alone.into_iter().try_for_each(|suite| release.run(suite))?;
    let next = AtomicUsize::new(0);
    let lane = || {
        std::iter::from_fn(|| parallel.get(next.fetch_add(1, Ordering::Relaxed)))
            .try_for_each(|it| release.run(it))
    };
    thread::scope(|scope| {
        let other = scope.spawn(lane);
        lane().and(other.join().map_err(|_| anyhow!("a thread has panicked"))?)
    })?;

    let outcomes: Vec<_> = SUITES
        .iter()
        .filter(|it| is_needed(it) || is_selected(it))
        .map(|suite| (suite.name, release.outcome(suite)))
        .collect();
    println!("\n{}", outcome::table(&outcomes));
    let failed = outcomes
        .iter()
        .filter(|(_, outcome)| outcome.as_ref().is_some_and(|it| it.failure().is_some()));
    let failed: Vec<_> = failed.map(|(name, _)| *name).collect();
    ensure!(
        failed.is_empty(),
        "{} failed; the logs are in {}",
        failed.join(", "),
        release.dir.display()
    );
    Ok(())
}

impl Release {
    /// Git's hash of the working tree with its uncommitted changes, and the checksums of the packages.
    fn current_subject(&self, name: &str) -> Result<String> {
        let index = self.dir.join(name).with_extension("index");
        // An interrupted git leaves it behind.
        let _ = fs::remove_file(index.with_extension("index.lock"));
        let git = |arguments: &[&str]| {
            output(
                Command::new("git")
                    .args(arguments)
                    .env("GIT_INDEX_FILE", &index)
                    .current_dir(workspace::root()),
            )
        };
        git(&["add", "--all"])?;
        let checksums =
            output(Command::new("sh").args(["-c", "sha256sum *"]).current_dir(dist::directory()));
        Ok(format!("{}\n{}", git(&["write-tree"])?, checksums.unwrap_or_default()))
    }

    /// Makes the packages unless they are those of these sources, and unpacks the binary for the suites.
    fn build(&mut self) -> Result<()> {
        let record = self.dir.join("dist");
        self.subject = self.current_subject("dist")?;
        if fs::read_to_string(&record).ok().as_ref() != Some(&self.subject) {
            let status = Command::new(&self.xtask).args(["dist", "--arm64"]).status()?;
            ensure!(status.success(), "the packages do not build");
            let built = self.current_subject("dist")?;
            ensure!(
                built.lines().next() == self.subject.lines().next(),
                "the sources changed during the build; run this again"
            );
            fs::write(record, &built)?;
            self.subject = built;
        }
        let package = packages::deb(Architecture::HOST)?;
        install::step(
            Command::new("dpkg-deb").arg("--extract").arg(package).arg(self.dir.join("package")),
        )
    }

    fn outcome(&self, suite: &Suite) -> Option<Outcome> {
        let stored = fs::read(self.dir.join(suite.name).with_extension("json")).ok()?;
        serde_json::from_slice(&stored)
            .ok()
            .filter(|outcome: &Outcome| outcome.subject == self.subject)
    }

    /// A suite that fails is no error here.
    fn run(&self, suite: &Suite) -> Result<()> {
        let log = self.dir.join(suite.name).with_extension("log");
        let _ = fs::remove_file(log.with_extension("json"));
        eprintln!("running `cargo xtask test --suite {}` into {}", suite.name, log.display());
        let file = File::create(&log)?;
        let mut command = Command::new(&self.xtask);
        command
            .args(["test", "--suite", suite.name])
            .stdin(Stdio::null())
            .stdout(file.try_clone()?)
            .stderr(file);
        command.env(workspace::PROGRAMS, self.dir.join("package/usr/bin"));
        command.env(python_client::WHEEL, packages::made(".whl")?);
        command.env(STRICT, "1");
        command.envs(Some(SOAK_MINUTES).filter(|(name, _)| env::var_os(name).is_none()));
        let start = Instant::now();
        let has_succeeded = command.status()?.success();
        let tally = Tally::of(&String::from_utf8_lossy(&fs::read(&log)?));
        let duration_s = start.elapsed().as_secs();
        let outcome = Outcome {
            subject: self.current_subject(suite.name)?,
            has_succeeded,
            tally,
            duration_s,
        };
        ensure!(
            outcome.subject == self.subject,
            "the sources or packages changed during {}; run this again",
            suite.name
        );
        eprintln!("{}", outcome::row(suite.name, Some(&outcome)));
        Ok(fs::write(log.with_extension("json"), serde_json::to_vec(&outcome)?)?)
    }
}
