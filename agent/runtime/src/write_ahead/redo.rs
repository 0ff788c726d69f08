//! Makes the documents in the logs durable by themselves, so that the logs can be emptied.

use crate::containers::{Layout, state_files::SPEC_FILE};
use headroom_agent_state::checkpoint::{CheckpointError, state_file};
use headroom_linux::boot::boot_id;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fs::{self, DirBuilder, File},
    io,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

/// One line of a log.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) boot_id: String,
    /// Of two entries for one document, the higher one counts.
    pub(super) number: u64,
    /// Below [`Layout::containers`].
    pub(super) path: PathBuf,
    /// `None`: the path is a container that was forgotten.
    pub(super) text: Option<String>,
}

/// How a document that was saved during this boot becomes durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    Sync,
    /// After an error the kernel may have dropped the pages, and a second sync would succeed without them (fsync(2)).
    Rewrite,
}

/// The logs were not emptied.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) error: CheckpointError,
    /// They may hold the only copy of a document.
    pub(super) has_earlier_boot: bool,
    pub(super) newest_number: u64,
}

/// Makes the documents in `logs` durable, and only then empties the logs.
pub(super) fn settle(layout: &Layout, logs: &[&str], method: Method) -> Result<(), Failure> {
    let unread = |error| Failure { error, has_earlier_boot: true, newest_number: 0 };
    let (mut entries, mut used) = (Vec::<Entry>::new(), Vec::new());
    for log in logs.iter().map(|name| layout.meta().join(name)) {
        let text = if_present(&log, "read", fs::read(&log)).map_err(unread)?;
        let lines = text.split(|byte| *byte == b'\n');
        let before = entries.len();
        entries.extend(lines.filter_map(|line| serde_json::from_slice(line).ok()));
        let oldest = entries.get(before).map(|entry| entry.number);
        used.extend((!text.is_empty()).then_some((oldest, log)));
    }
    entries.sort_by_key(|entry| entry.number);
    // The older log first, in case only one can be emptied.
    used.sort();
    let containers = layout.containers();
    let done = redo(&entries, &containers, method);
    done.and_then(|()| used.iter().try_for_each(|(_, log)| empty(log, &containers))).map_err(
        |error| {
            let has_earlier_boot = entries.iter().any(|entry| !entry.is_of_this_boot());
            let newest_number = entries.last().map_or(0, |entry| entry.number);
            Failure { error, has_earlier_boot, newest_number }
        },
    )
}

/// Carries out the newest entry for each document. Returns the first error after trying all.
fn redo(entries: &[Entry], containers: &Path, method: Method) -> Result<(), CheckpointError> {
    let mut newest = BTreeMap::<_, BTreeMap<_, _>>::new();
    for entry in entries {
        let of_container = newest.entry(entry.path.iter().next()).or_default();
        of_container.retain(|_, _| entry.text.is_some());
        of_container.insert(&entry.path, entry);
    }
    // In this order a container's specification, which makes its directory, precedes its updates.
    let entries = newest.values().flat_map(BTreeMap::values);
    entries.map(|entry| entry.redo(&containers.join(&entry.path), method)).fold(Ok(()), Result::and)
}

fn empty(log: &Path, containers: &Path) -> Result<(), CheckpointError> {
    if_present(containers, "sync", state_file::sync(containers))?;
    if_present(log, "empty", File::create(log).and_then(|file| file.sync_all()))
}

/// A missing file is no error: its container has been removed, or nothing was logged yet.
fn if_present<T: Default>(
    path: &Path,
    operation: &'static str,
    result: io::Result<T>,
) -> Result<T, CheckpointError> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
        result => result.map_err(|error| CheckpointError::io(path, operation, error)),
    }
}

impl Entry {
    fn is_of_this_boot(&self) -> bool {
        boot_id().is_ok_and(|now| now == self.boot_id)
    }

    fn redo(&self, path: &Path, method: Method) -> Result<(), CheckpointError> {
        let dir = path.parent().unwrap_or(path);
        let sync = || {
            if_present(path, "sync", state_file::sync(path).and_then(|()| state_file::sync(dir)))
        };
        match (&self.text, self.is_of_this_boot()) {
            (None, true) => Ok(()),
            (Some(_), true) if method == Method::Sync => sync(),
            (Some(text), true) if dir.exists() => state_file::save_bytes(path, text.as_bytes()),
            (None, false) => if_present(path, "remove", fs::remove_dir_all(path)),
            // That takes no space, which may be missing.
            (Some(text), false) if holds(path, text) => sync(),
            (Some(text), false) if path.ends_with(SPEC_FILE) || dir.exists() => {
                let made = DirBuilder::new().recursive(true).mode(0o700).create(dir);
                made.map_err(|error| CheckpointError::io(dir, "create", error))?;
                state_file::save_bytes(path, text.as_bytes())
            }
            // Its container is gone.
            (Some(_), _) => Ok(()),
        }
    }
}

/// A document that was written over a longer one ends with spaces.
fn holds(path: &Path, text: &str) -> bool {
    fs::read(path).is_ok_and(|bytes| bytes.trim_ascii_end() == text.as_bytes())
}
