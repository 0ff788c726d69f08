//! Builds and runs test binaries. Unlike `cargo test`, it runs small ones side by side, and counts skipped tests.

use std::{
    io::{BufRead as _, BufReader},
    path::PathBuf,
    process::{Command, Stdio},
    sync::{Mutex, MutexGuard, PoisonError},
    thread,
    time::Instant,
};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::{tally, test_skips::Skips, workspace};

/// The tests that start the whole product.
pub(crate) const PRODUCT: &str = "product";
/// These run alone, with so many threads: the first needs idle CPUs, the second mostly waits for daemons.
const ALONE: [(&str, u32); 2] = [("idle", 2), (PRODUCT, 4)];
/// The others run in so many lanes.
const LANES: usize = 2;
const THREADS_PER_LANE: u32 = 2;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TestBinary {
    /// Of its cargo target.
    name: String,
    file: PathBuf,
    package: PathBuf,
}

impl TestBinary {
    /// The one that a message of cargo's is about.
    fn of(message: &Value) -> Option<Self> {
        message["profile"]["test"].as_bool().filter(|is_test| *is_test)?;
        let name = message["target"]["name"].as_str()?.to_owned();
        let file = message["executable"].as_str()?.into();
        let package = PathBuf::from(message["manifest_path"].as_str()?).parent()?.to_owned();
        Some(Self { name, file, package })
    }

    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(&self.file);
        command.current_dir(&self.package).env("CARGO_MANIFEST_DIR", &self.package);
        command.env(workspace::PROGRAMS, workspace::programs());
        command.stdin(Stdio::null());
        command
    }
}

/// Builds the product and these test targets, such as `--tests`.
pub(crate) fn build(targets: &[&str]) -> Result<Vec<TestBinary>> {
    let mut cargo = workspace::cargo();
    cargo.args(["build", "--profile=test", "--bins", "--message-format=json-render-diagnostics"]);
    let output =
        cargo.args(targets).stderr(Stdio::inherit()).output().context("cannot run cargo")?;
    ensure!(output.status.success(), "the tests do not build");
    let text = String::from_utf8(output.stdout)?;
    let messages = text.lines().filter_map(|line| serde_json::from_str(line).ok());
    Ok(messages.filter_map(|message| TestBinary::of(&message)).collect())
}

#[derive(Debug, Default)]
struct Totals {
    passed: usize,
    skipped: usize,
    failed: Vec<String>,
}

/// Runs the tests whose names contain one of `filters`, or all.
pub(crate) fn run(
    mut binaries: Vec<TestBinary>,
    filters: &[&str],
    variables: &[(&str, String)],
) -> Result<()> {
    let totals = Mutex::new(Totals::default());
    let run = |binary: &TestBinary, threads: u32, print: &mut dyn FnMut(String)| {
        let mut command = binary.command();
        command.args(filters).env("RUST_TEST_THREADS", threads.to_string());
        command.envs(variables.iter().cloned());
        let package = binary.package.strip_prefix(workspace::root()).unwrap_or(&binary.package);
        let (name, began) = (format!("{} ({})", package.display(), binary.name), Instant::now());
        // If a test hangs, this line names its binary.
        println!("     Running {name}");
        let mut skips = Skips::default();
        let ran = run_one(command, |line| skips.pass(line).into_iter().for_each(&mut *print));
        print(format!("    Finished {name} in {:.1} s", began.elapsed().as_secs_f64()));
        let mut totals = lock(&totals);
        totals.passed += skips.passed();
        totals.skipped += skips.skipped();
        totals.failed.extend(ran.err().map(|error| format!("{name}: {error:#}")));
    };
    for (name, threads) in ALONE {
        for binary in binaries.extract_if(.., |binary| binary.name == name) {
            run(&binary, threads, &mut |line| println!("{line}"));
        }
    }
    // The simulations take longest, and are taken from the end.
    binaries.sort_by_key(|binary| binary.package.starts_with(workspace::root().join("sim")));
    let waiting = Mutex::new(binaries);
    let next = || lock(&waiting).pop();
    thread::scope(|scope| {
        for _ in 0..LANES {
            scope.spawn(|| {
                while let Some(binary) = next() {
                    let mut lines = Vec::new();
                    run(&binary, THREADS_PER_LANE, &mut |line| lines.push(line));
                    println!("{}", lines.join("\n"));
                }
            });
        }
    });
    let Totals { passed, skipped, failed } = &*lock(&totals);
    tally::print(*passed, *skipped);
    ensure!(failed.is_empty(), "tests failed in\n  {}", failed.join("\n  "));
    ensure!(passed + skipped > 0, "no test has `{}` in its name", filters.join("` or `"));
    Ok(())
}

/// Its error repeats the panics of the failed tests, because CI may keep only the end of a log.
pub(crate) fn run_one(mut command: Command, mut on_line: impl FnMut(&str)) -> Result<()> {
    let mut tests = command.arg("--show-output").stdout(Stdio::piped()).spawn()?;
    let mut failures = Vec::new();
    for line in BufReader::new(tests.stdout.take().context("it has no output")?).split(b'\n') {
        let line = String::from_utf8_lossy(&line?).into_owned();
        on_line(&line);
        if line == "failures:" || !failures.is_empty() {
            failures.push(line);
        }
    }
    let status = tests.wait()?;
    ensure!(status.success(), "{status}{}", panics(&failures));
    Ok(())
}

/// The place of each panic, with the first line of its message.
fn panics(lines: &[String]) -> String {
    let found = lines.windows(2).filter(|pair| pair[0].contains(" panicked at "));
    found.map(|pair| format!("\n    {} {:.1000}", pair[0], pair[1])).collect::<Vec<_>>().concat()
}

// A panic of another thread leaves both values whole.
fn lock<T>(value: &Mutex<T>) -> MutexGuard<'_, T> {
    value.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_has_the_panics_of_failed_tests_only() {
        let mut tests = Command::new("sh");
        let output = "a panicked at a.rs:\nexpected\nfailures:\nb panicked at b.rs:\nwrong\nmore";
        tests.args(["-c", &format!("echo '{output}'; exit 101")]);
        let error = run_one(tests, |_| ()).unwrap_err();
        assert_eq!(error.to_string(), "exit status: 101\n    b panicked at b.rs: wrong");
    }

    #[test]
    fn only_test_binaries_count() {
        let message = |test: bool| {
            serde_json::json!({
                "executable": "/t/deps/all-1", "manifest_path": "/w/agent/Cargo.toml",
                "profile": { "test": test }, "target": { "name": "all" }
            })
        };
        let found = TestBinary::of(&message(true)).expect("a binary");
        assert_eq!((found.file, found.package), ("/t/deps/all-1".into(), "/w/agent".into()));
        assert_eq!(TestBinary::of(&message(false)), None);
        assert_eq!(TestBinary::of(&serde_json::json!({ "reason": "build-finished" })), None);
    }
}
