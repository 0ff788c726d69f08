//! The README's two commands on a clean clone: in a container, as an ordinary user and as root. `first_run.sh` has the
//! steps.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::{install, toolchain::output, workspace};

const PACKAGES: &str = "gcc,libc6-dev";

pub(super) fn run() -> Result<()> {
    let debian = install::once(&workspace::target().join("first-run"), PACKAGES, |dir| {
        let mut debootstrap = Command::new("debootstrap");
        debootstrap.args(["--variant=minbase", &format!("--include={PACKAGES}"), "bookworm"]);
        install::step(debootstrap.arg(dir.join("root")))
    })?;
    // The script has no route out.
    let crates = debian.join("cargo");
    install::step(workspace::cargo().args(["fetch", "--locked"]).env("CARGO_HOME", &crates))?;
    let rust = output(workspace::cargo_like("rustc").args(["--print", "sysroot"]))?;
    let mut script = Command::new("unshare");
    script
        .args(["--mount", "--net", "bash"])
        .arg(workspace::root().join("xtask/src/suites/first_run.sh"));
    script.args([workspace::root(), debian.join("root"), rust.into(), crates]);
    let status = script.status().context("cannot run unshare")?;
    ensure!(status.success(), "the first run does not do what the README says ({status})");
    Ok(())
}
