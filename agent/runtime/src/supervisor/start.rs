//! The spawner's process, and the first steps of the supervisors that it forks.

use std::ffi::OsStr;
use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice};
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use headroom_agent_cgroups::{CgroupError, Hierarchy};
use headroom_agent_state::checkpoint::{self, CheckpointError};
use headroom_linux::{inherited, log_line, pidfd, unix_socket::send_with_descriptor};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::prctl::{set_child_subreaper, set_name};
use nix::sys::signalfd::SignalFd;
use nix::sys::socket::{MsgFlags, recv, sendmsg};
use nix::unistd::{ForkResult, Pid, dup2_stderr, dup2_stdin, fork, setsid};

use super::confinement::Confinement;
use super::orphans::Orphans;
use super::processes::{Members, open_groups, reap};
use super::watch::Watch;
use super::{Backend, Identity, exec_helper, signals};
use crate::containers::{
    SupervisorSpec,
    state_files::{LOG_FILE, SPEC_FILE, SUPERVISOR_FILE},
};

/// The kernel prefers almost everything else when the machine runs out of memory.
const OWN_OOM_SCORE: &str = "-900";
/// The longest path (limits.h).
const PATH_MAX: usize = 4096;

/// The subcommand `spawner`: forks supervisors until the agent, at the other end of standard input, is gone. Must be
/// the first thing `main` does: it closes inherited descriptors and forks, so there must be no other thread.
///
/// # Safety
/// The process must have one thread, and must not have opened a descriptor.
#[must_use]
pub unsafe fn run_spawner(docker: &dyn Backend) -> ExitCode {
    // SAFETY: the caller guarantees it.
    unsafe { inherited::close_all() };
    signals::forget_inherited();
    if let Some(code) = exec_helper::run() {
        return code;
    }
    crate::outputs::share_with_children();
    match spawn_all(docker) {
        // SAFETY: nothing is buffered. The runtime's own end would cost each supervisor page faults.
        Ok(()) => unsafe { libc::_exit(0) },
        Err(reason) => {
            log_line!("{reason}");
            ExitCode::FAILURE
        }
    }
}

/// What supervisors inherit from the spawner.
struct Inherited {
    signals: SignalFd,
    hierarchy: Result<Hierarchy, CgroupError>,
}

fn spawn_all(docker: &dyn Backend) -> Result<(), String> {
    // Lists of processes show it, for the supervisors too.
    let _ = set_name(c"supervisor");
    // Without root this stays as it is; supervisors are then as likely to be chosen as any.
    let _ = fs::write("/proc/self/oom_score_adj", OWN_OOM_SCORE);
    let signals = signals::block().map_err(|e| format!("cannot block signals: {e}"))?;
    // Supervisors inherit both.
    let _ = (headroom_linux::boot::boot_id(), Confinement::get(true));
    let inherited = Inherited { signals, hierarchy: Hierarchy::detect() };
    let socket = take_socket().map_err(|e| format!("cannot take over the agent's socket: {e}"))?;
    let mut path = [0; PATH_MAX];
    let mut orphans = Orphans::watched().map_err(|e| format!("cannot watch for orphans: {e}"))?;
    loop {
        // Before the wait: a pidfd is opened while its process can't have been waited for.
        reap(&mut |pid, status| orphans.note_end(pid, status));
        let mut ready = [socket.as_fd(), inherited.signals.as_fd()]
            .map(|fd| PollFd::new(fd, PollFlags::POLLIN));
        // An interrupted wait only means another round.
        let _ = poll(&mut ready, PollTimeout::NONE);
        while let Ok(Some(_)) = inherited.signals.read_signal() {}
        let length = match recv(socket.as_raw_fd(), &mut path, MsgFlags::MSG_DONTWAIT) {
            Ok(0) | Err(Errno::ECONNRESET) => return Ok(()),
            Ok(length) => length,
            Err(_) => continue,
        };
        let dir = PathBuf::from(OsStr::from_bytes(&path[..length]));
        // SAFETY: this process has one thread, so the child may go on as any program.
        match unsafe { fork() } {
            Ok(ForkResult::Parent { child }) => {
                orphans.note_start(child);
                answer(&socket, child);
            }
            Ok(ForkResult::Child) => {
                drop(socket);
                return supervise(&dir, inherited, docker);
            }
            Err(errno) => refuse(&socket, errno),
        }
    }
}

/// The agent's socket, with nothing left on standard input.
fn take_socket() -> io::Result<OwnedFd> {
    let socket = io::stdin().as_fd().try_clone_to_owned()?;
    dup2_stdin(File::open("/dev/null")?)?;
    Ok(socket)
}

fn answer(socket: &OwnedFd, child: Pid) {
    match pidfd::open(child.as_raw()) {
        Ok(pidfd) => {
            // An agent that is gone finds the supervisor by its record.
            let _ = send_with_descriptor(socket, &child.as_raw().to_ne_bytes(), pidfd);
        }
        Err(error) => {
            refuse(socket, Errno::from_raw(error.raw_os_error().unwrap_or(libc::EIO)));
        }
    }
}

fn refuse(socket: &OwnedFd, errno: Errno) {
    let word = (-(errno as i32)).to_ne_bytes();
    let parts = [IoSlice::new(&word)];
    let _ = sendmsg::<()>(socket.as_raw_fd(), &parts, &[], MsgFlags::MSG_NOSIGNAL, None);
}

/// Becomes the supervisor of the container in `dir`. It records itself before anything of the task runs, so that no
/// task is ever without a known supervisor.
fn supervise(dir: &Path, inherited: Inherited, docker: &dyn Backend) -> Result<(), String> {
    let Inherited { signals, hierarchy } = inherited;
    // On a full disk it works without a log.
    let _ = open_log(dir);
    setsid().map_err(|e| format!("cannot start a session: {e}"))?;
    set_child_subreaper(true).map_err(|e| format!("cannot become a subreaper: {e}"))?;
    // Whoever looks for the container's processes finds this one by its directory.
    std::env::set_current_dir(dir).map_err(|e| format!("cannot enter {}: {e}", dir.display()))?;
    let spec = dir.join(SPEC_FILE);
    let launch = checkpoint::load::<SupervisorSpec>(&spec).map_err(|e| e.to_string())?;
    let mut launch = launch.ok_or_else(|| format!("{} is missing", spec.display()))?;
    // The agent's, and perhaps long.
    launch.spec.payload = String::new();
    let recorded = record(dir);
    let (groups, outer) = match open_groups(&launch, hierarchy) {
        Ok(groups) => groups,
        // Without its limits the task must not run; that is reported as its failure.
        Err(reason) => {
            log_line!("{reason}");
            Default::default()
        }
    };
    let missing = launch.cgroup.is_some() && groups.is_empty();
    let is_batch = !launch.spec.batch.is_empty();
    let mut watch = Watch::new(dir, launch, Members::new(groups, outer), signals);
    match recorded {
        // The agent has removed the container: nothing may run.
        Err(_) if !dir.exists() => Ok(()),
        Err(error) => {
            let reason = watch.failed("its supervisor cannot be recorded", &error);
            watch.never_started(&reason)
        }
        Ok(()) if missing => watch.never_started("its control group is missing"),
        Ok(()) if is_batch => watch.run_batch(),
        Ok(()) => watch.run(docker),
    }
}

fn open_log(dir: &Path) -> io::Result<()> {
    let log = OpenOptions::new().append(true).create(true).mode(0o600).open(dir.join(LOG_FILE))?;
    Ok(dup2_stderr(log)?)
}

fn record(dir: &Path) -> Result<(), CheckpointError> {
    let path = dir.join(SUPERVISOR_FILE);
    let own = Identity::of(std::process::id() as i32);
    let own = own.map_err(|error| CheckpointError::io(&path, "find this process for", error))?;
    checkpoint::save_volatile(&path, &own)
}
