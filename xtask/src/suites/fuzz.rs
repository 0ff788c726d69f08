//! `cargo xtask test fuzz`: runs each target of `tests/fuzz` for a minute.

use std::{fs, process::Command};

use anyhow::{Context as _, Result, ensure};

use crate::{install, tally, toolchain::output, workspace};

const CARGO_FUZZ: &str = "cargo-fuzz@0.13.2";
/// For libFuzzer, in seconds: of each target, and of one input.
const LIMITS: [&str; 2] = ["-max_total_time=60", "-timeout=10"];

pub(super) fn run() -> Result<()> {
    let tool = install::once(&workspace::tools().join("cargo-fuzz"), CARGO_FUZZ, |dir| {
        let mut cargo = workspace::cargo();
        cargo.env_remove("RUSTC_WORKSPACE_WRAPPER");
        install::step(cargo.args(["install", "--locked", "--debug", CARGO_FUZZ, "--root"]).arg(dir))
    })?;
    let sources = workspace::root().join("tests/fuzz");
    let dir = workspace::target().join("fuzz");
    // The parsers get the versions of their dependencies that are shipped.
    fs::copy(workspace::root().join("Cargo.lock"), sources.join("Cargo.lock"))?;
    let fuzz = |verb: &str| -> Command {
        let mut command = workspace::cargo_like(tool.join("bin/cargo-fuzz"));
        command.args([verb, "--fuzz-dir"]).arg(&sources);
        command.env("CARGO_TARGET_DIR", &dir).env("RUSTC_WORKSPACE_WRAPPER", "clippy-driver");
        command
    };
    let targets = output(&mut fuzz("list"))?;
    let mut failed = Vec::new();
    for target in targets.lines() {
        let corpus = dir.join("corpus").join(target);
        fs::create_dir_all(&corpus)?;
        let mut command = fuzz("run");
        // Sanitizers need nightly Rust, and the parsers are safe code.
        command.args(["--sanitizer=none", target]).arg(corpus);
        command.args(Some(sources.join("seeds").join(target)).filter(|seeds| seeds.exists()));
        command.args(["--", "-verbosity=0", "-print_funcs=0", "-print_final_stats=1"]).args(LIMITS);
        if !command.status().context("cannot run cargo-fuzz")?.success() {
            failed.push(target);
        }
    }
    tally::print(targets.lines().count() - failed.len(), 0);
    ensure!(failed.is_empty(), "these targets failed: {}", failed.join(", "));
    Ok(())
}
