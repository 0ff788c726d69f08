//! `headroom down`: removes what `headroom up` has made.
//!
//! Each step can be repeated, and the files that name tasks and cgroups go last. So after an interruption, the same
//! command finishes the work.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::Args;
use headroom_agent::daemon::{
    status,
    teardown::{self, TeardownError},
};
use headroom_linux::removal::remove_tree;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, geteuid};
use serde_json::json;

use crate::confirm::confirm;
use crate::failure::Failure;
use crate::foreign_files;
use crate::render::output::Output;
use crate::state_dirs::{ROOT_STATE_DIR, default_state_dir};

/// Their directories, each of which has a file `lock`. The allocator's shows that `up` has run here, so it goes last.
const DAEMONS: [&str; 2] = ["agent", "allocator"];
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// Stop the cluster of `headroom up`, kill its tasks, and remove its cgroups and data
///
/// It asks before it deletes anything. Tasks get SIGTERM, and SIGKILL 10 seconds later. Docker's volumes and images, a
/// store outside of the state directory, and the tasks on other nodes stay.
#[derive(Debug, Args)]
pub(crate) struct DownArgs {
    /// The directory that `headroom up` had [default: /var/lib/headroom as root, else ~/.local/state/headroom]
    #[arg(long, env = "HEADROOM_STATE_DIR", value_name = "DIR")]
    state_dir: Option<PathBuf>,
    /// Keep jobs, results and keys for the next `headroom up`
    #[arg(long)]
    keep_data: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

#[derive(Debug, thiserror::Error)]
enum DownError {
    #[error(
        "{0} has no cluster of `headroom up`; name its directory with --state-dir. A node that has joined is removed with `headroom drain NODE --mark-gone`"
    )]
    NoCluster(PathBuf),
    #[error(
        "{0} belongs to another user; run this as whoever ran `headroom up`, such as with sudo"
    )]
    OtherUser(PathBuf),
    #[error(
        "{0} is in use, but not by a `headroom up` that is ready; for the packaged services, use systemctl"
    )]
    InUse(PathBuf),
    #[error("a file system is mounted at {0}; unmount it, or use --keep-data")]
    Mounted(PathBuf),
    #[error("`headroom up` (pid {0}) does not exit; kill it, and run this again")]
    StillRunning(Pid),
    #[error(
        "`headroom up` is this container's command, so this one would die with it; stop the container, and remove its volume"
    )]
    IsInit,
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Teardown(#[from] TeardownError),
}

impl From<DownError> for Failure {
    fn from(error: DownError) -> Self {
        Failure::Call { action: "cannot take the cluster down", message: error.to_string() }
    }
}

fn at(path: &Path) -> impl FnOnce(io::Error) -> DownError {
    |source| DownError::Io { path: path.to_owned(), source }
}

pub(crate) fn down(args: &DownArgs, output: Output) -> Result<(), Failure> {
    let named = args.state_dir.clone().unwrap_or_else(default_state_dir);
    let report = |killed: usize, is_deleted: bool, text: String| {
        output.either(&json!({ "state_dir": named.to_string_lossy(), "killed_tasks": killed, "deleted": is_deleted }), || text)
    };
    let Some(state) = find(&named)? else {
        if args.state_dir.is_none() && Path::new(ROOT_STATE_DIR).join("allocator").exists() {
            return Err(DownError::OtherUser(ROOT_STATE_DIR.into()).into());
        }
        return report(
            0,
            false,
            format!(
                "there is no cluster in {}; --state-dir names another directory",
                named.display()
            ),
        );
    };
    // It holds a descriptor for each task.
    let _ = headroom_server::descriptors::raise();
    let agent = state.join("agent");
    let command_line = |pid: i32| fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    if let Some(up) = running_up(&state)?
        && command_line(1)
            .split(|it| *it == 0)
            .skip(1)
            .eq(command_line(up.as_raw()).split(|it| *it == 0).skip(1))
    {
        return Err(DownError::IsInit.into());
    }
    if !args.keep_data {
        check_mounts(&state)?;
    }
    if !args.keep_data && !args.yes {
        let running = teardown::supervisors(&agent).map_err(DownError::from)?.len();
        let text = format!(
            "This kills {} on this machine, and deletes all jobs, results, volumes and keys in {}. --keep-data deletes \
             nothing. Tasks on other nodes would keep running, so run `headroom drain NODE` for those first.",
            tasks(running),
            state.display()
        );
        confirm(&text, "Delete them?")?;
    }
    let _locks = stop(&state)?;
    let killed = teardown::remove_tasks_and_cgroups(&agent).map_err(DownError::from)?;
    if !args.keep_data {
        delete(&state).map_err(at(&state))?;
    }
    let verb = if args.keep_data { "kept" } else { "deleted" };
    let text = format!(
        "stopped the cluster, killed {}, and {verb} its data in {}",
        tasks(killed),
        state.display()
    );
    report(killed, !args.keep_data, text)
}

fn tasks(count: usize) -> String {
    format!("{count} task{}", if count == 1 { "" } else { "s" })
}

/// The real path of a state directory of this user's. `None`: nothing of Headroom's is there.
fn find(named: &Path) -> Result<Option<PathBuf>, DownError> {
    let own = geteuid().as_raw();
    let owner = |name: &str| fs::symlink_metadata(named.join(name)).ok().map(|found| found.uid());
    // Root has run `up` in a user's directory. The packaged daemons have two different users instead.
    let has_taken_over =
        |user| owner("agent/lock") == Some(user) && owner("agent/status.sock") == Some(own);
    match fs::symlink_metadata(named.join("allocator/lock")) {
        Ok(found) if found.uid() == own || has_taken_over(found.uid()) => {
            return named.canonicalize().map(Some).map_err(at(named));
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) if error.kind() != io::ErrorKind::PermissionDenied => {
            return Err(at(named)(error));
        }
        _ => return Err(DownError::OtherUser(named.to_owned())),
    }
    // A node that has joined another cluster, or the directory of one daemon.
    if ["agent/lock", "lock"].iter().any(|name| named.join(name).exists()) {
        return Err(DownError::NoCluster(named.to_owned()));
    }
    Ok(None)
}

fn daemon_dirs(state: &Path) -> impl Iterator<Item = PathBuf> {
    DAEMONS.iter().map(|name| state.join(name)).filter(|dir| dir.join("lock").is_file())
}

/// `None`: a daemon holds one of the locks.
fn lock(state: &Path) -> Result<Option<Vec<File>>, DownError> {
    let files = daemon_dirs(state).map(|dir| File::open(dir.join("lock")).map_err(at(&dir)));
    let files = files.collect::<Result<Vec<_>, _>>()?;
    Ok(files.iter().all(|file| file.try_lock().is_ok()).then_some(files))
}

/// The process that is both agent and allocator. `None`: neither runs.
fn running_up(state: &Path) -> Result<Option<Pid>, DownError> {
    if lock(state)?.is_some() {
        return Ok(None);
    }
    let note = fs::read_to_string(state.join("allocator/lock")).map_err(at(state))?;
    let allocator = note.split_whitespace().next().and_then(|pid| pid.parse().ok());
    match status::pid(&state.join("agent")) {
        Some(agent) if allocator == Some(agent) => Ok(Some(Pid::from_raw(agent))),
        _ => Err(DownError::InUse(state.to_owned())),
    }
}

/// No daemon can start while the returned locks are held.
fn stop(state: &Path) -> Result<Vec<File>, DownError> {
    let Some(up) = running_up(state)? else {
        return lock(state)?.ok_or_else(|| DownError::InUse(state.to_owned()));
    };
    // Its user may have suspended it with Ctrl-Z. It may also have exited by now.
    let _ = kill(up, Signal::SIGTERM).and(kill(up, Signal::SIGCONT));
    let start = Instant::now();
    while start.elapsed() < STOP_TIMEOUT {
        // It gives up its locks before its port, which the next `up` needs.
        if has_exited(up)
            && let Some(locks) = lock(state)?
        {
            return Ok(locks);
        }
        sleep(Duration::from_millis(20));
    }
    Err(DownError::StillRunning(up))
}

/// Also if its parent has not reaped it yet.
fn has_exited(process: Pid) -> bool {
    let status = fs::read_to_string(format!("/proc/{process}/status"));
    !status.is_ok_and(|it| !it.contains("State:\tZ") || !it.contains("Threads:\t1\n"))
}

/// What is mounted there is not Headroom's to delete.
fn check_mounts(state: &Path) -> Result<(), DownError> {
    let mounts = headroom_agent_cgroups::all_mount_points().map_err(at(Path::new("/proc")))?;
    let dirs = Vec::from_iter(daemon_dirs(state).flat_map(|dir| dir.canonicalize()));
    let is_inside = |mount: &PathBuf| dirs.iter().any(|dir| mount.starts_with(dir) && mount != dir);
    mounts.into_iter().find(is_inside).map_or(Ok(()), |mount| Err(DownError::Mounted(mount)))
}

fn delete(state: &Path) -> io::Result<()> {
    for dir in daemon_dirs(state) {
        let mut kept = foreign_files::read(&dir)?;
        kept.extend(["lock", foreign_files::LIST].map(Into::into));
        for entry in fs::read_dir(&dir)? {
            let entry = entry?;
            if !kept.contains(&entry.file_name()) {
                remove_tree(&entry.path())?;
            }
        }
        fs::remove_file(dir.join("lock"))?;
        let _ = fs::remove_file(dir.join(foreign_files::LIST));
        let _ = fs::remove_dir(dir);
    }
    // A directory stays if it has other files, or is a mount point.
    let _ = fs::remove_dir(state);
    Ok(())
}
