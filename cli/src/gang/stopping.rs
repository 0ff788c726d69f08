//! Ends the tasks of a gang: for a signal, for a task that failed, or for `MPI_Abort`.

use serde_json::json;

use super::gang_run::{GangRun, Phase};
use super::pmi::Abort;
use crate::failure::Failure;
use crate::run::outcome::Ending;

impl GangRun<'_> {
    pub(super) async fn abort(&mut self, abort: Abort) -> Result<(), Failure> {
        if let Phase::Running(progress) = &mut self.phase
            && progress.abort(abort)
        {
            self.say_who_failed();
            self.kill().await?;
        }
        Ok(())
    }

    pub(super) fn say_who_failed(&self) {
        if let Phase::Running(progress) = &self.phase
            && let Some((rank, ending)) = progress.failed()
            && self.foreground.stops == 0
        {
            let text = format!("rank {rank} failed{}; ending the others", ending.how());
            let fields = json!({ "rank": rank, "exit_code": ending.code });
            self.events.say("failed", &text, fields);
        }
    }

    /// Handles a signal: the first one ends the tasks with their grace period, the second kills them
    /// at once.
    pub(super) async fn stop(&mut self, signal: i32) -> Result<Option<Ending>, Failure> {
        self.foreground.stops += 1;
        if matches!(self.phase, Phase::Placing { .. }) {
            return Ok(Some(Ending::withdrawn(signal)));
        }
        let text = match self.foreground.stops {
            1 => "asked all tasks to end; Ctrl-C again kills them at once",
            _ => "killing all tasks; Ctrl-C again does not wait for them",
        };
        self.events.say("stopping", text, json!({}));
        self.kill().await.map(|()| None)
    }

    pub(super) async fn kill(&self) -> Result<(), Failure> {
        let Phase::Running(progress) = &self.phase else { return Ok(()) };
        let grace_ms = self.foreground.grace_ms();
        for task_id in progress.active() {
            self.framework.kill(task_id, grace_ms).await?;
        }
        Ok(())
    }
}
