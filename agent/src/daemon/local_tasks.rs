//! The tasks that run on this node, by their state files. That needs neither an agent nor an allocator.

use crate::tasks::order;
use headroom_agent_cgroups::Class;
use headroom_agent_core::{order::StoredOrder, status_update::Kill};
use headroom_agent_runtime::{
    containerizer::age_of,
    containers::{
        Layout, SupervisorSpec, state_files::SPEC_FILE, supervisor_error::SupervisorError,
    },
    supervisor::SupervisorHandle,
};
use headroom_agent_state::checkpoint::{self, CheckpointError};
use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

#[derive(Debug, thiserror::Error)]
pub enum LocalTaskError {
    #[error("cannot read {}: {source}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error(transparent)]
    State(#[from] CheckpointError),
    #[error(transparent)]
    Supervisor(#[from] SupervisorError),
}

/// A task whose supervisor runs.
#[derive(Clone, Debug)]
pub struct LocalTask {
    pub id: String,
    pub framework: String,
    pub container: String,
    pub job: Option<u64>,
    pub is_lent: bool,
    /// The person or token that has launched it. Empty: a user of the allocator's machine.
    pub person: String,
    pub account: String,
    pub command: String,
    pub image: Option<String>,
    pub age: Option<Duration>,
    pub order: StoredOrder,
    pub grace_ms: u64,
    pub(super) supervisor_pid: i32,
    dir: PathBuf,
}

/// The oldest comes first.
///
/// # Errors
/// The state directory cannot be read.
pub fn list(state_dir: &Path) -> Result<Vec<LocalTask>, LocalTaskError> {
    let path = Layout::new(state_dir).containers();
    let entries = fs::read_dir(&path).map_err(|source| LocalTaskError::Read { path, source })?;
    let mut tasks = Vec::new();
    for dir in entries.flatten().map(|entry| entry.path()).filter(|path| path.is_dir()) {
        let supervisor = match SupervisorHandle::open(&dir) {
            Err(error) if error.proves_absence() => continue,
            opened => opened?,
        };
        if let Some(launch) = checkpoint::load(&dir.join(SPEC_FILE))? {
            tasks.push(LocalTask::of(launch, dir, supervisor.pid()));
        }
    }
    tasks.sort_by_key(|task| std::cmp::Reverse(task.age));
    Ok(tasks)
}

impl LocalTask {
    fn of(launch: SupervisorSpec, dir: PathBuf, supervisor_pid: i32) -> Self {
        let container = launch.spec.id.clone();
        let spec = launch.clone().current(&dir).unwrap_or(launch).spec;
        Self {
            job: spec.job.as_ref().map(|job| job.number),
            is_lent: spec.class == Class::Revocable,
            account: spec.account(),
            command: spec.command.line(),
            image: spec.image_name().map(str::to_owned),
            age: age_of(&dir),
            order: order::of(&spec).unwrap_or_default(),
            grace_ms: spec.grace_ms,
            id: spec.task,
            framework: spec.framework,
            person: spec.principal,
            container,
            supervisor_pid,
            dir,
        }
    }

    /// While no agent runs. The next one reports the exit with this reason.
    ///
    /// # Errors
    /// Its supervisor cannot be reached.
    pub fn kill_without_agent(&self, kill: &Kill) -> Result<(), LocalTaskError> {
        match SupervisorHandle::open(&self.dir) {
            Err(error) if error.proves_absence() => Ok(()),
            supervisor => Ok(supervisor?.kill_for(kill)?),
        }
    }
}
