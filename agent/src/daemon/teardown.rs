//! Removes what a stopped agent has left running: its tasks, their supervisors and its cgroups.

use super::{
    lending_switch::AgentLock,
    local_tasks::{self, LocalTask, LocalTaskError},
};
use crate::guard::ports::ephemeral;
use headroom_agent_cgroups::{CgroupError, Owner, OwnerError, Ownership, Tree};
use headroom_agent_core::{local_lending::Restriction, status_update::Kill};
use headroom_agent_runtime::{
    containers::{Layout, private_dir, state_files::SPEC_FILE, supervisor_error::SupervisorError},
    supervisor::SupervisorHandle,
};
use headroom_agent_state::{
    checkpoint::{self, CheckpointError},
    identity::IdentityFile,
};
use headroom_linux::removal::remove_tree;
use std::{
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    thread::sleep,
    time::{Duration, Instant},
};

/// Between SIGTERM and SIGKILL, as `docker stop` has it.
const GRACE_MS: u64 = 10_000;
/// For a supervisor to kill its task and to remove a Docker container.
const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, thiserror::Error)]
pub enum TeardownError {
    #[error("cannot read {}: {source}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot delete {}: {source}", path.display())]
    Remove { path: PathBuf, source: io::Error },
    #[error(
        "the supervisor with the pid {0} does not exit; if its task is a container, check that Docker answers"
    )]
    Survivor(i32),
    #[error(
        "this is a copy of a state directory whose task still runs in {0}; delete the copy with rm"
    )]
    Copy(PathBuf),
    #[error(transparent)]
    Supervisor(#[from] SupervisorError),
    #[error(transparent)]
    State(#[from] CheckpointError),
    #[error(transparent)]
    Cgroup(#[from] CgroupError),
    #[error(transparent)]
    Task(#[from] LocalTaskError),
}

/// One for each task that runs.
///
/// # Errors
/// The state directory cannot be read, or is a copy of one whose tasks run.
pub fn supervisors(state_dir: &Path) -> Result<Vec<SupervisorHandle>, TeardownError> {
    let path = Layout::new(state_dir).containers();
    let entries = match fs::read_dir(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(|source| TeardownError::Read { path, source })?,
    };
    let dirs = entries.flatten().map(|entry| entry.path()).filter(|path| path.is_dir());
    let mut running = Vec::new();
    for dir in dirs {
        match SupervisorHandle::open(&dir) {
            Err(error) if error.proves_absence() => continue,
            opened => running.push(opened?),
        }
        // If the directory was moved instead, the sandbox is no longer at its old path.
        if let Some(Spec { sandbox }) = checkpoint::load(&dir.join(SPEC_FILE))?
            && sandbox.exists()
            && !sandbox.ancestors().any(|above| inode(above) == inode(state_dir))
        {
            return Err(TeardownError::Copy(sandbox));
        }
    }
    Ok(running)
}

#[derive(serde::Deserialize)]
struct Spec {
    sandbox: PathBuf,
}

fn inode(path: &Path) -> Option<(u64, u64)> {
    path.metadata().ok().map(|found| (found.dev(), found.ino()))
}

/// Returns the number of killed tasks. The caller holds the agent's lock. After a crash it can be called again.
///
/// # Errors
/// Something is left.
pub fn remove_tasks_and_cgroups(state_dir: &Path) -> Result<usize, TeardownError> {
    let supervisors = supervisors(state_dir)?;
    let owned = take_cgroups(state_dir)?;
    let trees = || owned.iter().flat_map(|(tree, _)| tree.with_predecessors());
    trees().for_each(Tree::thaw_tasks);
    for supervisor in &supervisors {
        // On a full disk the task has its own grace period. The wait below notices any other failure.
        let _ = supervisor.kill(Some(GRACE_MS));
    }
    wait_for(&supervisors)?;
    trees().try_for_each(remove_cgroups)?;
    release_ports(state_dir);
    Ok(supervisors.len())
}

/// Switches lending off where no agent runs. Removes the cgroups too, unless guaranteed tasks remain. Returns
/// the bytes that lent tasks have left on a tmpfs or in shared memory.
///
/// # Errors
/// A lent task is left.
pub fn kill_lent_tasks(state_dir: &Path, _lock: &AgentLock) -> Result<Option<u64>, TeardownError> {
    let mut supervisors = supervisors(state_dir)?;
    let owned = take_cgroups(state_dir)?;
    let trees = || owned.iter().flat_map(|(tree, _)| tree.with_predecessors());
    let (lent, others): (Vec<_>, Vec<_>) =
        local_tasks::list(state_dir)?.into_iter().partition(|task| task.is_lent);
    let kill = Kill::immediate_preemption(Restriction::Off.kill_reason().unwrap_or_default());
    for task in &lent {
        // On a full disk its supervisor waits for the grace period, but the cgroup is killed below.
        let _ = task.kill_without_agent(&kill);
    }
    for tree in trees() {
        let _ = tree.revocable().thaw();
        tree.thaw_tasks();
        tree.revocable().kill_all(TIMEOUT)?;
    }
    supervisors
        .retain(|supervisor| others.iter().all(|task| task.supervisor_pid != supervisor.pid()));
    wait_for(&supervisors)?;
    remove_private_dirs(&Layout::new(state_dir), &others)?;
    release_ports(state_dir);
    let shared_memory_bytes =
        trees().next().and_then(|tree| tree.revocable().total_shared_memory_bytes().ok());
    if others.is_empty() {
        trees().try_for_each(remove_cgroups)?;
    }
    Ok(shared_memory_bytes)
}

/// Ends a pause where no agent runs.
///
/// # Errors
/// The cgroups cannot be found or written.
pub fn thaw_lent_tasks(state_dir: &Path, _lock: &AgentLock) -> Result<(), TeardownError> {
    // Looking for cgroups would create them.
    if supervisors(state_dir)?.is_empty() {
        return Ok(());
    }
    let owned = take_cgroups(state_dir)?;
    for tree in owned.iter().flat_map(|(tree, _)| tree.with_predecessors()) {
        tree.revocable().thaw()?;
        tree.thaw_tasks();
    }
    Ok(())
}

/// Deletes the private `/tmp` of all tasks that have exited.
fn remove_private_dirs(layout: &Layout, running: &[LocalTask]) -> Result<(), TeardownError> {
    let containers = fs::read_dir(layout.containers()).into_iter().flatten().flatten();
    let exited = containers.filter(|dir| running.iter().all(|it| dir.file_name() != *it.container));
    for path in exited.map(|dir| private_dir(&dir.path())).filter(|path| path.exists()) {
        remove_tree(&path).map_err(|source| TeardownError::Remove { path, source })?;
    }
    Ok(())
}

fn release_ports(state_dir: &Path) {
    // They harm nobody until the next reboot.
    let _ = ephemeral::reserve(&Layout::new(state_dir).meta(), &[]);
}

fn take_cgroups(state_dir: &Path) -> Result<Option<(Tree, Ownership)>, TeardownError> {
    let meta = Layout::new(state_dir).meta();
    let Some(parent) = headroom_agent_cgroups::last_parent(&meta)? else { return Ok(None) };
    let owner = Owner::new(&IdentityFile::load(&meta)?.1.instance, state_dir);
    match headroom_agent_cgroups::set_up(&parent, &owner, &meta) {
        // Another agent has taken the name, which it can only if no task of this one is there.
        Err(OwnerError::Owned { .. }) => Ok(None),
        Err(OwnerError::Cgroup(error)) => Err(error.into()),
        Ok(owned) => Ok(owned),
    }
}

fn wait_for(supervisors: &[SupervisorHandle]) -> Result<(), TeardownError> {
    let start = Instant::now();
    while let Some(running) = supervisors.iter().find(|it| it.is_running()) {
        if start.elapsed() > TIMEOUT {
            return Err(TeardownError::Survivor(running.pid()));
        }
        sleep(Duration::from_millis(20));
    }
    Ok(())
}

fn remove_cgroups(tree: &Tree) -> Result<(), CgroupError> {
    tree.revocable().kill_all(TIMEOUT)?;
    tree.root().kill_all(TIMEOUT)?;
    tree.remove()?;
    tree.remove_created_ancestors();
    Ok(())
}
