//! The documents of tasks: their updates, why the agent ends them, and those of tasks in executors.

use headroom_agent_core::{
    order::StoredOrder,
    status_update::Kill,
    task::{Place, Task},
    update_queue::UpdateQueue,
};
use headroom_agent_runtime::{
    containers::state_files::{KILL_REASON_FILE, UPDATES_FILE},
    write_ahead::WriteAhead,
};
use headroom_agent_state::checkpoint::{self, CheckpointError};
use serde::{Deserialize, Serialize};
use std::{
    fs, io,
    path::{Path, PathBuf},
};
use tracing::warn;

/// Holds a directory for each task in an executor, in the directory of the executor's container.
const TASKS: &str = "tasks";
const TASK_FILE: &str = "task.json";
const INFO_FILE: &str = "task_info";
/// A disk writes this much whole or not at all.
const SECTOR_BYTES: usize = 512;

/// Stores the updates of tasks, each in its directory. Returns the results in any order.
pub(super) fn store_updates(
    durable: &WriteAhead,
    tasks: Vec<(u64, PathBuf, &UpdateQueue)>,
) -> Vec<(u64, Result<(), CheckpointError>)> {
    let (mut results, mut ended, mut ends) = (Vec::new(), Vec::new(), Vec::new());
    for (handle, dir, updates) in tasks {
        let save = |(uuid, payload)| checkpoint::save_bytes(&payload_file(&dir, uuid), payload);
        let saved = updates.long_payloads().try_for_each(save);
        let (file, document) = (dir.join(UPDATES_FILE), updates.without_long_payloads());
        if saved.is_ok() && updates.has_end() {
            ended.push(handle);
            ends.push((file, document));
        } else if saved.is_err() || checkpoint::overwrite(&file, &document, SECTOR_BYTES) {
            results.push((handle, saved));
        } else {
            // After a power cut the task no longer runs, so LOST follows in any case.
            results.push((handle, checkpoint::save_volatile(&file, &document)));
        }
    }
    results.extend(ended.into_iter().zip(durable.save_all(&ends)));
    results
}

/// Adds what an earlier agent stored of a task. Damaged documents are set aside.
pub(super) fn recovered(dir: &Path, container: &str, task: Task) -> Task {
    let aside = |reason: &String| warn!(task = task.name, "a state file was quarantined: {reason}");
    let updates = checkpoint::load_or_set_aside::<UpdateQueue>(&dir.join(UPDATES_FILE));
    let updates = updates.inspect_err(aside).ok().map(Option::unwrap_or_default);
    let kill = checkpoint::load_or_set_aside::<Kill>(&dir.join(KILL_REASON_FILE));
    let kill = kill.inspect_err(aside).ok().flatten();
    task.recovered(container.to_owned(), updates, kill)
}

pub(super) fn read_payload(dir: &Path, uuid: &str) -> io::Result<Vec<u8>> {
    fs::read(payload_file(dir, uuid))
}

pub(super) fn remove_payload(dir: &Path, uuid: &str) {
    let _ = fs::remove_file(payload_file(dir, uuid));
}

fn payload_file(dir: &Path, uuid: &str) -> PathBuf {
    dir.join(format!("executor_status-{uuid}"))
}

/// What is stored of a task in an executor, beside its framework's description.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Document {
    framework: String,
    name: String,
    revocable: bool,
    order: StoredOrder,
    #[serde(default)]
    memory_bytes: u64,
    #[serde(default)]
    grace_ms: Option<u64>,
}

/// The directory of a task in an executor; `container`: that of the executor's container.
pub(super) fn dir_in_executor(container: &Path, handle: u64) -> PathBuf {
    container.join(TASKS).join(handle.to_string())
}

/// Stores a task for its executor. `info`: `mesos.v1.TaskInfo`, encoded.
pub(super) fn store_in_executor(
    dir: &Path,
    task: &Task,
    info: &[u8],
) -> Result<(), CheckpointError> {
    let document = Document {
        framework: task.framework.clone(),
        name: task.name.clone(),
        revocable: task.revocable,
        order: task.order.clone(),
        memory_bytes: task.memory_bytes,
        grace_ms: task.grace_ms,
    };
    let stored = fs::create_dir_all(dir)
        .map_err(|error| CheckpointError::io(dir, "make", error))
        .and_then(|()| checkpoint::save_bytes(&dir.join(INFO_FILE), info))
        .and_then(|()| checkpoint::save(&dir.join(TASK_FILE), &document));
    if stored.is_err() {
        let _ = fs::remove_dir_all(dir);
    }
    stored
}

/// The framework's `mesos.v1.TaskInfo`, encoded.
pub(super) fn info_in_executor(dir: &Path) -> io::Result<Vec<u8>> {
    fs::read(dir.join(INFO_FILE))
}

/// The tasks that an earlier agent left with an executor. `container`: the id of its container, in `dir`.
///
/// # Errors
/// A task can't be read. Its executor may run it, so the executor must end.
pub(super) fn tasks_in_executor(
    dir: &Path,
    container: &str,
    executor: u64,
) -> Result<Vec<Task>, String> {
    let mut tasks = Vec::new();
    let entries = fs::read_dir(dir.join(TASKS)).into_iter().flatten().flatten();
    for dir in entries.map(|entry| entry.path()) {
        let Some(document) = checkpoint::load_or_set_aside::<Document>(&dir.join(TASK_FILE))?
        else {
            // Its launch was cut short before the executor heard of it: the order is repeated.
            let _ = fs::remove_dir_all(&dir);
            continue;
        };
        let Document { framework, name, revocable, order, memory_bytes, grace_ms } = document;
        let mut task = Task::new(order, framework, name, Place::InExecutor(executor));
        (task.revocable, task.memory_bytes, task.grace_ms) = (revocable, memory_bytes, grace_ms);
        tasks.push(recovered(&dir, container, task));
    }
    Ok(tasks)
}

/// Deletes the documents of a task in an executor. Without the first one the rest is a launch that was cut
/// short.
pub(super) fn forget_in_executor(dir: &Path) -> io::Result<()> {
    fs::remove_file(dir.join(TASK_FILE))?;
    fs::remove_dir_all(dir)
}
