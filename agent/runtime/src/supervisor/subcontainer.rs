//! Runs single processes of a task in other images, such as the steps of a Slurm job. `headroom_server::subcontainer`
//! has the protocol.
//!
//! The supervisor forks a handler for each call. That stays root, in the task's cgroup: it holds the image, starts the
//! process as the task itself was started, and passes signals and the exit status on.
//!
//! | what dies | then |
//! |---|---|
//! | the caller | the handler kills the process and its descendants |
//! | the handler | the caller fails, and the process runs until the task exits |
//! | the agent | a running process notices nothing, and a pull waits for the next agent |
//! | the task | all of them are killed with its cgroup, and its private directory is removed |

mod handler;

pub(super) use handler::Task;

use crate::containers::{SupervisorSpec, user::TaskUser};
use headroom_linux::{log_line, unix_socket::with_short_path};
use headroom_server::subcontainer::{Reply, SOCKET_VARIABLE};
use nix::{
    sys::socket::{getsockopt, sockopt::PeerCredentials},
    unistd::{ForkResult, Pid, Uid, fork},
};
use std::{
    collections::BTreeSet,
    fs,
    os::{
        fd::{AsFd, BorrowedFd},
        unix::net::UnixListener,
    },
    path::Path,
};

/// In the sandbox.
const SOCKET: &str = ".headroom-containers";
/// Handlers join the task's cgroup from outside, so its limit on processes does not stop them.
const MAX_HANDLERS: usize = 512;

pub(super) struct Listener {
    socket: UnixListener,
    handlers: BTreeSet<Pid>,
}

impl AsFd for Listener {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

impl Listener {
    /// Names it in the task's environment. `None`: the task starts none, or runs without.
    pub(super) fn open(launch: &mut SupervisorSpec, user: Option<&TaskUser>) -> Option<Self> {
        launch.spec.env.remove(SOCKET_VARIABLE);
        if !launch.spec.starts_containers || launch.spec.docker.is_some() {
            return None;
        }
        let bind = |path: &str| TaskUser::with_file_access(user, || UnixListener::bind(path));
        let socket = with_short_path(&launch.sandbox, SOCKET, bind)
            .and_then(|socket| socket.set_nonblocking(true).map(|()| socket))
            .inspect_err(|error| log_line!("it cannot start containers: {error}"))
            .ok()?;
        let path = launch.sandbox.join(SOCKET).display().to_string();
        launch.spec.env.insert(SOCKET_VARIABLE.to_owned(), path);
        Some(Self { socket, handlers: BTreeSet::new() })
    }

    pub(super) fn accept(&mut self, task: &Task<'_>) {
        let Ok((caller, _)) = self.socket.accept() else { return };
        let uid = task.user.map_or(Uid::effective(), |user| user.ids().0);
        if !getsockopt(&caller, PeerCredentials).is_ok_and(|peer| peer.uid() == uid.as_raw()) {
            return;
        }
        if self.handlers.len() >= MAX_HANDLERS {
            return Reply::Failed(format!("the task has {MAX_HANDLERS} containers on this node"))
                .send(&caller);
        }
        // SAFETY: this process has a single thread, so the child can run any code.
        match unsafe { fork() } {
            Ok(ForkResult::Parent { child }) => _ = self.handlers.insert(child),
            Ok(ForkResult::Child) => {
                handler::serve(task, &caller).send(&caller);
                // SAFETY: _exit ends this process without running what belongs to the supervisor.
                unsafe { libc::_exit(0) }
            }
            Err(errno) => Reply::Failed(format!("cannot fork: {errno}")).send(&caller),
        }
    }

    pub(super) fn note_exit(&mut self, pid: Pid) {
        self.handlers.remove(&pid);
    }

    pub(super) fn close(self, sandbox: &Path) {
        drop(self);
        let _ = with_short_path(sandbox, SOCKET, |path| fs::remove_file(path));
    }
}
