//! Goes on with the work of an earlier agent.

use super::{Tasks, Turn};
use crate::task::{Place, Task};
use headroom_types::task_status::TaskState;
use std::time::Duration;

impl Tasks {
    /// A task that was warned keeps the rest of its time: at most all of it, if the clock was set back.
    pub(super) fn adopt(&mut self, turn: &Turn<'_>, mut task: Task) {
        task.warned_until = task.kill.as_ref().and_then(|kill| {
            let left_ms = kill.warned_until_unix_ms?.saturating_sub(turn.now.unix_ms);
            Some(turn.now.time + Duration::from_millis(left_ms.min(kill.warning_ms)))
        });
        self.enter(task);
    }

    /// All tasks of the earlier agent are in the table. It may have died between any two steps, so each
    /// step that follows from their states is taken again.
    pub(super) fn recovered(&mut self, turn: &mut Turn<'_>) {
        for handle in self.all() {
            let Some(task) = self.tasks.get(&handle) else { continue };
            let (kill, has_ended) = (task.kill.clone(), task.has_ended());
            let is_running_executor =
                task.place == Place::Executor && task.state != TaskState::Staging;
            if has_ended {
                self.follow_end(turn, handle, None);
            } else if let Some(kill) = kill {
                self.kill(turn, handle, kill);
            }
            if is_running_executor && let Some(executor) = self.executors.get_mut(&handle) {
                executor.expect_registration(turn.now.time + self.registration_timeout);
            }
        }
        let outer = self.tasks.values().filter(|task| task.place == Place::DefaultExecutor);
        for handle in outer.map(Task::handle).collect::<Vec<_>>() {
            self.end_if_empty(turn, handle);
        }
        // Their ends were acknowledged while the earlier agent died.
        for handle in self.all() {
            self.forget_if_over(turn, handle);
        }
    }
}
