//! The task's process between fork and exec.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use nix::errno::Errno;
use nix::sys::stat::{Mode, umask};
use nix::unistd::{AccessFlags, access, chdir, dup2_stderr, dup2_stdout, execve, setsid};

use super::confinement::Confinement;
use super::mounts::mount_all;
use super::plan::Plan;
use super::signals;
use super::user::TaskUser;
use crate::cgroup::enter_lowest_priority;
use crate::sys::inherited;

/// What a shell answers for a program that does not exist, and for one that cannot be executed. It stands
/// before the message, as one byte.
pub(super) const NO_PROGRAM: u8 = 127;
pub(super) const NOT_EXECUTABLE: u8 = 126;
const NOT_RUN: i32 = NO_PROGRAM as i32;
/// The task's new files are writable by their owner only.
const UMASK: u32 = 0o022;

/// Becomes the task, or reports why not and ends. The process is a fork of a single-threaded one,
/// so allocating is fine.
pub(super) fn become_task(plan: &Plan<'_>) -> ! {
    let reason = match prepare(plan, None) {
        Ok(()) => exec(plan),
        Err(reason) => reason.into_bytes(),
    };
    let mut failure = fs::File::from(match plan.failure.try_clone() {
        Ok(fd) => fd,
        // SAFETY: _exit ends this process without running what belongs to the supervisor.
        Err(_) => unsafe { libc::_exit(NOT_RUN) },
    });
    let _ = failure.write_all(&reason);
    // SAFETY: as above.
    unsafe { libc::_exit(NOT_RUN) }
}

/// `cache`: a directory of the node that this process needs, though its task is isolated.
pub(super) fn prepare(plan: &Plan<'_>, cache: Option<&Path>) -> Result<(), String> {
    // First of all, so that everything after is charged to the task.
    join(plan)?;
    setsid().map_err(step("start a session"))?;
    // Standard input is the supervisor's own: /dev/null.
    dup2_stdout(plan.stdout).map_err(step("set standard output"))?;
    dup2_stderr(plan.stderr).map_err(step("set standard error"))?;
    enter_mounts(plan, cache)?;
    if plan.confinement.is_some() {
        Confinement::drop_capabilities().map_err(step("drop the capabilities"))?;
    }
    if let Some(user) = &plan.user {
        user.become_it().map_err(step("become the task's user"))?;
    }
    // After the switch: the task's user must be able to enter its sandbox.
    chdir(&plan.sandbox)
        .map_err(|e| format!("cannot enter the sandbox {}: {e}", plan.sandbox.display()))?;
    umask(Mode::from_bits_truncate(UMASK));
    inherited::close_on_exec();
    signals::reset().map_err(step("reset the signals"))?;
    plan.confinement.map_or(Ok(()), Confinement::enter)
}

/// Gives this process the task's cgroups and priorities.
pub(super) fn join(plan: &Plan<'_>) -> Result<(), String> {
    for file in &plan.join_files {
        fs::write(file, "0").map_err(|e| format!("cannot join {}: {e}", file.display()))?;
    }
    if plan.is_lent {
        enter_lowest_priority();
    }
    // The supervisor protects itself; its child must not inherit that.
    let _ = fs::write("/proc/self/oom_score_adj", plan.oom_score.to_string());
    Ok(())
}

fn enter_mounts(plan: &Plan<'_>, cache: Option<&Path>) -> Result<(), String> {
    let owner = plan.user.as_ref().map(TaskUser::ids);
    let mount = || mount_all(&plan.volumes, &plan.sandbox, owner, plan.namespaces.is_some());
    let Some(namespaces) = &plan.namespaces else { return mount() };
    namespaces.enter(cache).map_err(step("enter the task's namespaces"))?;
    mount()?;
    TaskUser::with_file_access(plan.user.as_ref(), || namespaces.restrict())
        .map_err(step("restrict it with Landlock"))
}

/// Returns only if it fails: a shell's exit code, and then the reason.
pub(super) fn exec(plan: &Plan<'_>) -> Vec<u8> {
    let mut refused = Errno::ENOENT;
    let env = match &plan.home_fallback {
        Some((home, env)) if access(home, AccessFlags::W_OK).is_err() => env,
        _ => &plan.env,
    };
    for program in &plan.programs {
        let Err(errno) = execve(program, &plan.argv, env);
        match errno {
            Errno::ENOENT | Errno::ENOTDIR => {}
            // Another entry of PATH may hold one that can be run.
            Errno::EACCES => refused = errno,
            _ => {
                refused = errno;
                break;
            }
        }
    }
    let name = plan.argv.first().map(|name| name.to_string_lossy()).unwrap_or_default();
    let code = if refused == Errno::ENOENT { NO_PROGRAM } else { NOT_EXECUTABLE };
    let reason = format!("cannot execute {name:?}: {}", io::Error::from(refused));
    [&[code][..], reason.as_bytes()].concat()
}

fn step(what: &'static str) -> impl Fn(Errno) -> String {
    move |errno| format!("cannot {what}: {errno}")
}
