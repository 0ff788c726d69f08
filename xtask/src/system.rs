//! Runs the rest of a command as root.

use std::{env, os::unix::process::CommandExt as _, process::Command};

use anyhow::{Context as _, Result};
use nix::unistd::geteuid;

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
