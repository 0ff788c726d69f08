//! What must hold of each job after every step, and in the end.

use super::{JobKind, Run, WORK, workload::WORKERS};
use crate::Violation;
use headroom_jobs::{
    job::{Job, pool::Demand},
    results::Readiness,
    task::Outcome,
};

impl Run<'_> {
    pub(super) fn check(&mut self) -> Result<(), Violation> {
        let at = self.world.now;
        for (&number, &kind) in &self.jobs {
            if kind == JobKind::Pool {
                // The queue blames its calls for each failure of a worker.
                let steered = self.world.leader.change(|jobs, core| {
                    Ok(jobs.engine.steer_pool(core.now, number, Demand::Workers(WORKERS), |_, _| 1))
                });
                let exits = steered.ok().flatten().unwrap_or_default().failures;
                if exits.iter().any(|worker| worker.attempt.is_failure()) {
                    return Err(Violation::RetryCharged { at });
                }
            }
            let Some(job) = self.world.leader.jobs.engine.job(number) else { continue };
            if let Some(result) = job.result().filter(|it| it.outcome != Outcome::Succeeded) {
                let cause = result.attempt.as_ref().and_then(|it| it.verdict.disturbance());
                if kind != JobKind::RunsOnce || cause.is_none() {
                    return Err(Violation::JobFailed { kind, cause: job.explain_failure(), at });
                }
            }
            if has_used_retry(job, kind) {
                return Err(Violation::RetryCharged { at });
            }
        }
        // The results of a long array are too many to read in each step.
        if at.subsec_millis() == 0 { self.check_results() } else { Ok(()) }
    }

    fn check_results(&self) -> Result<(), Violation> {
        let jobs = self.jobs.keys().filter_map(|number| self.world.leader.jobs.engine.job(*number));
        for job in jobs.filter(|job| !job.summary().outputs.is_empty()) {
            for (task, archive) in job.manifest().files("") {
                if archive.id != WORK.to_string() {
                    return Err(Violation::Incomplete { task, done: archive.id.clone() });
                }
            }
        }
        Ok(())
    }

    /// A job that is not where it should be in the end.
    pub(super) fn unfinished(&self) -> Option<String> {
        let is_done = |job: &Job, kind: JobKind| {
            let has_results = || matches!(job.manifest().readiness(), Readiness::Complete);
            match kind {
                JobKind::Service | JobKind::Pool => job.counts().running == job.counts().total,
                JobKind::Cron => job.manifest().files("").next().is_some(),
                _ => job.is_finished() && (!kind.has_outputs() || has_results()),
            }
        };
        let engine = &self.world.leader.jobs.engine;
        let mut jobs = self.jobs.iter();
        let (number, kind) = jobs
            .find(|(number, kind)| !engine.job(**number).is_some_and(|job| is_done(job, **kind)))?;
        let state = engine.job(*number).map(|job| (job.counts(), job.manifest().readiness()));
        Some(format!("{kind:?}: {state:?}"))
    }
}

fn has_used_retry(job: &Job, kind: JobKind) -> bool {
    match kind {
        JobKind::RunsOnce => false,
        JobKind::Gang | JobKind::GangArray => job.header().gang_restarts > 0,
        JobKind::Cron => job.failures() > 0,
        _ => job.tasks.detailed(0).any(|(_, task)| task.counted_failures > 0),
    }
}
