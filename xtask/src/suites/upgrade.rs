//! `cargo xtask test upgrade`: upgrades from the real binary of the last release, while its jobs run.

use std::{
    env,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, ensure};

use crate::{ignored_tests, install, workspace};

/// Names that binary, if you have it.
const PROGRAM: &str = "HEADROOM_EARLIER_PROGRAM";
/// Names its package.
const PACKAGE: &str = "HEADROOM_EARLIER_PACKAGE";
/// Release 0.13.0.
const COMMIT: &str = "cdc122ae";

pub(super) fn run() -> Result<()> {
    let program = env::var_os(PROGRAM).map_or_else(unpack, |path| Ok(path.into()))?;
    let variables = [(PROGRAM, std::path::absolute(program)?)];
    ignored_tests::run("releases", "earlier_binary", 1, &variables)?;
    ignored_tests::run("security", "earlier_agent_", 1, &variables)
}

fn unpack() -> Result<PathBuf> {
    let dir = workspace::target().join("earlier-release");
    install::step(Command::new("dpkg-deb").arg("--extract").arg(package()?).arg(&dir))?;
    Ok(dir.join("usr/bin/headroom"))
}

/// The .deb of the last release. It is built once.
pub(crate) fn package() -> Result<PathBuf> {
    if let Some(named) = env::var_os(PACKAGE) {
        return Ok(named.into());
    }
    let sources = workspace::tools().join(COMMIT);
    let dist = sources.join("target/dist");
    // It is written last.
    if !dist.join("SHA256SUMS").exists() {
        build(&sources)?;
    }
    install::file_that_ends(&dist, ".deb")
}

fn build(sources: &Path) -> Result<()> {
    let git = |command: &mut Command| {
        let status = command.status().context("cannot run git")?;
        ensure!(status.success(), "cannot check out {COMMIT}; fetch the history, or set {PACKAGE}");
        Ok(())
    };
    if !sources.exists() {
        git(Command::new("git")
            .args(["clone", "--quiet", "--no-checkout"])
            .arg(workspace::root())
            .arg(sources))?;
    }
    git(Command::new("git")
        .args(["checkout", "--quiet", "--detach", COMMIT])
        .current_dir(sources))?;
    let mut cargo = workspace::cargo();
    cargo
        .args(["xtask", "dist"])
        .current_dir(sources)
        .env_remove("CARGO_TARGET_DIR")
        .env_remove("RUSTC_WORKSPACE_WRAPPER");
    ensure!(cargo.status().context("cannot run cargo")?.success(), "{COMMIT} does not build");
    Ok(())
}
