//! Runs test programs side by side: those of the whole product wait for daemons most of the time.

use std::{
    collections::VecDeque,
    io::{BufRead as _, BufReader},
    path::PathBuf,
    process::{Command, Stdio},
    sync::{Mutex, MutexGuard, PoisonError},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail};
use serde_json::Value;

use crate::{test_skips::Skips, workspace};

/// How many programs run at once. Each has as many threads as `RUST_TEST_THREADS` says.
const LANES: usize = 2;
/// How many programs are named with their durations at the end.
const SLOWEST: usize = 20;
/// The package whose tests start the whole product.
const PRODUCT: &str = "tests";
/// This program needs idle CPUs, so it runs alone.
const ALONE: &str = "lend_only-";

/// A test program, and its package's directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Program {
    file: PathBuf,
    package: PathBuf,
}

/// Builds all test programs. Those that wait most come first.
pub(crate) fn build() -> Result<Vec<Program>> {
    let mut cargo = workspace::cargo();
    cargo.args(["test", "--no-run", "--message-format=json-render-diagnostics"]);
    let mut cargo = cargo.stdout(Stdio::piped()).spawn().context("cannot run cargo")?;
    let output = cargo.stdout.take().context("cargo has no output")?;
    let mut programs = Vec::new();
    for line in BufReader::new(output).lines() {
        programs.extend(serde_json::from_str(&line?).ok().and_then(|message| program(&message)));
    }
    if !cargo.wait()?.success() {
        bail!("the tests do not build");
    }
    programs.sort_by_key(|program| !program.package.ends_with(PRODUCT));
    Ok(programs)
}

/// The test program that a message of cargo's is about.
fn program(message: &Value) -> Option<Program> {
    message["profile"]["test"].as_bool().filter(|is_test| *is_test)?;
    let file = message["executable"].as_str()?.into();
    let package = PathBuf::from(message["manifest_path"].as_str()?).parent()?.to_owned();
    Some(Program { file, package })
}

/// What became of the programs.
#[derive(Debug, Default)]
struct Results {
    failed: Vec<String>,
    times: Vec<(Duration, String)>,
}

/// Runs the programs, each with these variables. Prints the output of each when it has ended.
pub(crate) fn run(programs: Vec<Program>, variables: &[(&str, String)]) -> Result<()> {
    let is_alone = |program: &Program| {
        program.file.file_name().is_some_and(|name| name.to_string_lossy().starts_with(ALONE))
    };
    let (alone, others): (VecDeque<_>, VecDeque<_>) = programs.into_iter().partition(is_alone);
    let waiting = Mutex::new(others);
    let results = Mutex::new(Results::default());
    alone.iter().for_each(|program| run_one(program, variables, &results));
    thread::scope(|scope| {
        for _ in 0..LANES {
            scope.spawn(|| {
                while let Some(program) = next(&waiting) {
                    run_one(&program, variables, &results);
                }
            });
        }
    });
    let mut results = results.into_inner().unwrap_or_else(PoisonError::into_inner);
    results.times.sort_unstable_by(|a, b| b.cmp(a));
    println!("\nthe slowest test programs:");
    for (time, name) in results.times.iter().take(SLOWEST) {
        println!("{:7.1} s  {name}", time.as_secs_f64());
    }
    if !results.failed.is_empty() {
        bail!("these test programs failed: {}", results.failed.join(", "));
    }
    Ok(())
}

fn next(waiting: &Mutex<VecDeque<Program>>) -> Option<Program> {
    lock(waiting).pop_front()
}

// A panic of another thread leaves both values whole.
fn lock<T>(value: &Mutex<T>) -> MutexGuard<'_, T> {
    value.lock().unwrap_or_else(PoisonError::into_inner)
}

fn run_one(program: &Program, variables: &[(&str, String)], results: &Mutex<Results>) {
    let name = program.file.file_name().unwrap_or_default().to_string_lossy().into_owned();
    // If a test hangs, this line names its program.
    println!("     Running {name}");
    let begin = Instant::now();
    let mut command = Command::new(&program.file);
    command.arg("--show-output").current_dir(&program.package);
    command.env("CARGO_MANIFEST_DIR", &program.package);
    command.envs(variables.iter().map(|(name, value)| (name, value)));
    let output = command.stdin(Stdio::null()).output();
    let time = begin.elapsed();
    let mut results = lock(results);
    println!("\n     {name} ended after {:.1} s", time.as_secs_f64());
    match output {
        Ok(output) => {
            let mut skips = Skips::default();
            let text = String::from_utf8_lossy(&output.stdout);
            text.lines().filter_map(|line| skips.pass(line)).for_each(|line| println!("{line}"));
            eprint!("{}", String::from_utf8_lossy(&output.stderr));
            if !output.status.success() {
                results.failed.push(name.clone());
            }
        }
        Err(error) => {
            println!("cannot run it: {error}");
            results.failed.push(name.clone());
        }
    }
    results.times.push((time, name));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_test_programs_count() {
        let message = |test: bool| {
            serde_json::json!({
                "executable": "/t/deps/ha-1", "manifest_path": "/w/tests/Cargo.toml", "profile": { "test": test }
            })
        };
        let found = program(&message(true)).expect("a program");
        assert_eq!(found, Program { file: "/t/deps/ha-1".into(), package: "/w/tests".into() });
        assert_eq!(program(&message(false)), None);
        assert_eq!(program(&serde_json::json!({ "reason": "build-finished" })), None);
    }
}
