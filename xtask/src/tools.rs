//! Checks for the tools of `tests/support/src/tools.rs`, and installs those that are missing.

use std::{
    collections::BTreeSet,
    io::{self, IsTerminal as _},
    process::Command,
};

use anyhow::{Result, ensure};
use headroom_test_support::{Installation, Tool};
use nix::unistd::geteuid;

use crate::install;

/// Installs the small tools that start no service. If that fails, their tests are skipped.
pub(crate) fn install_for_tests() {
    let mut tools = Tool::of_ordinary_tests();
    tools.retain(|tool| tool.definition().installation == Installation::WithTests);
    if let Err(error) = install_missing(&tools) {
        eprintln!("{error:#}\nThe tests that need a missing tool will be skipped.");
    }
}

/// Fails with the names of all tools that are missing.
pub(crate) fn require(tools: &[Tool]) -> Result<()> {
    let missing = missing(tools);
    let names = Vec::from_iter(missing.iter().map(Tool::to_string)).join(", ");
    let next_step = match debian_packages(&missing).join(" ") {
        packages if packages.is_empty() => "put it on the PATH".to_owned(),
        packages => format!("on Debian, run `apt-get install {packages}` as root"),
    };
    ensure!(missing.is_empty(), "this machine lacks {names}; {next_step}");
    Ok(())
}

fn missing(tools: &[Tool]) -> BTreeSet<Tool> {
    tools.iter().copied().filter(|tool| !tool.is_installed()).collect()
}

fn debian_packages(tools: &BTreeSet<Tool>) -> Vec<&'static str> {
    tools.iter().flat_map(|tool| tool.definition().debian_packages).copied().collect()
}

/// Does nothing without root or `apt-get`. On a terminal it asks first.
pub(crate) fn install_missing(tools: &[Tool]) -> Result<()> {
    let packages = debian_packages(&missing(tools));
    if packages.is_empty() || !geteuid().is_root() || !Tool::Apt.is_installed() {
        return Ok(());
    }
    eprintln!("The tests need further tools. This runs `apt-get install {}`.", packages.join(" "));
    if io::stdin().is_terminal() {
        eprint!("Continue? [y/N] ");
        let answer = io::stdin().lines().next().transpose()?.unwrap_or_default();
        if !answer.trim().starts_with(['y', 'Y']) {
            return Ok(());
        }
    }
    let apt_get = |arguments: &[&str]| {
        let mut command = Command::new("apt-get");
        command.args(["-o", "Acquire::Retries=3"]).args(arguments);
        command.env("DEBIAN_FRONTEND", "noninteractive");
        command
    };
    install::step(&mut apt_get(&["update"]))?;
    // A conflict with an installed package, such as Docker's own `containerd.io`, must not remove that package.
    let install = ["install", "--yes", "--no-install-recommends", "--no-remove"];
    install::step(apt_get(&install).args(packages))
}
