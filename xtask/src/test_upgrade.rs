//! `cargo xtask test upgrade`: upgrades from the real binary of the last release, while its jobs run.

use std::{env, path::PathBuf, process::Command};

use anyhow::{Context as _, Result, ensure};

use crate::{ignored_tests, workspace};

pub(crate) const WORD: &str = "upgrade";
/// Names that binary, if you have it.
const PROGRAM: &str = "HEADROOM_EARLIER_PROGRAM";
/// The commit that introduced registry format 6.
const COMMIT: &str = "cbae714";

pub(crate) fn run() -> Result<()> {
    let program = env::var_os(PROGRAM).map_or_else(build, |path| Ok(path.into()))?;
    ignored_tests::run("releases", "earlier_binary", 1, &[(PROGRAM, program)])
}

fn build() -> Result<PathBuf> {
    let sources = workspace::tools().join(COMMIT);
    let git = |command: &mut Command| {
        let status = command.status().context("cannot run git")?;
        ensure!(status.success(), "cannot check out {COMMIT}; fetch the history, or set {PROGRAM}");
        Ok(())
    };
    if !sources.exists() {
        git(Command::new("git")
            .args(["clone", "--quiet", "--no-checkout"])
            .arg(workspace::root())
            .arg(&sources))?;
    }
    git(Command::new("git")
        .args(["checkout", "--quiet", "--detach", COMMIT])
        .current_dir(&sources))?;
    let mut cargo = workspace::cargo();
    cargo
        .args(["build", "--release", "--bin", "headroom"])
        .current_dir(&sources)
        .env_remove("CARGO_TARGET_DIR");
    ensure!(cargo.status().context("cannot run cargo")?.success(), "{COMMIT} does not build");
    Ok(sources.join("target/release/headroom"))
}
