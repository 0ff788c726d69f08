//! Brings a state directory to the present format, once, when the agent starts. All other code knows only that format.
//!
//! Each step can be repeated, and the directory's format is written last. So after a crash the next start finishes the
//! migration.
//!
//! | format of the directory | what it changed |
//! |---|---|
//! | 1 | it has no file `meta/format.json`, and can have any earlier layout and documents |
//! | 2 | all documents have their present names and fields |
//!
//! The format of single documents is another number, because the supervisors of running tasks read those too.

mod documents;
mod layout;

use headroom_agent_runtime::{
    containers::{ContainerError, Layout, state_files::SPEC_FILE},
    sandboxes::gc::{all_sandboxes, dirs},
    supervisor::SupervisorHandle,
};
use headroom_agent_state::checkpoint::{self, CheckpointError};
use serde_json::Value;
use std::{
    fs,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};
use thiserror::Error;
use tracing::warn;

const FORMAT: u32 = 2;
const FORMAT_FILE: &str = "format.json";

#[derive(Debug, Error)]
pub enum MigrationError {
    #[error(
        "a task of release 0.1.0 still runs in {}, and this agent cannot control it; nothing was changed: start the \
         earlier agent, drain this node with `headroom drain`, and then upgrade it",
        .0.display()
    )]
    OldTask(PathBuf),
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
    #[error(transparent)]
    Containers(#[from] ContainerError),
}

/// The rest of a migration, for which the agent need not wait.
#[derive(Debug)]
#[must_use]
pub struct Migration(Layout);

/// Creates the folder `meta` if it is missing, and converts all that the agent reads. Returns nothing if the directory
/// has the present format.
///
/// # Errors
/// The directory has a later format, a task is too old, or a file cannot be converted.
pub fn begin(layout: &Layout) -> Result<Option<Migration>, MigrationError> {
    let path = layout.meta().join(FORMAT_FILE);
    match checkpoint::load::<u32>(&path) {
        Ok(Some(FORMAT)) => return Ok(None),
        Ok(Some(found)) if found > FORMAT => {
            return Err(CheckpointError::Newer { path, found, known: FORMAT }.into());
        }
        // Repeating the steps does no harm.
        Ok(_) | Err(CheckpointError::Damaged { .. }) => {}
        Err(error) => return Err(error.into()),
    }
    let containers = [layout.containers(), layout::old_containers(layout)];
    if let Some(dir) = containers.iter().flat_map(|dir| dirs(dir)).find(|dir| runs_old_task(dir)) {
        return Err(MigrationError::OldTask(dir));
    }
    layout.make_meta()?;
    layout::convert(layout)?;
    documents::convert(layout)?;
    Ok(Some(Migration(layout.clone())))
}

impl Migration {
    /// Closes the sandboxes that their users' groups can read, which takes long if there are millions.
    pub fn finish(self) {
        let Self(layout) = self;
        for sandbox in all_sandboxes(&layout) {
            if fs::metadata(&sandbox)
                .is_ok_and(|found| found.uid() != 0 && found.mode() & 0o777 == 0o750)
            {
                // It may just have been removed.
                let _ = fs::set_permissions(sandbox, fs::Permissions::from_mode(0o700));
            }
        }
        if let Err(error) = checkpoint::save(&layout.meta().join(FORMAT_FILE), &FORMAT) {
            warn!("the next start will migrate the state directory again: {error}");
        }
    }
}

/// Release 0.1.0 wrote no format into documents. Its tasks have other cgroups, and nobody rotates their output.
fn runs_old_task(container: &Path) -> bool {
    let spec = checkpoint::load::<Value>(&container.join(SPEC_FILE));
    spec.is_ok_and(|spec| spec.is_some_and(|spec| spec.get("format").is_none()))
        && SupervisorHandle::open(container).is_ok()
}

/// Changes a JSON document. One that is missing or damaged is left to its reader.
fn edit(path: &Path, change: impl FnOnce(&mut Value)) -> Result<(), CheckpointError> {
    let Ok(Some(before)) = checkpoint::load::<Value>(path) else { return Ok(()) };
    let mut document = before.clone();
    change(&mut document);
    if document == before {
        return Ok(());
    }
    checkpoint::save_bytes(path, document.to_string().as_bytes())
}

#[cfg(test)]
mod tests;
