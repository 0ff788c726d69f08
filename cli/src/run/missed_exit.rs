//! The end of a task whose command was away for too long, as after a laptop's sleep: the allocator has
//! ended its framework.

use std::time::Duration;

use super::outcome::{self, RunOutcome};
use super::task_run::TaskRun;
use crate::exit;
use crate::failure::Failure;
use crate::task_lookup::{self, Found};

/// How long the task may take to end.
const WAIT: Duration = Duration::from_secs(15);

impl TaskRun<'_> {
    /// The allocator does not know this framework any more: returns how the task ended, with the rest of
    /// its output. `failure`: what it said, if it does not know the task either.
    pub(super) async fn exited_while_away(
        &mut self,
        failure: Failure,
    ) -> Result<RunOutcome, Failure> {
        if !self.launched {
            return Err(failure);
        }
        let (client, id) = (self.framework.client(), self.framework.id());
        let found = task_lookup::find(client, &self.plan.task_id, id, WAIT).await;
        let Some(status) = found.ok().flatten().and_then(Found::end) else { return Err(failure) };
        let mut ending = outcome::of(&status, self.foreground.stops > 0);
        if ending.code != exit::OK && ending.hint.is_none() {
            let text =
                "`--away 2h` keeps a task running while this command is disconnected for that long";
            ending.hint = Some(text.into());
        }
        self.finish(ending).await
    }

    /// Whether the task itself has failed.
    pub(crate) fn has_failed(&self, ending: &RunOutcome) -> bool {
        self.launched && self.foreground.stops == 0 && ending.code != exit::OK
    }
}
