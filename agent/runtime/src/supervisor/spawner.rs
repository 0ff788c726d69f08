//! The agent's side of the spawner, a small process that forks supervisors on request.
//!
//! The agent executes the spawner once. So no supervisor has to load the program again, and none
//! starts as a copy of the agent with its threads, memory and descriptors. Supervisors survive the
//! spawner. Every agent starts its own.

use std::ffi::OsStr;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};

use headroom_agent_cgroups::Group;
use headroom_linux::unix_socket::receive_with_descriptor;
use nix::errno::Errno;
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockType, send, setsockopt, socketpair, sockopt,
};
use nix::sys::time::TimeVal;
use tracing::warn;

use super::SupervisorHandle;
use crate::containers::supervisor_error::SupervisorError;

/// The hidden subcommand of both programs that calls [`super::run_spawner`].
pub(super) const SUBCOMMAND: &str = "spawner";
/// The argument for nodes without cgroups, where the agent can't find the processes of a killed
/// supervisor.
pub(super) const KILLS_ORPHANS: &str = "--kill-orphans";
/// The name of the spawner and of supervisors in process lists.
const NAME: &str = "headroom-supervisor";
/// Timeout of a request, in seconds. A fork takes less than a millisecond, so a spawner without an
/// answer is replaced.
const TIMEOUT_S: i64 = 10;

/// Whether this process is a spawner.
#[must_use]
pub fn is_spawner() -> bool {
    std::env::args_os().nth(1).as_deref() == Some(OsStr::new(SUBCOMMAND))
}

#[derive(Debug)]
pub struct Spawner {
    exe: PathBuf,
    /// The cgroup of the supervisors, if the agent can create cgroups.
    group: Option<Group>,
    state: Mutex<State>,
}

#[derive(Debug)]
enum State {
    Running(Process),
    /// The spawner has never run, or has ended.
    Absent,
    Stopped,
}

impl Spawner {
    /// Executes `exe` as a spawner now, so that an upgrade of the file does not affect this agent.
    ///
    /// # Errors
    /// The program can't be executed.
    pub fn new(exe: PathBuf, group: Option<Group>) -> Result<Spawner, SupervisorError> {
        let spawner = Spawner { exe, group, state: Mutex::new(State::Absent) };
        let process = spawner.execute()?;
        *spawner.state() = State::Running(process);
        Ok(spawner)
    }

    /// Forks the supervisor of the container in `dir`, which contains `spec.json`. The supervisor
    /// is not a child of the agent.
    ///
    /// # Errors
    /// The supervisor could not be started, so the container will not run.
    pub fn start(&self, dir: &Path) -> Result<SupervisorHandle, SupervisorError> {
        let mut state = self.state();
        if matches!(*state, State::Stopped) {
            return Err(SupervisorError::Stopped);
        }
        let running = match &*state {
            State::Running(process) => process.send(dir).is_ok(),
            _ => false,
        };
        if !running {
            let process = self.execute()?;
            let sent = process.send(dir);
            *state = State::Running(process);
            sent.map_err(|errno| SupervisorError::system(dir, "ask for a supervisor", errno))?;
        }
        let State::Running(process) = &*state else { return Err(SupervisorError::Stopped) };
        match process.answer() {
            Ok((pid, pidfd)) => Ok(SupervisorHandle::new(dir, pid, pidfd)),
            Err(error) => {
                // The spawner's next answer would be unreliable.
                *state = State::Absent;
                Err(SupervisorError::system(dir, "fork a supervisor", error))
            }
        }
    }

    /// Ends the spawner, so that the supervisors' cgroup can be removed. Supervisors keep running.
    pub fn stop(&self) {
        *self.state() = State::Stopped;
    }

    // The state is consistent even after a panic.
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn execute(&self) -> Result<Process, SupervisorError> {
        let error = |source| SupervisorError::Spawn { exe: self.exe.clone(), source };
        let process = Process::execute(&self.exe, self.group.is_none()).map_err(error)?;
        if let Some(group) = &self.group
            && let Err(error) = group.admit(process.child.id())
        {
            warn!("cannot move supervisors out of the agent's cgroup: {error}");
        }
        Ok(process)
    }
}

/// The spawner's process with the agent's end of its socket.
#[derive(Debug)]
struct Process {
    socket: OwnedFd,
    child: Child,
}

impl Process {
    fn execute(exe: &Path, kills_orphans: bool) -> io::Result<Process> {
        let (ours, its) =
            socketpair(AddressFamily::Unix, SockType::SeqPacket, None, SockFlag::SOCK_CLOEXEC)?;
        setsockopt(&ours, sockopt::ReceiveTimeout, &TimeVal::new(TIMEOUT_S, 0))?;
        let mut command = Command::new(exe);
        command.arg0(NAME).arg(SUBCOMMAND).args(kills_orphans.then_some(KILLS_ORPHANS));
        command.env_clear().current_dir("/");
        command.stdin(its).stdout(Stdio::null()).stderr(Stdio::null());
        // SAFETY: the closure makes only a system call between fork and exec.
        unsafe { command.pre_exec(headroom_server::descriptors::restore) };
        Ok(Process { socket: ours, child: command.spawn()? })
    }

    fn send(&self, dir: &Path) -> Result<usize, Errno> {
        send(self.socket.as_raw_fd(), dir.as_os_str().as_bytes(), MsgFlags::MSG_NOSIGNAL)
    }

    /// The supervisor's pid and pidfd, or the reason why there is none.
    fn answer(&self) -> io::Result<(i32, OwnedFd)> {
        let mut word = [0; size_of::<i32>()];
        let (length, pidfd) = receive_with_descriptor(&self.socket, &mut word)?;
        let word = i32::from_ne_bytes(word);
        match pidfd {
            Some(pidfd) => Ok((word, pidfd)),
            None if length == 0 => Err(io::ErrorKind::UnexpectedEof.into()),
            None => Err(io::Error::from_raw_os_error(-word)),
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The spawner ends when its socket is closed, unless someone has stopped the process.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
