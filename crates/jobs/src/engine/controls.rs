//! Changes of a live job that kill and restart nothing: pauses, operators' holds, its priority and how many tasks run.

use super::{Engine, Subscribe, changes::check_live};
use crate::{
    attempt::Attempt,
    context::Now,
    error::JobError,
    job::pool::{Demand, Workers},
    job::{Job, Summary},
    spec::JobSpec,
};

#[derive(Clone, Debug)]
pub enum Pause {
    Pause,
    Resume,
    /// A pause that only [`Self::Release`] ends. Both are for operators.
    Hold {
        by: String,
    },
    Release,
}

/// `None` keeps a value.
#[derive(Clone, Copy, Debug, Default)]
pub struct Update {
    pub priority: Option<i32>,
    /// 0: any number.
    pub max_running: Option<usize>,
}

impl Engine {
    /// No task of a paused job starts. Scheduled times that pass meanwhile are left out.
    ///
    /// # Errors
    /// The engine does not run this job, or its owner tries to resume it while it is held.
    pub fn pause(&mut self, now: Now, number: u64, pause: Pause) -> Result<(), JobError> {
        self.check_writable()?;
        check_live(self.restartable(number)?)?;
        let job = self.jobs.get_mut(&number).ok_or(JobError::Unknown(number))?;
        let held_by = job.header().held_by.clone();
        let (is_paused, held_by) = match (pause, held_by) {
            (Pause::Resume, Some(by)) => {
                return Err(JobError::Held { name: job.summary().name.clone(), number, by });
            }
            (Pause::Resume | Pause::Release, _) => (false, None),
            (Pause::Pause, held_by) => (true, held_by),
            (Pause::Hold { by }, _) => (true, Some(by)),
        };
        let header = job.header_mut();
        header.is_paused = is_paused;
        header.held_by = held_by;
        self.touch(now, number);
        Ok(())
    }

    /// Tells a pool what its queue wants, and returns what has become of its workers. `None`: it is no live pool.
    pub fn steer_pool(
        &mut self,
        now: Now,
        number: u64,
        demand: Demand,
        exit_code: fn(&Job, &Attempt) -> u32,
    ) -> Option<Workers> {
        let job = self.jobs.get_mut(&number).filter(|job| job.is_live() && job.is_pool())?;
        let workers = job.take_workers(exit_code);
        if job.set_demand(demand) {
            self.touch(now, number);
        }
        Some(workers)
    }

    /// Tasks that run go on, even if they are more than the new `max_running`.
    ///
    /// # Errors
    /// The engine does not run this job, or `max_running` is given for a job that is no array.
    pub fn update(
        &mut self,
        now: Now,
        number: u64,
        update: Update,
        subscribe: impl Subscribe,
    ) -> Result<(), JobError> {
        self.check_writable()?;
        let job = self.restartable(number)?;
        check_live(job)?;
        if update.max_running.is_some() && job.spec().any_array().is_none() {
            return Err(JobError::NoArray(job.summary().name.clone()));
        }
        let priority = update.priority.unwrap_or(job.summary().priority);
        let summary = Summary { priority, ..job.summary().clone() };
        if priority != job.summary().priority {
            // The core orders the frameworks.
            subscribe(job.framework, &summary, job.spec())?;
        }
        let job = self.jobs.get_mut(&number).ok_or(JobError::Unknown(number))?;
        job.header_mut().summary = summary;
        if let Some(max_running) = update.max_running {
            let mut spec = JobSpec::clone(job.spec());
            spec.tasks[0].max_running = (max_running > 0).then_some(max_running);
            job.set_spec(spec);
        }
        self.touch(now, number);
        Ok(())
    }
}
