//! What the commands need of a fresh machine: a few standard tools, and root.

use std::{
    collections::BTreeSet,
    env,
    io::{self, IsTerminal as _},
    os::unix::process::CommandExt as _,
    process::Command,
};

use anyhow::{Context as _, Result, ensure};
use nix::unistd::geteuid;

use crate::{install, workspace};

/// A program, or an absolute path, with the Debian package that has it. Without a package, Debian lacks it.
pub(crate) type Tool = (&'static str, &'static str);

pub(crate) fn missing(tools: &[Tool]) -> impl Iterator<Item = Tool> {
    tools.iter().copied().filter(|(program, _)| workspace::find_program(program).is_none())
}

/// Fails with the names of all that are missing.
pub(crate) fn require(tools: &[Tool]) -> Result<()> {
    let (programs, packages): (BTreeSet<&str>, BTreeSet<&str>) = missing(tools).unzip();
    let next = match Vec::from_iter(packages).join(" ").trim() {
        "" => "put it on the PATH".to_owned(),
        packages => format!("on Debian, run `apt-get install {packages}`"),
    };
    ensure!(
        programs.is_empty(),
        "this machine lacks {}; {next}",
        Vec::from_iter(programs).join(", ")
    );
    Ok(())
}

/// Installs the packages of the programs that are missing. On a terminal it asks first.
pub(crate) fn install_missing(tools: &[Tool]) -> Result<()> {
    let (programs, packages): (Vec<&str>, Vec<&str>) = missing(tools).unzip();
    if programs.is_empty() || workspace::find_program("apt-get").is_none() {
        return require(tools);
    }
    eprintln!(
        "The tests need {}. This runs `apt-get install {}`.",
        programs.join(", "),
        packages.join(" ")
    );
    if io::stdin().is_terminal() {
        eprint!("Continue? [y/N] ");
        let answer = io::stdin().lines().next().transpose()?.unwrap_or_default();
        if !answer.trim().starts_with(['y', 'Y']) {
            return require(tools);
        }
    }
    install::step(Command::new("apt-get").arg("update"))?;
    let mut apt = Command::new("apt-get");
    install::step(
        apt.args(["install", "-y", "--no-install-recommends"])
            .args(packages)
            .env("DEBIAN_FRONTEND", "noninteractive"),
    )
}

/// Replaces this process by the same command under `sudo`, with further arguments. Returns if it is root already.
pub(crate) fn become_root(arguments: &[&std::ffi::OsStr]) -> Result<()> {
    if geteuid().is_root() {
        return Ok(());
    }
    eprintln!("lending needs cgroups and eBPF, so the rest runs with sudo");
    let error = Command::new("sudo")
        .arg(env::current_exe()?)
        .args(env::args_os().skip(1))
        .args(arguments)
        .exec();
    Err(error).context("cannot run sudo; run this command as root")
}
