//! The process of `headroom exec`, `cp` and `forward`. The agent executes it for each call.
//!
//! A command joins its task as a check does. Files are read and written as the sandbox's owner, with the sandbox as
//! root directory, so that no link leads out of it.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufWriter, Read as _, Write as _};
use std::net::Ipv4Addr;
use std::os::fd::AsFd as _;
use std::path::{Component, Path};
use std::process::{Command as Process, ExitCode};
use std::sync::Arc;

use headroom_agent_cgroups::Hierarchy;
use headroom_agent_fetcher::thinned;
use headroom_agent_state::checkpoint::{self, CheckpointError};
use headroom_archive::{Listing, RESULT_PREFIX, Root, Selection, Unpacker};
use headroom_linux::log_line;
use nix::sched::{CloneFlags, setns};
use nix::sys::stat::{Mode, fstat, umask};
use nix::sys::wait::{WaitStatus, waitpid};
use nix::unistd::{ForkResult, fork};
use nix::unistd::{Gid, Uid, chroot, fchdir, fchown, geteuid, setgroups, setresgid, setresuid};
use prost::Message as _;

use super::child::{Role, exec, prepare};
use super::isolation::Namespaces;
use super::plan::{DEFAULT_PATH, Plan};
use super::processes::{Members, open_groups};
use super::spawner::SUBCOMMAND;
use super::{SupervisorHandle, forward};
use crate::containers::{
    Command, Layout, SupervisorSpec,
    state_files::{ENVIRONMENT_FILE, IMAGE_FILE, SPEC_FILE},
    supervisor_error::SupervisorError,
    user::TaskUser,
};

/// Followed by the directory of the container's documents, TERM or nothing, a user or nothing, and the command.
pub const ENTER: &str = "--enter";
/// The same for a debugger.
pub const DEBUG: &str = "--debug";
/// Followed by the directory of the container's documents.
pub const PROCESSES: &str = "--processes";
/// Followed by that directory and a port.
pub const CONNECT: &str = "--connect";
/// Followed by the state directory, the sandbox, and a path there.
pub const PACK: &str = "--pack";
pub const UNPACK: &str = "--unpack";
pub const IS_FOLDER: &str = "--is-folder";
pub const DELETE: &str = "--delete";
/// The exit code of [`PACK`] if nothing is at its path.
pub const NOT_FOUND: u8 = 2;
const MAX_SELECTION_BYTES: u64 = 64 << 10;
/// As `headroom run` has it for its own failures.
const FAILED: u8 = 125;
/// What a shell adds to a signal's number.
const SIGNALLED: u8 = 128;

#[derive(Debug, thiserror::Error)]
enum HelperError {
    #[error("the task has ended")]
    TaskEnded,
    #[error("its node has no cgroups; {next_step}")]
    NoCgroups { next_step: &'static str },
    #[error("a node with isolation = \"strict\" allows no debugger; start the program under it")]
    DebuggerRefused,
    #[error("the task's owner has chosen all programs of its image, so they run as no other user")]
    OtherUserInImage,
    #[error("port {port} of the task: {source}")]
    Relay { port: u16, source: io::Error },
    #[error("cannot enter the container's network: {0}")]
    EnterNetwork(io::Error),
    #[error("cannot enter the task: {0}")]
    EnterTask(nix::Error),
    /// One of the steps that also start a task has failed.
    #[error("{0}")]
    Setup(String),
    #[error(transparent)]
    NoListener(#[from] forward::NoListener),
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
    #[error(transparent)]
    Supervisor(#[from] SupervisorError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The visitor's process, without its further arguments.
pub fn command(action: &str) -> Process {
    use std::os::unix::process::CommandExt as _;
    // The same program, though its file was replaced since.
    let mut command = Process::new("/proc/self/exe");
    command.arg0("headroom-exec").args([SUBCOMMAND, action]).env_clear().current_dir("/");
    // SAFETY: the closure makes only a system call between fork and exec.
    unsafe { command.pre_exec(headroom_server::descriptors::restore) };
    command
}

/// `None`: this process is no visitor.
pub(super) fn run() -> Option<ExitCode> {
    let arguments: Vec<OsString> = std::env::args_os().skip(2).collect();
    if let [action, dir] = &arguments[..]
        && action == PROCESSES
    {
        return Some(finish(list_processes(Path::new(dir))));
    }
    let [action, first, second, rest @ ..] = &arguments[..] else { return None };
    let done = match (action.to_str()?, rest) {
        (action @ (ENTER | DEBUG), [user, argv @ ..]) => {
            let role = if action == DEBUG { Role::Debugger } else { Role::Command };
            enter(Path::new(first), role, &second.to_string_lossy(), &user.to_string_lossy(), argv)
        }
        (CONNECT, []) => connect(Path::new(first), second.to_str()?.parse().ok()?),
        (PACK, [path]) => {
            let layout = Layout::new(first);
            let packed = layout.archive_root(second.as_ref()).and_then(|root| {
                enter_sandbox(&layout, second.as_ref())?;
                pack(&root.unprivileged(), &path.to_string_lossy())
            });
            packed.map_err(HelperError::Io)
        }
        (action @ (UNPACK | IS_FOLDER | DELETE), [path]) => {
            let entered = enter_sandbox(&Layout::new(first), Path::new(second));
            entered.and_then(|()| copy(action, Path::new(path))).map_err(HelperError::Io)
        }
        _ => return None,
    };
    Some(finish(done))
}

fn finish(done: Result<u8, HelperError>) -> ExitCode {
    let report = |reason: &HelperError| {
        _ = io::stderr().write_all(format!("headroom: {reason}\n").as_bytes())
    };
    done.inspect_err(report).unwrap_or(FAILED).into()
}

fn load(dir: &Path) -> Result<SupervisorSpec, HelperError> {
    checkpoint::load(&dir.join(SPEC_FILE))?.ok_or(HelperError::TaskEnded)
}

/// `None`: its node has no cgroups.
fn pids(container: &SupervisorSpec) -> Result<Option<BTreeSet<i32>>, HelperError> {
    let (groups, _) = open_groups(container, Hierarchy::detect()).map_err(HelperError::Setup)?;
    let pids = groups.iter().flat_map(|group| group.procs().unwrap_or_default());
    Ok((!groups.is_empty()).then(|| pids.collect()))
}

fn list_processes(dir: &Path) -> Result<u8, HelperError> {
    let pids = pids(&load(dir)?)?;
    let pids =
        pids.ok_or(HelperError::NoCgroups { next_step: "run `ps` there with `headroom exec`" })?;
    let list = super::process_list::list(pids);
    io::stdout().write_all(&list.encode_to_vec())?;
    Ok(0)
}

/// Connects as the task would, so that no other server that has taken the port meanwhile sees root.
fn connect(dir: &Path, port: u16) -> Result<u8, HelperError> {
    let container = load(dir)?;
    let found = pids(&container)?.map(|pids| forward::find_listener(&pids, port)).transpose()?;
    let address = found.map_or((Ipv4Addr::LOCALHOST, port).into(), |(address, _)| address);
    let relay = || {
        forward::relay(address).map(|()| 0).map_err(|source| HelperError::Relay { port, source })
    };
    if container.docker.is_none() {
        return join(dir, &current(dir)?, Role::Helper { cache: None }, |_| relay());
    }
    // Whoever may use Docker can be root anyway.
    let (_, pid) =
        found.ok_or(HelperError::NoCgroups { next_step: "publish the container's port" })?;
    let network = File::open(format!("/proc/{pid}/ns/net"));
    let entered = network.and_then(|it| Ok(setns(it, CloneFlags::CLONE_NEWNET)?));
    entered.map_err(HelperError::EnterNetwork)?;
    relay()
}

/// The task that runs now, with all its variables.
fn current(dir: &Path) -> Result<SupervisorSpec, HelperError> {
    let mut launch = load(dir)?.current(dir).ok_or(HelperError::TaskEnded)?;
    if let Some(config) = checkpoint::load(&dir.join(IMAGE_FILE))? {
        launch.spec.apply_image(&config);
    }
    if let Some(built) = checkpoint::load(&dir.join(ENVIRONMENT_FILE))? {
        launch.spec.activate(&built, DEFAULT_PATH);
    }
    launch.spec.one_output = false;
    Ok(launch)
}

/// Calls `then` in a process that has joined the task.
fn join(
    dir: &Path,
    launch: &SupervisorSpec,
    role: Role<'_>,
    then: impl FnOnce(&Plan<'_>) -> Result<u8, HelperError>,
) -> Result<u8, HelperError> {
    let (groups, outer) =
        open_groups(&load(dir)?, Hierarchy::detect()).map_err(HelperError::Setup)?;
    let stdout = io::stdout();
    let stderr = io::stderr();
    let failure = stderr.as_fd().try_clone_to_owned()?;
    let mut members = Members::new(groups, outer);
    members.namespaces = open_namespaces(dir, launch)?.map(Arc::new);
    let outputs = [stdout.as_fd(), stderr.as_fd()];
    let plan = Plan::new(launch, task_user(launch)?, &members, outputs, failure)
        .map_err(HelperError::Setup)?;
    if let Some(namespaces) = &plan.namespaces
        && let Some(code) = fork_into(namespaces).map_err(HelperError::EnterTask)?
    {
        return Ok(code);
    }
    prepare(&plan, role).map_err(|error| HelperError::Setup(error.to_string()))?;
    then(&plan)
}

/// Becomes the command. Returns only if that fails.
fn enter(
    dir: &Path,
    role: Role<'_>,
    term: &str,
    user: &str,
    argv: &[OsString],
) -> Result<u8, HelperError> {
    let mut launch = current(dir)?;
    let isolation = launch.spec.isolation.as_ref();
    let is_strict = isolation.is_some_and(|it| it.readable_paths.is_some() && !it.allows_debugger);
    if is_strict && matches!(role, Role::Debugger) {
        return Err(HelperError::DebuggerRefused);
    }
    if !user.is_empty() {
        change_user(&mut launch, user)?;
    }
    let mut words = Vec::from_iter(argv.iter().map(|word| word.to_string_lossy().into_owned()));
    if words.first() != launch.spec.exec_prefix.first() {
        words.splice(..0, launch.spec.exec_prefix.clone());
    }
    launch.spec.command = Command::Argv(words);
    if !term.is_empty() {
        launch.spec.env.insert("TERM".to_owned(), term.to_owned());
        // Programs such as screen open their terminal again.
        let _ = fchown(io::stdin(), task_user(&launch)?.map(|user| user.ids().0), None);
    }
    join(dir, &launch, role, |plan| {
        if !term.is_empty() {
            // SAFETY: takes numbers only. The process leads a new session, so the terminal becomes its own.
            unsafe { libc::ioctl(libc::STDIN_FILENO, libc::TIOCSCTTY, 0) };
        }
        let failed = exec(plan);
        log_line!("headroom: {failed}");
        Ok(failed.shell_code())
    })
}

/// `None`: the task is not isolated.
fn open_namespaces(dir: &Path, launch: &SupervisorSpec) -> Result<Option<Namespaces>, HelperError> {
    let Some(isolation) = &launch.spec.isolation else { return Ok(None) };
    let supervisor = SupervisorHandle::open(dir)?;
    let init = supervisor.init().ok_or(HelperError::TaskEnded)?;
    match Namespaces::open(init, launch, isolation) {
        // Otherwise the pid may have been another process's by then.
        Ok(namespaces) if supervisor.init() == Some(init) => Ok(Some(namespaces)),
        _ => Err(HelperError::TaskEnded),
    }
}

fn task_user(launch: &SupervisorSpec) -> Result<Option<TaskUser>, HelperError> {
    TaskUser::of(&launch.spec).map_err(HelperError::Setup)
}

/// Only a child can be in another PID namespace. It gets `None`, and this process its exit code.
fn fork_into(namespaces: &Namespaces) -> nix::Result<Option<u8>> {
    namespaces.enter_for_children()?;
    // SAFETY: this process has a single thread, so the child can run any code.
    let ForkResult::Parent { child } = unsafe { fork() }? else { return Ok(None) };
    Ok(Some(match waitpid(child, None)? {
        WaitStatus::Exited(_, code) => code as u8,
        WaitStatus::Signaled(_, signal, _) => SIGNALLED + signal as u8,
        _ => FAILED,
    }))
}

/// The task's owner chose its variables and owns its home. With LD_PRELOAD, PATH or a shell's startup file,
/// they could run code as the other user.
fn change_user(launch: &mut SupervisorSpec, user: &str) -> Result<(), HelperError> {
    if launch.spec.account_name.as_deref() == Some(user) {
        return Ok(());
    }
    let uid = |user: Option<TaskUser>| user.map(|user| user.ids().0);
    if uid(TaskUser::resolve(user).map_err(HelperError::Setup)?) != uid(task_user(launch)?) {
        if launch.spec.image.is_some() {
            return Err(HelperError::OtherUserInImage);
        }
        launch.spec.env.clear();
        launch.spec.exec_prefix.clear();
        (launch.spec.user, launch.home) = (Some(user.to_owned()), Some("/".into()));
    }
    Ok(())
}

fn enter_sandbox(layout: &Layout, sandbox: &Path) -> io::Result<()> {
    let dir = layout.open_sandbox(sandbox)?;
    fchdir(&dir)?;
    umask(Mode::from_bits_truncate(0o022));
    if geteuid().is_root() {
        let owner = fstat(&dir)?;
        let (uid, gid) = (Uid::from_raw(owner.st_uid), Gid::from_raw(owner.st_gid));
        chroot(".")?;
        setgroups(&[gid])?;
        setresgid(gid, gid, gid)?;
        setresuid(uid, uid, uid)?;
    }
    Ok(())
}

/// An agent without root has the whole node as its root directory.
fn is_in_sandbox(path: &Path) -> io::Result<bool> {
    let sandbox = std::env::current_dir()?;
    let whole = sandbox.join(path);
    let found = whole.ancestors().find_map(|part| part.canonicalize().ok());
    let climbs = path.components().any(|step| step == Component::ParentDir);
    Ok(!climbs && found.is_some_and(|found| found.starts_with(sandbox)))
}

fn report_removed_files(listing: &Listing) {
    if let Some(dir) = listing.source_directories().find(|dir| thinned::is_marked(dir)) {
        log_line!(
            "the node has removed unchanged input files or scratch files from {}; `headroom job fetch JOB --inputs` \
             copies the inputs",
            dir.display()
        );
    }
}

/// The archive's paths begin with the last component of `path`. After a success, standard error says what it lacks.
fn pack(root: &Root, path: &str) -> io::Result<u8> {
    let listing = if let Some(path) = path.strip_prefix(RESULT_PREFIX).map(Path::new) {
        let output: Selection = serde_json::from_reader(io::stdin().take(MAX_SELECTION_BYTES))?;
        let mut listing = Listing::of_result(root, &output)?;
        if let Some(warning) = listing.warning() {
            log_line!("{warning}");
        }
        // A glob is not meant to match inputs.
        if output.glob.is_empty() {
            report_removed_files(&listing);
        }
        listing.strip_prefix(path.parent().unwrap_or(path));
        listing
    } else {
        let path = Path::new(path);
        let listing =
            Listing::of_copy(root, path, path.file_name().unwrap_or(".".as_ref()).as_ref())?;
        // The whole sandbox is copied as it is.
        if path.file_name().is_some() {
            report_removed_files(&listing);
        }
        listing
    };
    if listing.is_empty() {
        return Ok(NOT_FOUND);
    }
    listing.pack(BufWriter::with_capacity(64 << 10, io::stdout().lock())).map(|()| 0)
}

fn copy(action: &str, path: &Path) -> io::Result<u8> {
    if !is_in_sandbox(path)? {
        return Err(io::Error::other(format!("{} leads out of the sandbox", path.display())));
    }
    match action {
        UNPACK => Unpacker::new(path).unpack(io::stdin().lock(), |_| Ok(true))?,
        DELETE => headroom_linux::removal::remove_tree(path)?,
        _ => return Ok(u8::from(!path.is_dir())),
    }
    Ok(0)
}
