//! The parent process of one test. It prints the test's CPU seconds, and the test's output goes to standard error.
//!
//! | what dies | what happens |
//! |---|---|
//! | the test, or its time is up | the supervisor inherits its processes, kills them, and removes its cgroups |
//! | the runner, by Ctrl-C or SIGKILL | the supervisor is in another session; it gets SIGTERM, and does the same |
//! | the supervisor | the test and its daemons get SIGKILL, and the harness's guard removes their cgroups |
//!
//! Interfaces, firewall rules and mounts go with the namespaces.

use std::{
    ffi::OsString,
    fs, io,
    os::unix::process::CommandExt as _,
    process::Command,
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail, ensure};
use headroom_harness::{cgroups, guard, namespaces, wait::LONG};
use headroom_test_support::{Tool, missing_privilege};
use nix::{
    sys::{
        prctl::{set_child_subreaper, set_pdeathsig},
        resource::{UsageWho, getrusage},
        signal::{SigHandler, SigSet, Signal, kill, signal},
        stat::{Mode, umask},
        time::TimeValLike as _,
        wait::{WaitPidFlag, WaitStatus, waitpid},
    },
    unistd::{Pid, alarm, setsid},
};

use super::tool_check::ToolCheck;

const MOUNTS: &str = "/proc/self/mounts";

#[derive(clap::Args)]
pub(crate) struct Arguments {
    #[arg(long)]
    timeout_s: u32,
    #[arg(long)]
    host_network: bool,
    /// A tool that the test may use without declaring it
    #[arg(long = "declare", value_parser = parse_tool)]
    declared_tools: Vec<Tool>,
    program: OsString,
    arguments: Vec<OsString>,
}

pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    let signals = Signal::SIGCHLD | Signal::SIGTERM | Signal::SIGALRM;
    signals.thread_block()?;
    set_pdeathsig(Signal::SIGTERM)?;
    set_child_subreaper(true)?;
    setsid()?;
    // Tasks of other users run the programs in the test's directory of tools.
    umask(Mode::S_IWGRP | Mode::S_IWOTH);
    let mut command = Command::new(&arguments.program);
    command.args(&arguments.arguments).stdout(io::stderr());
    let tool_check = if missing_privilege().is_none() {
        namespaces::own_mounts();
        if !arguments.host_network {
            namespaces::own_network();
            namespaces::show_own_interfaces();
            command.env(namespaces::OWN_NETWORK, "1");
        }
        ToolCheck::in_system_dirs(&mut command)?
    } else {
        ToolCheck::on_path(&mut command)?
    };
    tool_check.declare(&arguments.declared_tools)?;
    let mounts = fs::read_to_string(MOUNTS)?;
    let test = spawn(command)?;
    alarm::set(arguments.timeout_s.max(1));
    let result = wait(test, signals, arguments.timeout_s);
    if result.is_err() {
        thaw_new_file_systems(&mounts);
    }
    clean_up(test)?;
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN)?;
    println!("{}", (usage.user_time() + usage.system_time()).num_milliseconds() as f64 / 1e3);
    // An undeclared tool is the likely cause of any other failure.
    tool_check.finish().and(result)
}

fn parse_tool(name: &str) -> Result<Tool> {
    let tool = Tool::ALL.iter().find(|tool| format!("{tool:?}") == name);
    tool.copied().context("tests/support/src/tools.rs has no such tool")
}

fn spawn(mut command: Command) -> Result<Pid> {
    // SAFETY: this process has one thread, and all are plain system calls.
    unsafe {
        command.pre_exec(|| {
            // `nohup` and a script's `&` ignore these, and so would the programs that tests send them to.
            for ignored in [Signal::SIGHUP, Signal::SIGINT, Signal::SIGQUIT] {
                signal(ignored, SigHandler::SigDfl)?;
            }
            Ok(set_pdeathsig(Signal::SIGKILL).and(SigSet::empty().thread_set_mask())?)
        });
    }
    let child = command.spawn().with_context(|| format!("cannot start {command:?}"))?;
    Ok(Pid::from_raw(child.id().cast_signed()))
}

/// Reaps orphans meanwhile, as init would.
fn wait(test: Pid, signals: SigSet, timeout_s: u32) -> Result<()> {
    loop {
        match waitpid(None, Some(WaitPidFlag::WNOHANG))? {
            WaitStatus::Exited(pid, 0) if pid == test => return Ok(()),
            WaitStatus::Exited(pid, code) if pid == test => bail!("the test exited with {code}"),
            WaitStatus::Signaled(pid, signal, _) if pid == test => {
                bail!("{signal} killed the test")
            }
            WaitStatus::StillAlive => match signals.wait()? {
                Signal::SIGALRM => bail!("the test timed out after {timeout_s} s"),
                Signal::SIGTERM => bail!("the test was interrupted"),
                _ => {}
            },
            _ => {}
        }
    }
}

/// A process that waits for a frozen file system cannot be killed. Tests freeze only their own loop devices.
fn thaw_new_file_systems(earlier_mounts: &str) {
    let mounts = fs::read_to_string(MOUNTS).unwrap_or_default();
    let new =
        mounts.lines().filter(|it| it.starts_with("/dev/loop") && !earlier_mounts.contains(it));
    for mount_point in new.filter_map(|line| line.split(' ').nth(1)) {
        let _ = Command::new("fsfreeze").args(["--unfreeze", mount_point]).output();
    }
}

fn clean_up(test: Pid) -> Result<()> {
    let remove_cgroups =
        || cgroups::remove(&cgroups::with_prefix(&format!("headroom-test-{test}-")));
    let start = Instant::now();
    while let Ok(status) = waitpid(None, Some(WaitPidFlag::WNOHANG)) {
        if status == WaitStatus::StillAlive {
            ensure!(start.elapsed() < LONG, "the processes {:?} survive SIGKILL", children());
            // A child keeps its pid until it is reaped, so this hits no other process.
            for child in children().into_iter().filter(|child| !guard::is_guard(*child)) {
                kill(child, Signal::SIGKILL)?;
            }
            // This thaws them too.
            remove_cgroups();
            sleep(Duration::from_millis(20));
        }
    }
    remove_cgroups();
    Ok(())
}

fn children() -> Vec<Pid> {
    let own = std::process::id().to_string();
    let child = |entry: fs::DirEntry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let stat = fs::read(entry.path().join("stat")).ok()?;
        let stat = String::from_utf8_lossy(&stat);
        let parent = stat.rsplit_once(')')?.1.split_whitespace().nth(1)?;
        (parent == own).then(|| Pid::from_raw(pid))
    };
    fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(child).collect()
}
