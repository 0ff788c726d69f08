//! Goes back to the earlier descriptions when a change does not get well.

use super::JobController;
use crate::{convert::Wrong, jobs::task_updates};
use headroom_jobs::{
    job_state::Stage,
    rollout::{Changed, Verdict},
};
use headroom_proto::v1::JobTaskEnd;
use humantime::format_duration;
use std::time::Duration;
use tracing::warn;

impl JobController {
    /// `failure`: why a task has just failed by its new description.
    pub(super) fn judge_change(&mut self, failure: Option<String>) -> Result<(), Wrong> {
        let changed = self.job.tasks.iter().enumerate().filter(|(_, one)| one.former.is_some());
        let changed: Vec<_> = changed.map(|(at, _)| self.changed(at)).collect();
        let late = |at: usize, what: &str| {
            let one = &self.job.tasks[at];
            let time = format_duration(Duration::from_millis(one.well_within_ms.unwrap_or(0)));
            Some(format!("{} {what} within {time}", task_updates::name(one)))
        };
        let why = match self.rollout.judge(self.now, &changed) {
            Verdict::Open => failure,
            Verdict::NoCapacity(at) => late(at, "was not scheduled"),
            Verdict::Unhealthy(at) if self.progress.is_unhealthy(at).is_some() => {
                Some(format!("{} is unhealthy", task_updates::name(&self.job.tasks[at])))
            }
            Verdict::Unhealthy(at) => late(at, "did not become healthy"),
            Verdict::Failed(at) => failure.or_else(|| {
                Some(format!("{} has failed", task_updates::name(&self.job.tasks[at])))
            }),
            Verdict::Worked if failure.is_some() => failure,
            Verdict::Worked => {
                changed.iter().for_each(|task| self.job.tasks[task.at].former = None);
                self.has_changed |= !changed.is_empty();
                None
            }
        };
        why.map_or(Ok(()), |why| self.undo(why))
    }

    fn changed(&self, at: usize) -> Changed {
        let (one, stage) = (&self.job.tasks[at], self.progress.stage(self.now, at));
        // The capacity that it waits for may be its predecessor's.
        let has_begun = !(one.outdated || stage == Stage::Due && self.has_predecessor(at));
        Changed {
            at,
            stage: has_begun.then_some(stage),
            healthy_within: Duration::from_millis(one.well_within_ms.unwrap_or(u64::MAX)),
            is_unhealthy: self.progress.is_unhealthy(at),
        }
    }

    fn undo(&mut self, why: String) -> Result<(), Wrong> {
        warn!(job = self.info.name, "rolling back to its previous specification: {why}");
        for (at, one) in self.job.tasks.iter_mut().enumerate() {
            let Some(former) = one.former.take() else { continue };
            // One whose end may have been ordered has to start again in any case.
            let serves =
                matches!(self.progress.stage(self.now, at), Stage::Healthy | Stage::Unhealthy);
            one.outdated = former.outdated || !(one.outdated && serves);
            (one.task, one.wanted) = (former.task, former.wanted);
            (one.hostnames, one.after, one.apart) = (former.hostnames, former.after, former.apart);
            one.outdated &= !one.never_launched;
            one.recent_failures = None;
            (one.always, one.retries) = (former.always, former.retries);
            one.cpus_follow_use = former.cpus_follow_use;
            one.memory_follows_use = former.memory_follows_use;
            (one.failures, one.end) = (0, JobTaskEnd::Unspecified.into());
        }
        (self.job.undone, self.has_changed) = (why, true);
        self.store()?;
        self.begin();
        Ok(())
    }
}
