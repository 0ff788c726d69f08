//! The agent's handle of a supervisor, to watch it and to end its task.

use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::isolation::is_init;
use super::processes::descendants;
use headroom_agent_core::status_update::Kill;
use headroom_agent_state::checkpoint;
use headroom_linux::pidfd;
use headroom_server::children;

use super::{Identity, KillRequest};
use crate::containers::{
    state_files::{KILL_FILE, STARTING_FILE, SUPERVISOR_FILE},
    supervisor_error::SupervisorError,
};

/// A supervisor that was running when the handle was created.
#[derive(Debug)]
pub struct SupervisorHandle {
    dir: PathBuf,
    pid: i32,
    pidfd: Arc<OwnedFd>,
}

impl SupervisorHandle {
    pub(super) fn new(dir: &Path, pid: i32, pidfd: OwnedFd) -> SupervisorHandle {
        SupervisorHandle { dir: dir.to_owned(), pid, pidfd: Arc::new(pidfd) }
    }

    /// Finds the running supervisor of a container. [`SupervisorError::proves_absence`] tells whether an error
    /// means that there is none.
    pub fn open(dir: &Path) -> Result<SupervisorHandle, SupervisorError> {
        let recorded: Identity = checkpoint::load(&dir.join(SUPERVISOR_FILE))?
            .ok_or_else(|| SupervisorError::NotRecorded { dir: dir.to_owned() })?;
        let pid = recorded.pid;
        let gone = || SupervisorError::Gone { dir: dir.to_owned(), pid };
        let pidfd = match pidfd::open(pid) {
            Ok(pidfd) => pidfd,
            Err(e) if is_gone(&e) => return Err(gone()),
            Err(e) => return Err(SupervisorError::system(dir, "open a pidfd", e)),
        };
        // The pidfd was opened first, so the identity in /proc is that of the same process.
        match Identity::of(pid) {
            Ok(found) if found == recorded => {}
            Ok(_) => return Err(gone()),
            Err(e) if is_gone(&e) => return Err(gone()),
            Err(e) => return Err(SupervisorError::system(dir, "read the identity", e)),
        }
        let handle = SupervisorHandle::new(dir, pid, pidfd);
        if handle.is_running() { Ok(handle) } else { Err(gone()) }
    }

    /// Becomes readable when the supervisor ends, for the caller's event loop. All users share this
    /// descriptor.
    pub fn pidfd(&self) -> Arc<OwnedFd> {
        Arc::clone(&self.pidfd)
    }

    pub fn pid(&self) -> i32 {
        self.pid
    }

    pub fn is_running(&self) -> bool {
        let mut fds = [PollFd::new(self.pidfd.as_fd(), PollFlags::POLLIN)];
        !matches!(poll(&mut fds, PollTimeout::ZERO), Ok(1))
    }

    /// Ends the task with SIGTERM, and SIGKILL after `grace_ms` (the specification's grace period
    /// if absent). Another call can only shorten the time. Does nothing if the task has ended.
    ///
    /// # Errors
    /// The grace period could not be written because the disk is full. The specification's applies
    /// until the next call.
    pub fn kill(&self, grace_ms: Option<u64>) -> Result<(), SupervisorError> {
        let written =
            checkpoint::save_volatile(&self.dir.join(KILL_FILE), &KillRequest { grace_ms });
        self.signal(libc::SIGTERM)?;
        Ok(written?)
    }

    /// Kills the task without an agent. The next one reports the exit with this reason.
    pub fn kill_for(&self, kill: &Kill) -> Result<(), SupervisorError> {
        super::store_kill(&self.dir, kill);
        self.kill(kill.grace_ms)
    }

    /// Sends a signal to the task's main process, the supervisor's first child but for an init. It must
    /// have started: before that, its files are being fetched.
    ///
    /// # Errors
    /// There is no such process: it has not started, or has ended.
    pub fn signal_main(&self, signal: i32) -> Result<(), SupervisorError> {
        let fault = |source: io::Error| {
            SupervisorError::system(&self.dir, "signal the main process", source)
        };
        if self.dir.join(STARTING_FILE).exists() || !self.is_running() {
            return Err(fault(io::ErrorKind::NotFound.into()));
        }
        let main = children::of(self.pid).into_iter().find(|pid| !is_init(*pid));
        let main = main.ok_or_else(|| fault(io::ErrorKind::NotFound.into()))?;
        let signal = Signal::try_from(signal).map_err(|errno| fault(errno.into()))?;
        kill(Pid::from_raw(main), signal).map_err(|errno| fault(errno.into()))
    }

    /// The init process of an isolated task that runs.
    pub fn init(&self) -> Option<i32> {
        // The pid of an ended supervisor can belong to another process.
        children::of(self.pid).first().copied().filter(|pid| is_init(*pid) && self.is_running())
    }

    /// Kills the task's processes without the supervisor's help, and resumes the supervisor if
    /// someone has stopped it.
    pub fn kill_descendants(&self) -> Result<(), SupervisorError> {
        // The pid of an ended supervisor can belong to another process.
        if self.is_running() {
            for pid in descendants(self.pid) {
                let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
            }
        }
        self.signal(libc::SIGCONT)
    }

    fn signal(&self, signal: i32) -> Result<(), SupervisorError> {
        match pidfd::signal(&self.pidfd, signal) {
            // The process has ended.
            Err(e) if e.raw_os_error() == Some(libc::ESRCH) => Ok(()),
            sent => sent.map_err(|e| SupervisorError::system(&self.dir, "signal a process", e)),
        }
    }
}

/// Whether the system knows no such process.
fn is_gone(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::ESRCH | libc::ENOENT))
}
