//! The PID, mount and IPC namespaces of an isolated task.
//!
//! An init process holds them: the supervisor's first child. The task, its fetcher, its checks and `headroom
//! exec` are forked beside it and enter them. So the task is not process 1, and stays the supervisor's child:
//! signals and exit statuses need no relay.
//!
//! | what dies | then |
//! |---|---|
//! | the agent | nothing changes; the next one finds init among the supervisor's children |
//! | the supervisor | init exits with the task's last orphan; the agent kills the cgroup and reports a loss |
//! | init | the kernel kills all processes in the namespace, and the supervisor reports that signal |

mod image_root;
mod landlock;
mod node_mounts;
mod reuse;
mod view;

pub use headroom_linux::mount_api::can_isolate;
pub(super) use image_root::OwnRoot;
pub use landlock::{LANDLOCK_ABI_ABSTRACT_SOCKETS, LANDLOCK_ABI_SOCKET_FILES, landlock_abi};

use std::borrow::Cow;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::net::Shutdown;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use headroom_linux::{inherited, mount_api, pidfd, unix_socket};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, poll};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::prctl::set_dumpable;
use nix::sys::signal::{SigHandler, Signal, signal};
use nix::sys::wait::wait;
use nix::unistd::{ForkResult, chroot, dup2_stdin, fchdir, fork};

use super::confinement::Confinement;
use super::image_mounts::Limits;
use crate::containers::{Isolation, SupervisorSpec, user::TaskUser};
use node_mounts::NodeMounts;
use reuse::Reuse;

/// Init's answer when the namespaces are complete. Anything else is an error message.
const READY: u8 = 0;
/// Asks init whether its namespaces can be used again. The path of a sandbox, with its mount, has it prepare that.
const IS_CLEAN: &[u8] = b"?";
/// How long the supervisor waits for a killed init, before it looks for processes that are frozen or stuck.
const EXIT_TIMEOUT_MS: u16 = 10;

/// The supervisor's handle of the init process.
#[derive(Debug)]
pub(super) struct Init {
    socket: UnixStream,
    pidfd: OwnedFd,
}

/// The open namespaces of a task.
#[derive(Debug)]
pub(super) struct Namespaces {
    pid: File,
    mount: File,
    ipc: File,
    /// Differs from the mount namespace's root if the agent runs in a chroot.
    root: File,
    /// The root directory of its image: the working directory of init.
    image: Option<File>,
    /// Directories in which the task may connect to Unix sockets of other processes.
    socket_dirs: Vec<PathBuf>,
    writable_dirs: Vec<PathBuf>,
    /// `None`: all that it sees.
    readable_dirs: Option<Vec<PathBuf>>,
    hidden_paths: Vec<PathBuf>,
}

impl Init {
    /// Creates the namespaces of the container in `dir`. All later children of this process, which must have
    /// a single thread, are in the PID namespace.
    pub(super) fn start(
        dir: &Path,
        launch: &SupervisorSpec,
        isolation: &Isolation,
        user: Option<TaskUser>,
        image_layers: &[PathBuf],
    ) -> Result<(Init, Namespaces), String> {
        let failed = |error: io::Error| format!("cannot create its namespaces: {error}");
        let (mut ours, its) = UnixStream::pair().map_err(failed)?;
        new_pid_namespace().map_err(failed)?;
        // SAFETY: this process has a single thread, so the child can run any code.
        let pid = match unsafe { fork() }.map_err(|errno| failed(errno.into()))? {
            ForkResult::Parent { child } => child,
            ForkResult::Child => {
                run_init(&its, || view::build(dir, launch, isolation, user, image_layers))
            }
        };
        drop(its);
        let mut answer = vec![0];
        ours.read_exact(&mut answer).map_err(failed)?;
        if answer != [READY] {
            let _ = ours.read_to_end(&mut answer);
            return Err(String::from_utf8_lossy(&answer).into_owned());
        }
        let pid = pid.as_raw();
        let init = Init { socket: ours, pidfd: pidfd::open(pid).map_err(failed)? };
        Ok((init, Namespaces::open(pid, launch, isolation).map_err(failed)?))
    }

    /// After the exit of a task: whether the next one of its batch can have the same namespaces.
    pub(super) fn is_clean(&self) -> bool {
        (&self.socket).write_all(IS_CLEAN).is_ok() && self.agrees()
    }

    /// Prepares the namespaces for that next task. `None`: it needs new ones.
    pub(super) fn reuse(
        &self,
        before: Namespaces,
        launch: &SupervisorSpec,
        isolation: &Isolation,
    ) -> Option<Namespaces> {
        let tree = mount_api::clone_tree(&launch.sandbox).ok()?;
        let path = launch.sandbox.as_os_str().as_bytes();
        unix_socket::send_with_descriptor(&self.socket, path, &tree).ok()?;
        let socket_dirs = view::socket_dirs(launch, isolation);
        let writable_dirs = view::writable_dirs(launch, isolation);
        self.agrees().then_some(Namespaces { socket_dirs, writable_dirs, ..before })
    }

    fn agrees(&self) -> bool {
        let mut answer = [!READY];
        (&self.socket).read_exact(&mut answer).is_ok() && answer == [READY]
    }

    /// Lets init exit as soon as the task's orphans have.
    pub(super) fn release(&self) {
        let _ = self.socket.shutdown(Shutdown::Write);
    }

    /// Kills init, and so all processes of the namespace. Waits a moment for that.
    pub(super) fn kill(self) {
        let _ = pidfd::signal(&self.pidfd, libc::SIGKILL);
        let _ = poll(&mut [PollFd::new(self.pidfd.as_fd(), PollFlags::POLLIN)], EXIT_TIMEOUT_MS);
    }
}

/// Leaves this process, which must have a single thread, the rights of an isolated task of `user` that writes only to
/// `dir`.
pub fn confine_helper(user: Option<TaskUser>, dir: Option<&Path>) -> io::Result<()> {
    Confinement::drop_capabilities()?;
    user.map(TaskUser::without_power).map_or(Ok(()), |user| user.become_it())?;
    // The user's other processes must neither read its memory nor use its descriptors.
    set_dumpable(false)?;
    Confinement::get(false).map_err(io::Error::other)?.enter()?;
    let services = view::NODE_SERVICES.map(PathBuf::from);
    let writable: Vec<_> = services.iter().cloned().chain(dir.map(Path::to_owned)).collect();
    Ok(landlock::restrict(&services, &writable, None)?)
}

/// For the later children of this process.
fn new_pid_namespace() -> io::Result<()> {
    if unshare(CloneFlags::CLONE_NEWPID).is_err() {
        // In a batch it still has that of the task before.
        setns(File::open("/proc/self/ns/pid")?, CloneFlags::CLONE_NEWPID)?;
        unshare(CloneFlags::CLONE_NEWPID)?;
    }
    Ok(())
}

/// Reports how the set-up went, and then reaps orphans and follows the node's mounts. It stays root, so the task can't
/// inspect it.
fn run_init(
    supervisor: &UnixStream,
    build: impl FnOnce() -> Result<(NodeMounts, Option<Reuse>), String>,
) -> ! {
    // SAFETY: no handler is installed. The kernel then reaps children by itself.
    let _ = unsafe { signal(Signal::SIGCHLD, SigHandler::SigIgn) };
    if dup2_stdin(supervisor).is_ok() {
        // SAFETY: nothing that owns one of them is used or dropped again.
        unsafe { inherited::close_all() };
        let built = build();
        let answer = built.as_ref().map_or_else(String::as_bytes, |_| &[READY]);
        let supervisor = io::stdin().as_fd().try_clone_to_owned().map(UnixStream::from);
        if let Ok(mut supervisor) = supervisor
            && supervisor.write_all(answer).is_ok()
            && let Ok((mounts, reuse)) = built
        {
            serve(&supervisor, mounts, reuse);
            while wait() != Err(Errno::ECHILD) {}
        }
    }
    // SAFETY: _exit ends this process without running what belongs to the supervisor.
    unsafe { libc::_exit(0) }
}

/// Answers the supervisor until that closes its end.
fn serve(mut supervisor: &UnixStream, mut mounts: NodeMounts, mut reuse: Option<Reuse>) {
    let mut request = [0; libc::PATH_MAX as usize];
    loop {
        mounts.follow_until_readable(supervisor);
        let Ok((length @ 1.., tree)) =
            unix_socket::receive_with_descriptor(supervisor, &mut request)
        else {
            return;
        };
        let sandbox = Path::new(OsStr::from_bytes(&request[..length]));
        let is_done = reuse.as_mut().is_some_and(|reuse| match &tree {
            Some(tree) => reuse.switch(&mut mounts, sandbox.to_owned(), tree).is_ok(),
            None => reuse.is_clean(),
        });
        let _ = supervisor.write_all(&[if is_done { READY } else { !READY }]);
    }
}

/// Whether a process is the first one of a PID namespace below ours.
pub(super) fn is_init(pid: i32) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    status.lines().any(|line| line.starts_with("NSpid:") && line.ends_with("\t1"))
}

impl Namespaces {
    /// Those of the init process `pid`.
    pub(super) fn open(
        pid: i32,
        launch: &SupervisorSpec,
        isolation: &Isolation,
    ) -> io::Result<Namespaces> {
        let open = |name| File::open(format!("/proc/{pid}/{name}"));
        Ok(Namespaces {
            pid: open("ns/pid")?,
            mount: open("ns/mnt")?,
            ipc: open("ns/ipc")?,
            root: open("root")?,
            image: launch.spec.image.as_ref().map(|_| open("cwd")).transpose()?,
            socket_dirs: view::socket_dirs(launch, isolation),
            writable_dirs: view::writable_dirs(launch, isolation),
            readable_dirs: isolation.readable_dirs(),
            hidden_paths: isolation.hidden_paths.clone(),
        })
    }

    pub(super) const fn image(&self) -> Option<&File> {
        self.image.as_ref()
    }

    /// `None`: the task has them only for its image, and could otherwise see and change what its user can.
    pub(super) fn limits(&self) -> Option<Limits<'_>> {
        let is_image_root = |dir: &&PathBuf| dir.parent().is_none();
        (!self.hidden_paths.is_empty()).then(|| Limits {
            hidden: &self.hidden_paths,
            writable: self.writable_dirs.iter().filter(|dir| !is_image_root(dir)).collect(),
            readable: self.readable_dirs.as_deref(),
        })
    }

    /// All that [`Self::restrict`] opens.
    pub(super) fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        self.writable_dirs.iter().chain(self.readable_dirs.iter().flatten())
    }

    /// Puts the future children of this process into the PID namespace.
    pub(super) fn enter_for_children(&self) -> Result<(), Errno> {
        setns(&self.pid, CloneFlags::CLONE_NEWPID)
    }

    /// Moves this process into the others. It alone can also write to the node's directory `extra`.
    pub(super) fn enter(&self, extra: Option<&Path>) -> Result<(), Errno> {
        let tree = extra.map(mount_api::clone_tree).transpose()?;
        setns(&self.ipc, CloneFlags::CLONE_NEWIPC)?;
        setns(&self.mount, CloneFlags::CLONE_NEWNS)?;
        fchdir(&self.root)?;
        chroot(".")?;
        let Some((tree, path)) = tree.zip(extra) else { return Ok(()) };
        unshare(CloneFlags::CLONE_NEWNS)?;
        mount_api::attach(&tree, path)
    }

    /// Cuts this process off from the node's Unix sockets, and from writing to its later mounts, as far as the kernel
    /// can. It can't mount afterwards.
    pub(super) fn restrict(&self, has_own_root: bool) -> Result<(), Errno> {
        let mut writable = Cow::from(&self.writable_dirs);
        if has_own_root {
            writable.to_mut().push("/".into());
        }
        landlock::restrict(&self.socket_dirs, &writable, self.readable_dirs.as_deref())
    }
}
