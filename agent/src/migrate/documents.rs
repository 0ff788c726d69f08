//! Documents that had other names or fields.

use super::{dirs, edit};
use headroom_agent_core::{status_update::StatusUpdate, update_queue::UpdateQueue};
use headroom_agent_runtime::containers::{
    Layout,
    state_files::{SPEC_FILE, STARTING_FILE, UPDATES_FILE},
};
use headroom_agent_state::checkpoint::{self, CheckpointError};
use serde::Deserialize;
use serde_json::Value;
use std::{error::Error, fs, path::Path};

/// The unacknowledged updates of a task, as release 0.1.0 stored them.
const OLD_UPDATES_FILE: &str = "updates.json";

#[derive(Deserialize)]
struct OldUpdate {
    uuid: String,
    /// A [`StatusUpdate`] as JSON.
    payload: String,
}

pub(super) fn convert(layout: &Layout) -> Result<(), CheckpointError> {
    for container in dirs(&layout.containers()) {
        for task in dirs(&container.join("tasks")).into_iter().chain([container.clone()]) {
            edit(&task.join(UPDATES_FILE), rename_executor_status)?;
            convert_old_updates(&task).map_err(|fault| match fault {
                CheckpointError::Damaged { .. } => {
                    CheckpointError::Needed { fault: Box::new(fault), given_up: container.clone() }
                }
                fault => fault,
            })?;
        }
    }
    // The guard had one limit for the requests of both directions.
    edit(&layout.state().join("guard.json"), |guard| {
        let disks = guard.get_mut("disks").and_then(Value::as_object_mut).into_iter().flatten();
        for limit in disks.filter_map(|(_, disk)| disk.get_mut("limit")?.as_object_mut()) {
            let iops = limit.get("iops").cloned().unwrap_or_default();
            limit.entry("read_iops").or_insert(iops);
        }
    })?;
    // Release 0.10.0 stored the ID with its newline.
    edit(&layout.meta().join("added_reserved_ports.json"), |added| {
        if let Some(Value::String(boot_id)) = added.get_mut("boot_id") {
            boot_id.truncate(boot_id.trim_end().len());
        }
    })
}

/// Release 0.1.0 called this field of an update `mesos`.
fn rename_executor_status(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(rename_executor_status),
        Value::Object(fields) => {
            if let Some(status) = fields.remove("mesos") {
                fields.insert("executor_status".to_owned(), status);
            }
            fields.values_mut().for_each(rename_executor_status);
        }
        _ => {}
    }
}

fn convert_old_updates(task: &Path) -> Result<(), CheckpointError> {
    let old = task.join(OLD_UPDATES_FILE);
    let new = task.join(UPDATES_FILE);
    if !old.exists() {
        return Ok(());
    }
    if !new.exists() {
        let updates = checkpoint::load(&old)?.unwrap_or_default();
        let queue = queue_of(task, updates)
            .map_err(|error| CheckpointError::damaged(&old, error.to_string()))?;
        checkpoint::save(&new, &queue)?;
    }
    fs::remove_file(&old).map_err(|error| CheckpointError::io(&old, "remove", error))
}

fn queue_of(task: &Path, updates: Vec<OldUpdate>) -> Result<UpdateQueue, Box<dyn Error>> {
    let mut queue = if was_reported(task) {
        UpdateQueue::acknowledged(StatusUpdate::running())
    } else {
        UpdateQueue::default()
    };
    for OldUpdate { uuid, payload } in updates {
        let mut update = serde_json::from_str(&payload)?;
        rename_executor_status(&mut update);
        queue.push(uuid.parse()?, serde_json::from_value(update)?);
    }
    Ok(queue)
}

/// Whether the task's framework knows that it runs.
fn was_reported(task: &Path) -> bool {
    let is_in_executor = !task.join(SPEC_FILE).exists();
    if is_in_executor {
        return task.join("known").exists();
    }
    // The second file existed from the start of a container until its framework was told.
    ![STARTING_FILE, "started"].iter().any(|name| task.join(name).exists())
}
