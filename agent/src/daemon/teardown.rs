//! Removes what a stopped agent has left running: its tasks, their supervisors and its cgroups.

use crate::{
    cgroup::{self, CgroupError, Owner, OwnerError, Tree},
    runtime::{
        containers::Layout,
        supervisor::{SPEC_FILE, SupervisorError, SupervisorHandle},
    },
    state::{
        checkpoint::{self, CheckpointError},
        identity::IdentityFile,
    },
};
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
    let meta = Layout::new(state_dir).meta();
    let owned = match cgroup::last_parent(&meta)? {
        None => None,
        Some(parent) => {
            let owner = Owner::new(&IdentityFile::load(&meta)?.1.instance, state_dir);
            match cgroup::set_up(&parent, &owner, &meta) {
                // Another agent has taken the name, which it can only if no task of this one is there.
                Err(OwnerError::Owned { .. }) => None,
                Err(OwnerError::Cgroup(error)) => return Err(error.into()),
                Ok(owned) => owned,
            }
        }
    };
    let trees = || owned.iter().flat_map(|(tree, _)| tree.with_predecessors());
    trees().for_each(Tree::thaw_tasks);
    for supervisor in &supervisors {
        // On a full disk the task has its own grace period. The wait below notices any other failure.
        let _ = supervisor.kill(Some(GRACE_MS));
    }
    let start = Instant::now();
    while let Some(running) = supervisors.iter().find(|it| it.is_running()) {
        if start.elapsed() > TIMEOUT {
            return Err(TeardownError::Survivor(running.pid()));
        }
        sleep(Duration::from_millis(20));
    }
    for tree in trees() {
        tree.revocable().kill_all(TIMEOUT)?;
        tree.root().kill_all(TIMEOUT)?;
        tree.remove()?;
        tree.remove_created_ancestors();
    }
    Ok(supervisors.len())
}
