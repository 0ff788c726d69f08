//! Status updates as agents of release 0.1.0 stored them, for tasks that ran through the upgrade.

use crate::{
    runtime::supervisor::{SPEC_FILE, STARTING_FILE},
    state::checkpoint,
};
use headroom_agent_core::{status_update::StatusUpdate, update_queue::UpdateQueue};
use serde::Deserialize;
use std::{fmt::Display, path::Path};
use uuid::Uuid;

const FILE: &str = "updates.json";
/// Exists from the start of a container until its framework was told.
const STARTED_FILE: &str = "started";
/// Exists once an executor has reported the task.
const KNOWN_FILE: &str = "known";

#[derive(Deserialize)]
struct LegacyUpdate {
    uuid: String,
    /// A [`StatusUpdate`] as JSON.
    payload: String,
}

/// Reads the unacknowledged updates of a task. Without the file there are none.
pub(super) fn read(dir: &Path) -> Result<UpdateQueue, String> {
    let path = dir.join(FILE);
    let Some(stored) = checkpoint::load_or_set_aside::<Vec<LegacyUpdate>>(&path)? else {
        return Ok(UpdateQueue::default());
    };
    let mut queue = if was_reported(dir) {
        UpdateQueue::acknowledged(StatusUpdate::running())
    } else {
        UpdateQueue::default()
    };
    let odd = |error: &dyn Display| format!("{}: {error}", path.display());
    for LegacyUpdate { uuid, payload } in stored {
        let uuid = Uuid::parse_str(&uuid).map_err(|error| odd(&error))?;
        queue.push(uuid, serde_json::from_str(&payload).map_err(|error| odd(&error))?);
    }
    Ok(queue)
}

/// Whether the task's framework knows that it runs.
fn was_reported(dir: &Path) -> bool {
    let is_in_executor = !dir.join(SPEC_FILE).exists();
    if is_in_executor {
        return dir.join(KNOWN_FILE).exists();
    }
    ![STARTING_FILE, STARTED_FILE].iter().any(|name| dir.join(name).exists())
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_allocator_core::tasks::TaskState;
    use std::fs;

    /// The executor's own data was lost, and FINISHED became FAILED.
    #[test]
    fn a_result_that_waits_for_its_framework_comes_with_all_data() {
        let dir = tempfile::tempdir().expect("a directory");
        assert_eq!(read(dir.path()), Ok(UpdateQueue::default()));
        let payload = r#"{"state":4,"reason":0,"message":"","exit_code":null,"signal":null,
            "timestamp_ms":5,"mesos":"AQID","healthy":null,"check":null}"#;
        let uuid = "24ef8259-0e58-453e-b4b5-348d71316977";
        let update = serde_json::json!([{ "uuid": uuid, "state": "TASK_STATE_FINISHED", "payload": payload }]);
        fs::write(dir.path().join(FILE), update.to_string()).expect("written");
        let queue = read(dir.path()).expect("read");
        let waiting: Vec<_> = queue.iter().map(|queued| &queued.update).collect();
        let [update] = waiting[..] else { panic!("{waiting:?}") };
        assert_eq!(
            (update.state, &update.executor_status[..]),
            (TaskState::Finished, &[1, 2, 3][..])
        );
    }

    /// Otherwise an executor would start it again.
    #[test]
    fn a_task_that_its_executor_has_reported_runs() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(dir.path().join(FILE), "[]").expect("written");
        let state = || read(dir.path()).expect("read").newest().map(|update| update.state);
        assert_eq!(state(), None);
        fs::write(dir.path().join(KNOWN_FILE), "").expect("written");
        assert_eq!(state(), Some(TaskState::Running));
    }
}
