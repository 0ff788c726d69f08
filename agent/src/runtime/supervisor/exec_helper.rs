//! The process of `headroom exec` and `headroom cp`. The agent executes it for each call.
//!
//! A command joins its task as a check does. Files are read and written as the sandbox's owner, with the sandbox as
//! root directory, so that no link leads out of it.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::{self, BufWriter, Read as _, Write as _};
use std::os::fd::AsFd as _;
use std::path::{Component, Path};
use std::process::{Command as Process, ExitCode};
use std::sync::Arc;

use nix::sys::stat::{Mode, fstat, umask};
use nix::sys::wait::{WaitStatus, waitpid};
use nix::unistd::{ForkResult, fork};
use nix::unistd::{Gid, Uid, chroot, fchdir, fchown, geteuid, setgroups, setresgid, setresuid};
use prost::Message as _;

use super::child::{Role, exec, prepare};
use super::isolation::Namespaces;
use super::plan::Plan;
use super::processes::{Members, open_groups};
use super::spawner::SUBCOMMAND;
use super::{IMAGE_FILE, SPEC_FILE, SupervisorHandle, TaskUser};
use crate::cgroup::Hierarchy;
use crate::runtime::containers::{Command, Layout, SupervisorSpec};
use crate::sandbox::archive::{Listing, RESULT_PREFIX, Root, Selection, Unpacker};
use crate::state::checkpoint;

/// Followed by the directory of the container's documents, TERM or nothing, a user or nothing, and the command.
pub(crate) const ENTER: &str = "--enter";
/// The same for a debugger.
pub(crate) const DEBUG: &str = "--debug";
/// Followed by the directory of the container's documents.
pub(crate) const PROCESSES: &str = "--processes";
/// Followed by the state directory, the sandbox, and a path there.
pub(crate) const PACK: &str = "--pack";
pub(crate) const UNPACK: &str = "--unpack";
pub(crate) const IS_FOLDER: &str = "--is-folder";
pub(crate) const DELETE: &str = "--delete";
/// The exit code of [`PACK`] if nothing is at its path.
pub(crate) const NOT_FOUND: u8 = 2;
const MAX_SELECTION_BYTES: u64 = 64 << 10;
/// As `headroom run` has it for its own failures.
const FAILED: u8 = 125;
/// What a shell adds to a signal's number.
const SIGNALLED: u8 = 128;

/// The visitor's process, without its further arguments.
pub(crate) fn command(action: &str) -> Process {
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
        (PACK, [path]) => {
            let layout = Layout::new(first);
            let packed = layout.archive_root(second.as_ref()).and_then(|root| {
                enter_sandbox(&layout, second.as_ref())?;
                pack(&root.unprivileged(), &path.to_string_lossy())
            });
            packed.map_err(|error| error.to_string())
        }
        (action @ (UNPACK | IS_FOLDER | DELETE), [path]) => {
            let entered = enter_sandbox(&Layout::new(first), Path::new(second));
            entered.and_then(|()| copy(action, Path::new(path))).map_err(|error| error.to_string())
        }
        _ => return None,
    };
    Some(finish(done))
}

fn finish(done: Result<u8, String>) -> ExitCode {
    done.inspect_err(|reason| eprintln!("headroom: {reason}")).unwrap_or(FAILED).into()
}

fn load(dir: &Path) -> Result<SupervisorSpec, String> {
    let launch = checkpoint::load(&dir.join(SPEC_FILE)).map_err(|e| e.to_string())?;
    Ok(launch.ok_or("the task has ended")?)
}

fn list_processes(dir: &Path) -> Result<u8, String> {
    let (groups, _) = open_groups(&load(dir)?, Hierarchy::detect())?;
    if groups.is_empty() {
        return Err("its node has no cgroups; run `ps` there with `headroom exec`".into());
    }
    let pids: BTreeSet<_> =
        groups.iter().flat_map(|group| group.procs().unwrap_or_default()).collect();
    let list = super::process_list::list(pids);
    io::stdout().write_all(&list.encode_to_vec()).map(|()| 0).map_err(|e| e.to_string())
}

/// Becomes the command. Returns only if that fails.
fn enter(
    dir: &Path,
    role: Role<'_>,
    term: &str,
    user: &str,
    argv: &[OsString],
) -> Result<u8, String> {
    let container = load(dir)?;
    let (groups, outer) = open_groups(&container, Hierarchy::detect())?;
    let mut launch = container.current(dir).ok_or("the task has ended")?;
    if let Some(config) = checkpoint::load(&dir.join(IMAGE_FILE)).map_err(|e| e.to_string())? {
        launch.spec.apply_image(&config);
    }
    let argv = argv.iter().map(|word| word.to_string_lossy().into_owned());
    (launch.spec.command, launch.spec.one_output) = (Command::Argv(argv.collect()), false);
    let is_strict = launch.spec.isolation.as_ref().is_some_and(|it| it.readable_dirs().is_some());
    if is_strict && matches!(role, Role::Debugger) {
        return Err(
            "a node with isolation = \"strict\" allows no debugger; start the program under it"
                .into(),
        );
    }
    if !user.is_empty() {
        change_user(&mut launch, user)?;
    }
    let (stdin, stdout, stderr) = (io::stdin(), io::stdout(), io::stderr());
    if !term.is_empty() {
        launch.spec.env.insert("TERM".to_owned(), term.to_owned());
        // Programs such as screen open their terminal again.
        let _ = fchown(&stdin, TaskUser::of(&launch.spec)?.map(|user| user.ids().0), None);
    }
    let failure = stderr.as_fd().try_clone_to_owned().map_err(|e| e.to_string())?;
    let mut members = Members::new(groups, outer);
    members.namespaces = open_namespaces(dir, &launch)?.map(Arc::new);
    let outputs = [stdout.as_fd(), stderr.as_fd()];
    let plan = Plan::new(&launch, TaskUser::of(&launch.spec)?, &members, outputs, failure)?;
    if let Some(namespaces) = &plan.namespaces
        && let Some(code) =
            fork_into(namespaces).map_err(|e| format!("cannot enter the task: {e}"))?
    {
        return Ok(code);
    }
    prepare(&plan, role)?;
    if !term.is_empty() {
        // SAFETY: takes numbers only. The process leads a new session, so the terminal becomes its own.
        unsafe { libc::ioctl(libc::STDIN_FILENO, libc::TIOCSCTTY, 0) };
    }
    let failed = exec(&plan);
    eprintln!("headroom: {failed}");
    Ok(failed.shell_code())
}

/// `None`: the task is not isolated.
fn open_namespaces(dir: &Path, launch: &SupervisorSpec) -> Result<Option<Namespaces>, String> {
    let Some(isolation) = &launch.spec.isolation else { return Ok(None) };
    let supervisor = SupervisorHandle::open(dir).map_err(|e| e.to_string())?;
    let init = supervisor.init().ok_or("the task has ended")?;
    let namespaces = Namespaces::open(init, launch, isolation).ok();
    // Otherwise the pid may have been another process's by then.
    let namespaces = namespaces.filter(|_| supervisor.init() == Some(init));
    Ok(Some(namespaces.ok_or("the task has ended")?))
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
fn change_user(launch: &mut SupervisorSpec, user: &str) -> Result<(), String> {
    let uid = |user: Option<TaskUser>| user.map(|user| user.ids().0);
    if uid(TaskUser::resolve(user)?) != uid(TaskUser::of(&launch.spec)?) {
        if launch.spec.image.is_some() {
            return Err("the task's owner has chosen all programs of its image, so they run as no other user".into());
        }
        launch.spec.env.clear();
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

/// The archive's paths begin with the last component of `path`.
fn pack(root: &Root, path: &str) -> io::Result<u8> {
    let listing = if let Some(path) = path.strip_prefix(RESULT_PREFIX).map(Path::new) {
        let output: Selection = serde_json::from_reader(io::stdin().take(MAX_SELECTION_BYTES))?;
        let mut listing = Listing::of_result(root, &output)?;
        if let Some(warning) = listing.warning() {
            eprintln!("headroom: {warning}");
        }
        listing.strip_prefix(path.parent().unwrap_or(path));
        listing
    } else {
        let path = Path::new(path);
        Listing::of_copy(root, path, path.file_name().unwrap_or(".".as_ref()).as_ref())?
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
        DELETE => crate::sandbox::removal::remove_tree(path)?,
        _ => return Ok(u8::from(!path.is_dir())),
    }
    Ok(0)
}
