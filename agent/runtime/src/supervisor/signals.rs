//! Signals of the supervisor: read as data, and put back to normal for the task.

use nix::errno::Errno;
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, SigmaskHow, Signal};
use nix::sys::signal::{sigaction, sigprocmask};
use nix::sys::signalfd::{SfdFlags, SignalFd, siginfo};

/// A terminal or a reader that goes away must not take the supervisor along.
const IGNORED: [Signal; 4] = [Signal::SIGHUP, Signal::SIGINT, Signal::SIGQUIT, Signal::SIGPIPE];

/// Undoes once for all tasks what the agent's own start has ignored.
pub(super) fn forget_inherited() {
    for signal in Signal::iterator().filter(|signal| !IGNORED.contains(signal)) {
        // SIGKILL and SIGSTOP cannot be set, and need not be.
        let _ = set_handler(signal, SigHandler::SigDfl);
    }
}

/// Blocks what the supervisor waits for, already in the spawner: what comes early is kept, not lost.
pub(super) fn block() -> Result<SignalFd, Errno> {
    let mut set = SigSet::empty();
    set.add(Signal::SIGTERM);
    set.add(Signal::SIGCHLD);
    sigprocmask(SigmaskHow::SIG_BLOCK, Some(&set), None)?;
    IGNORED.into_iter().try_for_each(|signal| set_handler(signal, SigHandler::SigIgn))?;
    SignalFd::with_flags(&set, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)
}

/// In the child: ignored signals and the mask would outlive exec.
pub(super) fn reset() -> Result<(), Errno> {
    IGNORED.into_iter().try_for_each(|signal| set_handler(signal, SigHandler::SigDfl))?;
    sigprocmask(SigmaskHow::SIG_SETMASK, Some(&SigSet::empty()), None)
}

/// The process that sent a signal, for people. It may have ended already.
pub(super) fn sender(info: &siginfo) -> String {
    let pid = info.ssi_pid;
    match std::fs::read_to_string(format!("/proc/{pid}/comm")) {
        Ok(name) => format!("process {pid} ({})", name.trim()),
        Err(_) => format!("process {pid}"),
    }
}

fn set_handler(signal: Signal, handler: SigHandler) -> Result<(), Errno> {
    let action = SigAction::new(handler, SaFlags::empty(), SigSet::empty());
    // SAFETY: only SIG_IGN and SIG_DFL are installed, so none of this program's code runs in a handler.
    unsafe { sigaction(signal, &action) }.map(|_| ())
}
