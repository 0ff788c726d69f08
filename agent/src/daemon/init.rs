//! Process 1 of a container becomes the parent of every process whose own parent has ended, and must take
//! its exit status. Else it stays as a defunct process. The daemons can't do that: they would also take
//! the status of children that they wait for. So as process 1, a program runs itself once more.

use nix::{
    errno::Errno,
    sys::{
        signal::{SigSet, Signal, kill},
        wait::{WaitPidFlag, WaitStatus, waitpid},
    },
    unistd::{Pid, getpid},
};
use std::{
    env, io,
    os::unix::process::CommandExt as _,
    process::{Command, ExitCode},
};

/// As process 1, runs this program as a child until it ends, passes signals on, and returns its exit code.
/// Any other process gets `None` at once. There must be no other thread yet.
///
/// # Errors
/// The child can't be started.
pub fn run_as_child() -> io::Result<Option<ExitCode>> {
    if getpid().as_raw() != 1 {
        return Ok(None);
    }
    let mut arguments = env::args_os();
    // The name decides what the program does.
    let name = arguments.next().unwrap_or_default();
    let child = Command::new("/proc/self/exe").arg0(name).args(arguments).spawn()?;
    let child = Pid::from_raw(child.id().cast_signed());
    // After the start, because children inherit the mask.
    let signals = SigSet::all();
    signals.thread_block()?;
    loop {
        if let Some(code) = reap(child) {
            return Ok(Some(code.into()));
        }
        match signals.wait()? {
            Signal::SIGCHLD => {}
            // It has just ended, if this fails.
            signal => _ = kill(child, signal),
        }
    }
}

/// Takes the status of all children that have ended. Returns the exit code of `awaited`, or 128 plus the
/// number of the signal that ended it.
fn reap(awaited: Pid) -> Option<u8> {
    loop {
        match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::Exited(pid, code)) if pid == awaited => return Some(code as u8),
            Ok(WaitStatus::Signaled(pid, signal, _)) if pid == awaited => {
                return Some(128 + signal as u8);
            }
            Ok(WaitStatus::StillAlive) | Err(Errno::ECHILD) => return None,
            _ => {}
        }
    }
}
