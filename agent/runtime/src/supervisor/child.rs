//! The task's process between fork and exec. Only mounts allocate here, so that all other tasks can
//! start with [`vfork`].

use std::fmt;
use std::io::{self, Write};
use std::os::fd::{AsFd as _, BorrowedFd};
use std::path::Path;

use headroom_agent_cgroups::enter_lowest_priority;
use headroom_linux::{inherited, mount_api::unshare_mounts, safe_path, vfork::vfork};
use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, FcntlArg, OFlag, fcntl, open};
use nix::sys::prctl::set_no_new_privs;
use nix::sys::stat::{Mode, umask};
use nix::unistd::{
    AccessFlags, ForkResult, Pid, access, chdir, chroot, dup2_stderr, dup2_stdout, fchdir, fork,
    setsid, write,
};
use thiserror::Error;

use super::confinement::Confinement;
use super::core_dumps;
use super::image_mounts::{MountError, Trees};
use super::mounts::{MountView, mount_all, try_to_replace};
use super::plan::Plan;
use super::signals;
use crate::{containers::user::TaskUser, sandbox::access};

/// What a shell answers for a program that does not exist, and for one that cannot be executed. It stands
/// before the message, as one byte.
pub(super) const NO_PROGRAM: u8 = 127;
pub(super) const NOT_EXECUTABLE: u8 = 126;
const NOT_RUN: i32 = NO_PROGRAM as i32;
/// The task's new files are writable by their owner only.
const UMASK: u32 = 0o022;
/// nix copies a longer path to the heap.
const MAX_STACK_PATH_BYTES: usize = 1_023;

#[derive(Debug, Error)]
pub(super) enum SetupError<'a> {
    #[error("cannot {0}: {1}")]
    Step(&'static str, Errno),
    #[error("cannot {0} {path}: {2}", path = .1.display())]
    Path(&'static str, &'a Path, Errno),
    #[error("{0}")]
    Volumes(String),
    #[error(transparent)]
    ImageMount(#[from] MountError),
    #[error("cannot mount its image: {0}")]
    Image(io::Error),
}

impl From<SetupError<'_>> for String {
    fn from(error: SetupError<'_>) -> Self {
        error.to_string()
    }
}

#[derive(Debug)]
pub(super) struct ExecError<'a> {
    program: &'a str,
    errno: Errno,
    is_noexec: bool,
}

impl ExecError<'_> {
    pub(super) fn shell_code(&self) -> u8 {
        if self.errno == Errno::ENOENT { NO_PROGRAM } else { NOT_EXECUTABLE }
    }
}

impl fmt::Display for ExecError<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { program, errno, is_noexec } = *self;
        write!(
            formatter,
            "cannot execute {program:?}: {} (os error {}){}",
            errno.desc(),
            errno as i32,
            if is_noexec { "; the node has mounted its file system noexec" } else { "" }
        )
    }
}

/// Starts the task's process, which reports to `plan.failure` why it cannot become the task.
///
/// With [`vfork`], this returns only after that. If the child is frozen or starved until then, a kill waits for the
/// agent, which kills the cgroup when the grace period is over.
///
/// # Safety
/// This process must have a single thread.
pub(super) unsafe fn start_task(plan: &Plan<'_>) -> Result<Pid, Errno> {
    let isolated = plan.namespaces.iter().flat_map(|namespaces| namespaces.paths());
    let mut paths = isolated
        .chain(&plan.join_files)
        .chain([&plan.sandbox])
        .chain(&plan.working_dir)
        .chain(plan.home());
    if plan.volumes.is_empty()
        && plan.image_mounts.is_empty()
        && inherited::has_close_range()
        && paths.all(|path| path.as_os_str().len() <= MAX_STACK_PATH_BYTES)
    {
        // SAFETY: supervisors install no signal handlers, and with these conditions the child does not allocate.
        return unsafe { vfork(&|| become_task(plan)) };
    }
    // SAFETY: with a single thread, the child can run any code.
    match unsafe { fork() }? {
        ForkResult::Parent { child } => Ok(child),
        ForkResult::Child => become_task(plan),
    }
}

/// Becomes the task, or reports why not and exits.
pub(super) fn become_task(plan: &Plan<'_>) -> ! {
    let mut failure = Pipe(plan.failure.as_fd());
    let _ = match prepare(plan, Role::Command).map(|()| exec(plan)) {
        Ok(error) => write!(failure, "{}{error}", char::from(error.shell_code())),
        Err(error) => write!(failure, "{error}"),
    };
    // SAFETY: _exit ends this process without running what belongs to the supervisor.
    unsafe { libc::_exit(NOT_RUN) }
}

/// Drops what does not fit, because the supervisor may not read before this process has exited.
struct Pipe<'a>(BorrowedFd<'a>);

impl Write for Pipe<'_> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        fcntl(self.0, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        Ok(write(self.0, data)?)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// What a child of the supervisor goes on to run.
#[derive(Clone, Copy)]
pub(super) enum Role<'a> {
    /// A program of the task.
    Command,
    /// The same, but it can trace the task. Landlock lets no process trace one outside of its own domain, and a domain
    /// cannot be joined. So this one gets none, and no sockets instead.
    Debugger,
    /// Our own code. It stays out of the task's image, from which the C library would load modules into a process that
    /// has the supervisor's descriptors. `cache`: a directory of the node that it needs, though its task is isolated.
    Helper { cache: Option<&'a Path> },
}

pub(super) fn prepare<'a>(plan: &'a Plan<'_>, role: Role<'_>) -> Result<(), SetupError<'a>> {
    // First of all, so that everything after is charged to the task.
    join(plan)?;
    setsid().map_err(step("start a session"))?;
    if plan.avoids_crash_handler {
        core_dumps::avoid_handler().map_err(step("limit core dumps"))?;
    }
    // Standard input is the supervisor's own: /dev/null.
    dup2_stdout(plan.stdout).map_err(step("set standard output"))?;
    dup2_stderr(plan.stderr).map_err(step("set standard error"))?;
    let is_in_image = enter_file_system(plan, role)?;
    if plan.confinement.is_some() {
        Confinement::drop_capabilities().map_err(step("drop the capabilities"))?;
    }
    if let Some(user) = &plan.user {
        user.become_it().map_err(step("become the task's user"))?;
    }
    // As the user, because a file server may refuse root.
    if let Some(namespaces) = &plan.namespaces {
        let restricted = set_no_new_privs().and_then(|()| match role {
            Role::Debugger => Confinement::forbid_sockets(),
            _ => namespaces.restrict(plan.own_root.is_some()),
        });
        restricted.map_err(step("restrict it with Landlock"))?;
    }
    if is_in_image {
        // The image could lead this through /proc/self/fd to a directory that the supervisor has open.
        let dir = plan.working_dir.as_ref().unwrap_or(&plan.sandbox);
        let entered = safe_path::open_in_root(AT_FDCWD, dir, OFlag::O_PATH).and_then(fchdir);
        entered.map_err(|errno| SetupError::Path("enter the working directory", dir, errno))?;
    } else {
        chdir(&plan.sandbox)
            .map_err(|errno| SetupError::Path("enter the sandbox", &plan.sandbox, errno))?;
    }
    umask(Mode::from_bits_truncate(UMASK));
    inherited::close_on_exec();
    signals::reset().map_err(step("reset the signals"))?;
    plan.confinement.map_or(Ok(()), Confinement::enter).map_err(step("confine the task"))
}

/// Enters the task's namespaces, mounts its volumes, and changes the root to its image. Returns whether it has done that.
fn enter_file_system<'a>(plan: &'a Plan<'_>, role: Role<'_>) -> Result<bool, SetupError<'a>> {
    let namespaces = plan.namespaces.as_deref();
    let enter = |cache| {
        namespaces.map_or(Ok(()), |it| it.enter(cache)).map_err(step("enter the task's namespaces"))
    };
    let image = namespaces.and_then(|it| it.image());
    let is_in_image = image.is_some() || plan.own_root.is_some();
    let owner = plan.user.as_ref().map(TaskUser::ids);
    let view = MountView { is_isolated: namespaces.is_some(), is_in_image };
    let mount_volumes =
        || mount_all(&plan.volumes, &plan.sandbox, owner, view).map_err(SetupError::Volumes);
    match role {
        Role::Helper { cache } if is_in_image => return enter(cache).map(|()| false),
        Role::Helper { cache } => {
            return enter(cache).and_then(|()| mount_volumes()).map(|()| false);
        }
        Role::Command | Role::Debugger if !is_in_image => {
            plan.replaced_files.iter().for_each(|(path, file)| try_to_replace(path, file));
            return enter(None).and_then(|()| mount_volumes()).map(|()| false);
        }
        Role::Command | Role::Debugger => {}
    }
    let limits = namespaces.filter(|_| !plan.image_mounts.is_empty()).and_then(|it| it.limits());
    let open_sources = || Trees::open(&plan.image_mounts, plan.user.as_ref(), limits.as_ref());
    let trees = if limits.is_some() {
        enter(None)?;
        open_sources()?
    } else {
        let trees = open_sources()?;
        enter(None)?;
        trees
    };
    match &plan.own_root {
        Some(root) => {
            unshare_mounts().map_err(step("make a mount namespace"))?;
            root.mount(plan.user.as_ref()).map_err(SetupError::Image)?;
        }
        None => image.map_or(Ok(()), fchdir).map_err(step("enter the image"))?,
    }
    mount_volumes()?;
    trees.attach(owner)?;
    chroot(".").map_err(step("enter the image")).map(|()| true)
}

/// Gives this process the task's cgroups and priorities.
pub(super) fn join<'a>(plan: &'a Plan<'_>) -> Result<(), SetupError<'a>> {
    let set = |path: &Path, value: &str| {
        write(open(path, OFlag::O_WRONLY | OFlag::O_CLOEXEC, Mode::empty())?, value.as_bytes())
    };
    for file in &plan.join_files {
        set(file, "0").map_err(|errno| SetupError::Path("join", file, errno))?;
    }
    if plan.is_lent {
        enter_lowest_priority();
    }
    // The supervisor protects itself; its child must not inherit that.
    let _ = set(Path::new("/proc/self/oom_score_adj"), &plan.oom_score);
    Ok(())
}

/// Returns only if it fails.
pub(super) fn exec<'a>(plan: &'a Plan<'_>) -> ExecError<'a> {
    let mut refused = Errno::ENOENT;
    let env = match &plan.home_fallback {
        Some((home, env)) if access(home, AccessFlags::W_OK).is_err() => env,
        _ => &plan.env,
    };
    for program in plan.programs.iter() {
        // SAFETY: these are C strings, and arrays of them that end with a null pointer.
        unsafe { libc::execve(program.as_ptr(), plan.argv.as_ptr(), env.as_ptr()) };
        match Errno::last() {
            Errno::ENOENT | Errno::ENOTDIR => {}
            // Another entry of PATH may hold one that can be run.
            Errno::EACCES => refused = Errno::EACCES,
            errno => {
                refused = errno;
                break;
            }
        }
    }
    let program = plan.argv.iter().next().and_then(|name| name.to_str().ok()).unwrap_or_default();
    let is_noexec =
        refused == Errno::EACCES && plan.programs.iter().any(|it| access::is_noexec(it.as_c_str()));
    ExecError { program, errno: refused, is_noexec }
}

fn step<'a>(what: &'static str) -> impl Fn(Errno) -> SetupError<'a> {
    move |errno| SetupError::Step(what, errno)
}
