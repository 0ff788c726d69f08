//! The tasks of a batch (`jobs/batch`) are on record like those that were launched one by one.

use super::{JobTable, attempts};
use crate::jobs::batch;
use headroom_allocator_core::{
    ids::{FrameworkId, TaskHandle},
    tasks::TaskStatus,
};
use headroom_proto::v1::{JobKind, TaskAttempt};

impl JobTable {
    /// Records what an update says of the tasks of a batch. Returns false if it is not a batch's. `node`: has the
    /// agent and the hostname of the attempts.
    pub(super) fn batch_updated(
        &mut self,
        (id, handle): (FrameworkId, Option<TaskHandle>),
        status: &TaskStatus,
        node: impl FnOnce() -> TaskAttempt,
        now_ms: u64,
    ) -> bool {
        let Some(number) = self.of_framework(id) else { return false };
        let Some(entry) = self.jobs.get_mut(&number) else { return false };
        let current = handle.and_then(|handle| entry.batch_tasks.get(&handle)).map(String::as_str);
        let is_array = entry.record().kind() == JobKind::Array;
        let Some(updates) = batch::split(status, true, current).filter(|_| is_array) else {
            return false;
        };
        let TaskAttempt { agent_id, hostname, .. } = node();
        let start_id = handle.map(|handle| handle.to_string()).unwrap_or_default();
        for batch::TaskUpdate { status, started_ms } in updates {
            if status.state.is_terminal() {
                let (start_id, agent_id, hostname) =
                    (start_id.clone(), agent_id.clone(), hostname.clone());
                let attempt = attempts::finished(id, &status, now_ms);
                self.add_attempt(
                    number,
                    &TaskAttempt { start_id, agent_id, hostname, started_ms, ..attempt },
                );
            } else if let Some((handle, entry)) = handle.zip(self.jobs.get_mut(&number))
                && let Some(started) = entry.active.get_mut(&handle)
            {
                *started = started_ms;
                entry.batch_tasks.insert(handle, status.name);
                self.changed.insert(number);
            }
        }
        true
    }
}
