//! The README's two commands on a clean clone, in a Debian 12 that has only Rust and a C compiler: as a user without
//! `sudo`, and as root. `fresh_debian.sh` has the steps.

use std::{path::PathBuf, process::Command};

use anyhow::{Context as _, Result, ensure};

use crate::{install, toolchain::output, workspace};

const PACKAGES: &str = "gcc,libc6-dev";

pub(super) fn run() -> Result<()> {
    // It keeps this machine's network, from which root's tests install their tools.
    run_script("fresh_debian.sh", &["--mount"])
}

/// Runs a script of this directory in new namespaces. Its arguments are the sources, the root of a minimal Debian, the
/// Rust toolchain, and a home of cargo that has all crates.
pub(super) fn run_script(name: &str, namespaces: &[&str]) -> Result<()> {
    let debian = install_debian()?;
    let crates = debian.join("cargo");
    install::step(workspace::cargo().args(["fetch", "--locked"]).env("CARGO_HOME", &crates))?;
    let rust = output(workspace::cargo_like("rustc").args(["--print", "sysroot"]))?;
    let mut script = Command::new("unshare");
    script.args(namespaces).arg("bash").arg(workspace::root().join("xtask/src/suites").join(name));
    script.args([workspace::root(), debian.join("root"), rust.into(), crates]);
    let status = script.status().context("cannot run unshare")?;
    ensure!(status.success(), "the README's commands do not do what it says ({status})");
    Ok(())
}

fn install_debian() -> Result<PathBuf> {
    install::once(&workspace::target().join("fresh-debian"), PACKAGES, |dir| {
        let mut debootstrap = Command::new("debootstrap");
        debootstrap.args(["--variant=minbase", &format!("--include={PACKAGES}"), "bookworm"]);
        install::step(debootstrap.arg(dir.join("root")))
    })
}
