//! The result of a job. This is the only place that decides one.

use super::{Counts, Job, Status, pool};
use crate::{
    attempt::Attempt,
    context::Event,
    spec::TaskSpec,
    task::Outcome,
    verdict::{Interruption, Verdict},
};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct JobResult {
    pub outcome: Outcome,
    pub finished_ms: u64,
    pub counts: Counts,
    /// The attempt that explains a failure, or else that of its only task.
    pub attempt: Option<Attempt>,
}

/// The outcome of a task that starts only once.
pub(super) fn outcome_of(attempt: &Attempt) -> Outcome {
    match attempt.verdict {
        Verdict::Succeeded => Outcome::Succeeded,
        Verdict::Failed(_) | Verdict::Interrupted(_) => Outcome::Failed,
        Verdict::Cancelled(_) => Outcome::Cancelled,
    }
}

/// Other tasks may have been killed because of it.
fn first_failure<'a>(last_attempts: impl Iterator<Item = &'a Attempt>) -> Option<&'a Attempt> {
    let unsuccessful = last_attempts.filter(|attempt| attempt.verdict != Verdict::Succeeded);
    unsuccessful.min_by_key(|attempt| (outcome_of(attempt) != Outcome::Failed, attempt.finished_ms))
}

impl Job {
    #[must_use]
    pub fn result(&self) -> Option<&JobResult> {
        if let Status::Finished(result) = &self.header.status { Some(result) } else { None }
    }

    /// That of a task together with the other ranks of its gang, if it is in one.
    pub(crate) fn outcome_of_gang(&self, position: usize) -> Option<Outcome> {
        let ranks = self.spec.gang_of(position).map(|rank| self.tasks.get(rank).outcome());
        let outcomes: Vec<_> = ranks.collect::<Option<_>>()?;
        let worst_first = [Outcome::Failed, Outcome::Cancelled, Outcome::Succeeded];
        worst_first.into_iter().find(|outcome| outcomes.contains(outcome))
    }

    /// Why a task starts again, as a sentence. In a gang, another rank may be the cause.
    #[must_use]
    pub fn restart_reason(&self, position: usize) -> Option<String> {
        let own = self.attempts.last_of(&self.spec.task_id(position))?;
        let ranks = self.spec.gang_of(position);
        let mut last = ranks.filter_map(|rank| self.attempts.last_of(&self.spec.task_id(rank)));
        let cause = last.find(|attempt| attempt.verdict.disturbance().is_some()).unwrap_or(own);
        let what = match cause.verdict {
            Verdict::Interrupted(Interruption::Requeued)
                if self.spec.gang_of(position).len() > 1 =>
            {
                "was requeued, or lost its connection to another node,".to_owned()
            }
            Verdict::Cancelled(_) => "was requeued".to_owned(),
            _ => cause.describe(),
        };
        let detail = match cause.detail() {
            Some(detail) if cause.verdict.disturbance().is_some() && !cause.was_lost => {
                format!(": {detail}")
            }
            _ => String::new(),
        };
        Some(format!("its last start {what} on {}{detail}", cause.hostname))
    }

    /// Why it has failed. It names files, so it is only for the job's owner.
    #[must_use]
    pub fn explain_failure(&self) -> Option<String> {
        let result = self.result().filter(|result| result.outcome == Outcome::Failed)?;
        if !self.header.problem.is_empty() {
            return Some(self.header.problem.clone());
        }
        result.attempt.as_ref().map(|attempt| format!("{} {}", attempt.task_id, attempt.explain()))
    }

    /// Cancels the tasks that have no result, and gives the job its own.
    pub(crate) fn finish(&mut self, now_ms: u64) {
        pool::drop_unused(self);
        for position in 0..self.tasks.count() {
            if self.tasks.get(position).outcome().is_none() {
                self.finish_task(position, Outcome::Cancelled);
            }
        }
        self.launches.values_mut().for_each(|launch| launch.positions.clear());
        let (counts, culprit) = if self.has_spec() { self.of_tasks() } else { self.of_attempts() };
        let header = &self.header;
        let outcome = match header.reported_exit_code {
            Some(0) => Outcome::Succeeded,
            None if counts.succeeded == counts.total => Outcome::Succeeded,
            // The command of `run -it` has failed, and its task was killed afterwards.
            Some(1..124) if header.started_ms.is_some() => Outcome::Failed,
            _ if !header.cancelled_by.is_empty() => Outcome::Cancelled,
            _ if counts.failed > 0 => Outcome::Failed,
            _ => Outcome::Cancelled,
        };
        let attempt = match outcome {
            Outcome::Succeeded => self.attempts.last().filter(|_| counts.total == 1),
            _ => culprit,
        };
        let result = JobResult { outcome, finished_ms: now_ms, counts, attempt: attempt.cloned() };
        self.header_mut().status = Status::Finished(Box::new(result));
        *self.controller =
            super::ControllerState { wake_at: self.controller.wake_at, ..Default::default() };
        // A foreground command may have passed on its user's whole environment.
        let is_plain = |one: &TaskSpec| {
            let restarts = one.always || one.is_pool || one.retries > 0 && !one.no_requeue;
            !restarts && one.checkpoint.is_none()
        };
        if self.spec.lease_ms.is_some() && self.spec.tasks.iter().all(is_plain) {
            self.drop_spec();
        }
        self.events.push(Event::Finished);
    }

    fn of_tasks(&self) -> (Counts, Option<&Attempt>) {
        let culprit = |outcome| {
            let positions =
                (0..self.tasks.count()).filter(|at| self.tasks.get(*at).outcome() == Some(outcome));
            first_failure(positions.filter_map(|at| self.attempts.last_of(&self.spec.task_id(at))))
        };
        let counts = Counts { running: 0, ..self.counts() };
        (counts, culprit(Outcome::Failed).or_else(|| culprit(Outcome::Cancelled)))
    }

    /// For a job whose specification is lost.
    fn of_attempts(&self) -> (Counts, Option<&Attempt>) {
        let last: Vec<_> =
            self.attempts.task_ids().filter_map(|id| self.attempts.last_of(id)).collect();
        let count = |outcome| last.iter().filter(|it| outcome_of(it) == outcome).count() as u32;
        let mut counts = Counts {
            total: last.len().max(1) as u32,
            succeeded: count(Outcome::Succeeded),
            failed: count(Outcome::Failed),
            cancelled: count(Outcome::Cancelled),
            ..Counts::default()
        };
        match self.header.reported_exit_code {
            _ if !last.is_empty() => {}
            Some(0) => counts.succeeded = 1,
            // It was launched, and no node has reported its exit.
            _ if self.header.started_ms.is_some() && self.header.cancelled_by.is_empty() => {
                counts.failed = 1
            }
            _ => counts.cancelled = 1,
        }
        (counts, first_failure(last.into_iter()))
    }
}
