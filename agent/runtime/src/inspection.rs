//! Examines the state directory before the agent changes anything there.
//!
//! The agent refuses to start if a task still needs a document that it can't read: a later release wrote it, or
//! it is cut. Without the document the task would end, or its result would be lost. The person who starts the agent can
//! bring the document back.

use crate::{
    containers::{
        Layout,
        state_files::{SPEC_FILE, UPDATES_FILE},
    },
    supervisor::SupervisorHandle,
};
use headroom_agent_state::{
    checkpoint::{CheckpointError, load, state_file::examine},
    identity,
};
use headroom_linux::boot::boot_id;
use serde::Deserialize;
use std::{
    fs,
    path::{Path, PathBuf},
};

/// Holds a directory for each task in an executor.
const TASKS: &str = "tasks";
/// These are synced before anything relies on them, so a power cut does not explain their damage.
const SYNCED: [&str; 2] = [SPEC_FILE, "task.json"];

/// The part of a container's specification that names its boot.
#[derive(Deserialize)]
struct Boot {
    #[serde(default)]
    boot_id: String,
}

/// Examines the agent's identity and the documents of all containers.
///
/// # Errors
/// A later release wrote one of them, or a task needs one that is damaged.
pub fn inspect(layout: &Layout) -> Result<(), CheckpointError> {
    let containers: Vec<_> = entries(&layout.containers()).filter(|path| path.is_dir()).collect();
    // With another identity the node could not keep its tasks.
    let path = layout.meta().join(identity::FILE);
    examine(&path).or_else(|error| refuse(error, || !containers.is_empty(), &path))?;
    containers.iter().try_for_each(|dir| inspect_container(dir))
}

fn inspect_container(dir: &Path) -> Result<(), CheckpointError> {
    let inner: Vec<_> = entries(&dir.join(TASKS)).collect();
    let is_needed = || {
        let has_updates = |dir: &PathBuf| dir.join(UPDATES_FILE).exists();
        SupervisorHandle::open(dir).is_ok()
            || has_updates(&dir.to_owned())
            || inner.iter().any(has_updates)
    };
    let documents = inner.iter().flat_map(|task| entries(task)).chain(entries(dir));
    let is_document = |path: &PathBuf| path.extension().is_some_and(|name| name == "json");
    for path in documents.filter(is_document) {
        let is_synced = SYNCED.iter().any(|name| path.ends_with(name));
        let is_needed = || is_needed() && (is_synced || !is_of_earlier_boot(dir));
        examine(&path).or_else(|error| refuse(error, is_needed, dir))?;
    }
    Ok(())
}

/// Then its task runs no more, and a power cut may have left anything in a file that was not synced. An end that was
/// reported has come back from the write-ahead log.
fn is_of_earlier_boot(dir: &Path) -> bool {
    let Ok(Some(Boot { boot_id: then })) = load(&dir.join(SPEC_FILE)) else { return false };
    !then.is_empty() && boot_id().is_ok_and(|now| now != then)
}

/// The agent can go on without a damaged document if no task needs it, or if a power cut has emptied it.
fn refuse(
    fault: CheckpointError,
    is_needed: impl Fn() -> bool,
    given_up: &Path,
) -> Result<(), CheckpointError> {
    match &fault {
        CheckpointError::Damaged { path, .. } if is_needed() && !is_empty(path) => {
            Err(CheckpointError::Needed { fault: Box::new(fault), given_up: given_up.to_owned() })
        }
        CheckpointError::Newer { .. } => Err(fault),
        // Whoever loads it says so, and sets it aside.
        _ => Ok(()),
    }
}

/// Not all documents are synced: after a power cut, such a file has no bytes, or only zeros. Its task has ended.
fn is_empty(path: &Path) -> bool {
    fs::read(path).is_ok_and(|bytes| bytes.iter().all(|byte| *byte == 0))
}

fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exit_that_a_power_cut_left_blank_does_not_stop_the_agent() {
        let state = tempfile::tempdir().expect("a directory");
        let (layout, now) = (Layout::new(state.path()), boot_id().expect("a boot"));
        let dir = layout.container("c1");
        fs::create_dir_all(&dir).expect("directories");
        let write = |name: &str, text: &str| fs::write(dir.join(name), text).expect("a file");
        write("status_updates.json", r#"{"waiting":[]}"#);
        for exit in [&" ".repeat(8 << 10), r#"{"outcome":   "#] {
            write("exit.json", exit);
            write(SPEC_FILE, &format!(r#"{{"boot_id":"{now}"}}"#));
            assert!(inspect(&layout).is_err(), "no power cut explains it");
            write(SPEC_FILE, r#"{"boot_id":"an earlier one"}"#);
            inspect(&layout).expect("the agent starts");
        }
    }

    #[test]
    fn what_a_task_needs_is_refused_by_name_and_stays() {
        let state = tempfile::tempdir().expect("a directory");
        let layout = Layout::new(state.path());
        let task = layout.container("c1").join("tasks/7");
        fs::create_dir_all(&task).expect("directories");
        let spec = layout.container("c1").join("spec.json");
        let identity = layout.meta().join("agent.json");
        let refused = || inspect(&layout).map_err(|error| error.to_string());
        for path in [&identity, &spec, &task.join("task.json")] {
            fs::write(path, r#"{"a":[1,2]}"#).expect("a document");
        }
        assert_eq!(refused(), Ok(()));
        // Nothing has to be reported of its task.
        fs::write(&spec, r#"{"a":[1"#).expect("cut");
        assert_eq!(refused(), Ok(()));
        fs::write(task.join("status_updates.json"), r#"{"waiting":[]}"#).expect("a document");
        let cut = refused().expect_err("cut");
        assert!(cut.contains("c1/spec.json is damaged") && cut.contains("restore a copy"), "{cut}");
        fs::write(&spec, "").expect("as after a power cut");
        assert_eq!(refused(), Ok(()));
        fs::write(&identity, r#"{"agent_id":"A1"#).expect("cut");
        assert!(refused().expect_err("cut").contains("agent.json is damaged"));
        fs::write(&identity, r#"{"format":99}"#).expect("a later one");
        assert!(refused().expect_err("later").contains("agent.json has format 99"));
        assert!(identity.exists() && spec.exists(), "nothing is set aside");
    }
}
