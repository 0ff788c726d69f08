//! How long results, checkpoints and finished jobs are kept, and how much history. At a bound on history, the user who
//! has the most gives something up, so that nobody can push out the jobs of others. A job that has results or
//! checkpoints is no history: at the bounds on those, its owner's next such job is refused.

use super::Engine;
use crate::{
    attempt::Attempt,
    checkpoint::Checkpoints,
    context::{FileProblem, Now},
    error::JobError,
    expiry::ExpiryClock,
    job::{Job, Summary},
    results::{ResultState, TaskResult},
    spec::JobSpec,
};
use headroom_allocator_core::machine::State;
use headroom_types::time::Time;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

/// These bound the records of one step.
const MAX_REMOVALS_PER_STEP: usize = 100;
const MAX_EXPIRIES_PER_STEP: usize = 2_048;
/// How often the jobs are searched for what has expired, unless the retention is short.
const SCAN_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Retention {
    /// Whether a bound may be exceeded.
    pub(super) has_grown: bool,
    pub(super) clock: ExpiryClock,
    next_scan: Time,
}

/// Whether a job has finished at least so long ago.
fn is_older(job: &Job, clock: &ExpiryClock, age_ms: u64) -> bool {
    job.result()
        .is_some_and(|it| clock.has_passed(it.finished_ms.max(job.header().kept_since_ms) + age_ms))
}

/// Expires at most `most` results, and returns how many. `is_needed`: an unfinished job takes them.
fn expire_results(
    job: &mut Job,
    clock: &ExpiryClock,
    state: &State,
    now: Time,
    is_needed: bool,
    most: usize,
) -> usize {
    if !job.may_expire_results()
        || !clock.has_passed(job.results.next_expiry_ms.max(job.header().results_until_ms))
    {
        return 0;
    }
    let is_past = |result: &TaskResult| clock.has_passed(result.until_ms);
    let mut expired = job.results.numbers_where(|result| {
        // The time of an upload that is still possible has not begun.
        let is_spared = if result.has(ResultState::Due) {
            state.agents.get(result.agent).is_some()
        } else {
            is_needed
        };
        is_past(result) && result.has_files() && !is_spared
    });
    expired.truncate(most);
    if let Some(first) = expired.first().and_then(|number| job.results.get(*number)) {
        let detail =
            format!("the results of {} task(s) have reached store_retention", expired.len());
        job.report(now, FileProblem::ResultExpired, first.task_id.clone(), detail);
    }
    for number in &expired {
        job.results.update(*number, TaskResult::expire);
    }
    if !is_needed {
        job.results.forget_old(is_past);
    }
    let left = job.results.all().filter(|result| result.has_files() || !is_past(result));
    job.results.next_expiry_ms = left.map(|result| result.until_ms).min().unwrap_or(u64::MAX);
    expired.len()
}

/// Expires the checkpoints of at most `most` tasks, and returns of how many.
fn expire_checkpoints(job: &mut Job, most: usize) -> usize {
    let kept = job.checkpoints().filter(|(_, checkpoints)| checkpoints.has_files());
    let positions: Vec<_> = kept.map(|(position, _)| position).take(most).collect();
    for position in &positions {
        job.update_checkpoints(*position, Checkpoints::expire);
    }
    positions.len()
}

impl Engine {
    /// Removes what is too old or too much. Call it once a step.
    pub fn expire(&mut self, now: Now, state: &State) {
        self.retention.clock.tick(now.time, now.unix_ms);
        if now.time >= self.retention.next_scan
            && self.expire_files(now, state)
            && self.expire_jobs()
        {
            let tenth = Duration::from_millis(self.limits.store_retention_ms / 10);
            self.retention.next_scan = now.time + SCAN_INTERVAL.min(tenth);
        }
        if std::mem::take(&mut self.retention.has_grown) {
            self.bound_history();
        }
    }

    /// When a file expires that is stored now.
    pub(super) fn store_until_ms(&self, now: Now) -> u64 {
        self.retention.clock.latest_ms(now.unix_ms) + self.limits.store_retention_ms
    }

    #[must_use]
    pub fn has_expired_output(&self, attempt: &Attempt) -> bool {
        attempt.stored.until_ms > 0 && self.retention.clock.has_passed(attempt.stored.until_ms)
    }

    /// By how much the wall clock is ahead of the one by which things expire.
    #[must_use]
    pub const fn clock_offset_ms(&self) -> i64 {
        self.retention.clock.offset_ms()
    }

    /// Returns whether it is done.
    fn expire_files(&mut self, now: Now, state: &State) -> bool {
        let needed: BTreeSet<_> = self.sources().into_keys().collect();
        let clock = &self.retention.clock;
        let mut budget = MAX_EXPIRIES_PER_STEP;
        let mut changed = Vec::new();
        for (number, job) in &mut self.jobs {
            let before = budget;
            budget -= expire_results(job, clock, state, now.time, needed.contains(number), budget);
            if is_older(job, clock, self.limits.store_retention_ms) {
                budget -= expire_checkpoints(job, budget);
            }
            if budget < before || !job.results.changed.is_empty() {
                changed.push(*number);
            }
        }
        self.retention.has_grown |= !changed.is_empty();
        for number in changed {
            self.touch(now, number);
        }
        budget > 0
    }

    /// Returns whether it is done.
    fn expire_jobs(&mut self) -> bool {
        let sources = self.sources();
        let old = self.finished_since(0).rev().filter(|job| {
            is_older(job, &self.retention.clock, self.limits.job_retention_ms)
                && !job.has_files()
                && !sources.contains_key(&job.number())
        });
        let old: Vec<_> = old.map(Job::number).take(MAX_REMOVALS_PER_STEP).collect();
        for number in &old {
            self.remove(*number);
        }
        old.len() < MAX_REMOVALS_PER_STEP
    }

    fn bound_history(&mut self) {
        let limits = self.limits;
        let needed: BTreeSet<_> = self.sources().into_keys().collect();
        let is_history = |job: &Job| !job.has_files() && !needed.contains(&job.number());
        for number in self.excess(limits.finished_jobs, |job| usize::from(is_history(job))) {
            self.remove(number);
        }
        let bytes = |job: &Job| if is_history(job) { job.spec_bytes() } else { 0 };
        for number in self.excess(limits.finished_bytes, bytes) {
            self.trim(number, |job| {
                job.drop_spec();
                job.header_mut().is_spec_expired = true;
            });
        }
        let attempts = |job: &Job| {
            if is_history(job) {
                job.attempts.count().max(job.results.count())
            } else {
                job.attempts.count_recent()
            }
        };
        for number in self.excess(limits.finished_attempts, attempts) {
            self.trim(number, |job| {
                if is_history(job) {
                    job.attempts.clear();
                    job.results.clear();
                } else {
                    job.attempts.truncate(0, |_| true);
                }
            });
        }
    }

    /// Refuses a job with outputs or checkpoints if its owner has too many that are live or have such files.
    pub(super) fn check_file_bounds(&self, new: &Summary, spec: &JobSpec) -> Result<(), JobError> {
        let stores = |summary: &Summary, spec: &JobSpec| {
            !summary.outputs.is_empty() || spec.has_checkpoints()
        };
        if !stores(new, spec) {
            return Ok(());
        }
        let mut jobs = 1;
        let mut tasks = spec.count();
        let mut bytes = spec.bytes();
        for job in self.jobs.values().filter(|job| job.summary().owner == new.owner) {
            if job.has_files() || !job.is_finished() && stores(job.summary(), job.spec()) {
                jobs += 1;
                tasks += job.tasks.count().max(job.results.count());
                bytes += job.spec_bytes();
            }
        }
        let bounds = [
            ("jobs", jobs, self.limits.jobs_with_files),
            ("tasks", tasks, self.limits.tasks_with_files),
            ("bytes of lines and specifications in jobs", bytes, self.limits.bytes_with_files),
        ];
        match bounds.into_iter().find(|(_, count, limit)| count > limit) {
            Some((what, count, limit)) => Err(JobError::TooManyResults { what, count, limit }),
            None => Ok(()),
        }
    }

    fn trim(&mut self, number: u64, change: impl FnOnce(&mut Job)) {
        self.jobs.entry(number).and_modify(change);
        self.storage.touch(number);
    }

    /// The jobs whose `size` has to go for the sum to be at most `bound`.
    fn excess(&mut self, bound: usize, size: impl Fn(&Job) -> usize) -> Vec<u64> {
        let mut sum: usize = self.finished_since(0).map(&size).sum();
        let mut by_owner = BTreeMap::<&str, (usize, VecDeque<&Job>)>::new();
        for job in
            self.finished_since(0).rev().take_while(|_| sum > bound).filter(|job| size(job) > 0)
        {
            let (own, jobs) = by_owner.entry(&job.summary().owner).or_default();
            *own += size(job);
            jobs.push_back(job);
        }
        let mut excess = Vec::new();
        while sum > bound
            && excess.len() < MAX_REMOVALS_PER_STEP
            && let Some((own, jobs)) = by_owner.values_mut().max_by_key(|(own, _)| *own)
            && let Some(oldest) = jobs.pop_front()
        {
            *own -= size(oldest);
            sum -= size(oldest);
            excess.push(oldest.number());
        }
        self.retention.has_grown |= sum > bound;
        excess
    }

    pub(super) fn remove(&mut self, number: u64) {
        self.schedule(number, None);
        let Some(mut job) = self.jobs.remove(&number) else { return };
        job.result().inspect(|result| _ = self.finished.remove(&(result.finished_ms, number)));
        job.header().frameworks.iter().for_each(|id| _ = self.by_framework.remove(id));
        let name = job.summary().name.clone();
        self.by_name.entry(name.clone()).or_default().remove(&number);
        if self.by_name.get(&name).is_some_and(|namesakes| namesakes.is_empty()) {
            self.by_name.remove(&name);
        }
        job.drop_spec();
        job.attempts.clear();
        job.results.clear();
        self.uploads.take_new(Time::ZERO, &mut job);
        self.uploads.forget_job(number);
        self.storage.remove(job);
        self.changed.insert(number);
        self.wake_dependents(number);
    }
}
