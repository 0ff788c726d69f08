//! Releases up to 0.13 stored attempts without a verdict. They get one when the registry is opened.

use super::{Job, Status};
use crate::{
    attempt::Attempt,
    judge,
    spec::{JobSpec, TaskSpec},
};

fn migrate(spec: &JobSpec, attempt: &mut Attempt) {
    match spec.position(&attempt.task_id) {
        Some(position) => judge::complete(attempt, spec.task(position)),
        None => judge::complete(attempt, &TaskSpec::default()),
    }
}

impl Job {
    pub(crate) fn migrate_verdicts(&self, attempts: &mut [Attempt]) {
        for attempt in attempts {
            migrate(&self.spec, attempt);
        }
    }

    pub(crate) fn migrate_verdict_of_result(&mut self) {
        if let Status::Finished(result) = &mut self.header.status
            && let Some(attempt) = &mut result.attempt
        {
            migrate(&self.spec, attempt);
        }
    }
}
