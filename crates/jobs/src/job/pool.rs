//! A pool is an array of workers, which take calls from a [queue](crate::calls). The queue says how many should run.
//! However a worker exits, it can start again, and no task has a result until the pool is closed.

use super::{Job, PoolClosure};
use crate::{
    attempt::Attempt,
    backoff,
    context::Now,
    task::{Outcome, Phase},
    verdict::{Failure, Interruption, Verdict},
};
use std::time::Duration;

/// Further failures between two polls of the queue count as preemptions.
const MAX_FAILURES: usize = 10_000;

/// One start of a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WorkerId {
    pub index: u32,
    /// From 1.
    pub attempt: u32,
}

/// What the queue wants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Demand {
    Workers(usize),
    /// No call will come. With a problem, the job fails.
    Closed {
        problem: Option<String>,
    },
}

/// The next leader's queue says it again.
#[derive(Debug, Default)]
pub(crate) struct Pool {
    demand: Option<Demand>,
    failures: Vec<(WorkerId, Attempt)>,
}

#[derive(Debug)]
pub struct FailedWorker {
    pub id: WorkerId,
    pub attempt: Attempt,
    pub exit_code: u32,
}

/// What the queue learns of the workers.
#[derive(Debug, Default)]
pub struct Workers {
    /// By index: the last attempt that has exited.
    pub exited: Vec<u32>,
    /// Since the last poll.
    pub failures: Vec<FailedWorker>,
    /// How many run or are starting.
    pub active: usize,
}

impl Job {
    #[must_use]
    pub fn is_pool(&self) -> bool {
        self.header().is_pool
    }

    /// How many of its waiting tasks should start.
    pub(crate) fn count_wanted(&self) -> usize {
        let waiting = self.tasks.count_waiting();
        match self.controller.pool.demand {
            _ if !self.is_pool() => waiting,
            Some(Demand::Workers(count)) => {
                count.saturating_sub(self.tasks.count_active()).min(waiting)
            }
            _ => 0,
        }
    }

    /// How many of its first tasks have started or should. Lists leave the others out.
    pub(crate) fn count_used(&self) -> usize {
        if !self.is_pool() || self.is_done() {
            return self.tasks.count() - self.tasks.count_of(Outcome::Unused);
        }
        self.header().used_workers.max(self.tasks.count_active() + self.count_wanted()).max(1)
    }

    /// Returns whether the demand has changed.
    pub(crate) fn set_demand(&mut self, demand: Demand) -> bool {
        if self.controller.pool.demand.as_ref() == Some(&demand) {
            return false;
        }
        if let Demand::Closed { problem } = &demand {
            self.header_mut().pool_closure = Some(PoolClosure { problem: problem.clone() });
        }
        self.controller.pool.demand = Some(demand);
        true
    }

    pub(crate) fn take_workers(&mut self, exit_code: fn(&Self, &Attempt) -> u32) -> Workers {
        let failures = std::mem::take(&mut self.controller.pool.failures);
        let failed =
            |(id, attempt)| FailedWorker { id, exit_code: exit_code(self, &attempt), attempt };
        let starts = |position| self.attempts.starts_of(&self.spec().task_id(position));
        Workers {
            exited: (0..self.header().used_workers).map(starts).collect(),
            failures: failures.into_iter().map(failed).collect(),
            active: self.tasks.count_active(),
        }
    }
}

pub(crate) fn note_start(job: &mut Job, position: usize) {
    if job.is_pool() && position >= job.header().used_workers {
        job.header_mut().used_workers = position + 1;
    }
}

/// Has a worker wait for its next start. The queue bounds the starts that fail.
pub(crate) fn settle(job: &mut Job, now: Now, position: usize, attempt: &Attempt, ran: Duration) {
    // The queue learns of other interruptions from the workers that have exited. These can repeat at every start.
    let is_node_unfit = matches!(
        attempt.verdict,
        Verdict::Interrupted(Interruption::DiskFull | Interruption::NodeNotReady)
    );
    if (attempt.is_failure() || is_node_unfit) && job.controller.pool.failures.len() < MAX_FAILURES
    {
        let stored = job.attempts.of_task(&attempt.task_id).find(|it| it.handle == attempt.handle);
        let earlier =
            stored.map_or_else(|| job.attempts.starts_of(&attempt.task_id), |it| it.earlier_starts);
        let worker = WorkerId { index: position as u32, attempt: earlier + 1 };
        job.controller.pool.failures.push((worker, attempt.clone()));
    }
    if matches!(attempt.verdict, Verdict::Succeeded | Verdict::Failed(Failure::MemoryGrowth)) {
        // The calls that have needed more are gone.
        job.tasks.update(position, |task| {
            task.grown_memory_mib = None;
            task.moves_for_memory = 0;
        });
    }
    let wait = job.controller.waits.entry(position).or_default();
    wait.backoff = match attempt.verdict {
        Verdict::Interrupted(_) => backoff::before_start(wait.backoff, ran),
        _ => Duration::ZERO,
    };
    wait.not_before = now.time + wait.backoff;
}

/// Gives the tasks of a closed pool their results, once its workers have exited.
pub(crate) fn finish_if_closed(job: &mut Job) {
    let Some(PoolClosure { problem }) = job.header().pool_closure.clone() else { return };
    if job.tasks.count_active() > 0 {
        return;
    }
    job.header_mut().pool_closure = None;
    let used = job.header().used_workers.max(1);
    for position in 0..job.tasks.count() {
        match &problem {
            _ if job.tasks.get(position).phase != Phase::Waiting => {}
            _ if position >= used => job.finish_task(position, Outcome::Unused),
            Some(problem) => job.fail_task(position, problem),
            None => job.finish_task(position, Outcome::Succeeded),
        }
    }
}

/// For a pool that is cancelled.
pub(crate) fn drop_unused(job: &mut Job) {
    if job.is_pool() {
        let unused = job.header().used_workers.max(1)..job.tasks.count();
        for position in unused {
            job.finish_task(position, Outcome::Unused);
        }
    }
}
