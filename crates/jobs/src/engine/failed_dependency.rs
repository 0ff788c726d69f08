//! Finds the failure that keeps a job from starting, also through the other stages of a pipeline.

use super::{
    Engine, Viewer,
    dependencies::{Progress, judge},
};
use crate::{job::Job, task::Outcome};
use std::collections::BTreeSet;

/// A longer search gives up, and the job then only waits.
const MAX_SEARCHED_JOBS: usize = 1_000;

impl Engine {
    /// A job that `job` waits for, perhaps through others, and that has failed or was cancelled.
    pub(super) fn failed_dependency<'a>(&'a self, job: &'a Job) -> Option<&'a Job> {
        let mut seen = BTreeSet::new();
        let mut waiting = vec![job];
        while seen.len() < MAX_SEARCHED_JOBS
            && let Some(job) = waiting.pop()
        {
            if !job.is_live() {
                continue;
            }
            // Some of these tasks may start, and the others are cancelled.
            let blocking = job.waits_for().filter(|it| !job.waits_by_task(it) && !it.or_cancel);
            for dependency in blocking {
                let Some(earlier) = self.earlier(dependency) else { continue };
                let has_succeeded =
                    earlier.result().is_some_and(|it| it.outcome == Outcome::Succeeded);
                match judge(dependency, Some(earlier), dependency.index) {
                    Progress::Unsatisfiable if !has_succeeded => return Some(earlier),
                    Progress::Pending if seen.insert(earlier.number()) => waiting.push(earlier),
                    _ => {}
                }
            }
        }
        None
    }

    /// Names that job and its cause, to follow the name of `job`.
    #[must_use]
    pub fn explain_failed_dependency(&self, job: &Job, viewer: &Viewer) -> Option<String> {
        let failed = self.failed_dependency(job)?;
        let mut text = describe(failed);
        if viewer.sees_all_of(failed)
            && let Some(cause) = failed.explain_failure()
        {
            text += &format!(": {cause}");
        }
        Some(text)
    }
}

pub(super) fn describe(failed: &Job) -> String {
    let is_cancelled = failed.result().is_some_and(|result| result.outcome == Outcome::Cancelled);
    format!(
        "cannot start: it waits for job {} ({}), which {}",
        failed.number(),
        failed.summary().name,
        if is_cancelled { "was cancelled" } else { "has failed" }
    )
}
