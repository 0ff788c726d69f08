//! `cargo xtask bench python`: images beside Docker, and `Executor.map` beside `ProcessPoolExecutor`.

use super::{print, ratios, row};
use crate::{install, python_client, runner::binaries, suites::python, workspace};
use anyhow::{Result, ensure};
use std::{
    path::Path,
    process::{Command, Stdio},
};

/// It only starts other programs, so it needs no optimisation.
const DRIVER: &str = "headroom-python-bench";
/// Each with its peer and its rounds.
const PARTS: [(&str, &str, usize); 4] = [
    ("start", "Docker", 200),
    ("pull", "Docker", 3),
    ("guarded-pull", "Docker", 3),
    ("map", "ProcessPoolExecutor", 3),
];

pub(crate) fn run(
    programs: &Path,
    only: Option<&str>,
    is_quick: bool,
    as_json: bool,
) -> Result<()> {
    let parts =
        Vec::from_iter(PARTS.into_iter().filter(|part| only.is_none_or(|only| only == part.0)));
    ensure!(!parts.is_empty(), "`--only` takes start, pull, guarded-pull or map");
    let installed = [python_client::install()?, python::make_image()?];
    // With a test, its dependencies have the features of the tests' build.
    install::step(workspace::cargo().args([
        "build",
        "--profile=test",
        "--bin",
        DRIVER,
        "--test",
        binaries::PRODUCT,
    ]))?;
    let mut rows = Vec::new();
    for (part, peer, rounds) in parts {
        eprintln!("measuring {part}");
        let mut driver = Command::new(workspace::target().join("debug").join(DRIVER));
        driver.arg(part).arg(if is_quick { 1 } else { rounds }.to_string()).envs(installed.clone());
        driver
            .env(workspace::PROGRAMS, programs.canonicalize()?)
            .env("HEADROOM_TEST_DEFAULT_NODES", "1");
        let output = driver.stderr(Stdio::inherit()).output()?;
        ensure!(output.status.success(), "measuring {part} has failed");
        let rounds: Vec<Vec<f64>> = serde_json::from_slice(&output.stdout)?;
        let [ours, theirs, mib] =
            [0, 1, 2].map(|at| Vec::from_iter(rounds.iter().filter_map(|it| it.get(at).copied())));
        rows.push(row(format!("{part}, Headroom / {peer}"), ratios(&ours, &theirs)));
        rows.extend(p99(&ours).map(|it| row(format!("{part}, Headroom's p99, s"), vec![it])));
        rows.push(row(format!("{part}, Headroom, s"), ours));
        rows.push(row(format!("{part}, {peer}, s"), theirs));
        rows.extend((!mib.is_empty()).then(|| row(format!("{part}, peak memory, MiB"), mib)));
    }
    print(rows, as_json);
    Ok(())
}

/// By the nearest rank. `None`: there are too few values.
fn p99(values: &[f64]) -> Option<f64> {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    (sorted.len() >= 100).then(|| sorted[sorted.len() - 1 - sorted.len() / 100])
}
