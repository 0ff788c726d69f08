//! How long finished jobs are kept, and how much of them. At a bound, the user who has the most gives something up, so
//! that nobody can push out the jobs of others.

use super::Engine;
use crate::job::Job;
use std::collections::{BTreeMap, VecDeque};

const KEPT_MS: u64 = 30 * 24 * 3_600_000;
const MAX_FINISHED_JOBS: usize = 20_000;
/// Maximum size of their specifications and rows. A job without them keeps its attempts, and cannot be retried.
const MAX_FINISHED_BYTES: usize = 64 << 20;
/// Maximum number of their attempts. A job without them keeps its result.
const MAX_FINISHED_ATTEMPTS: usize = 250_000;
/// A clock that gains so much between two steps may be wrong. For a day's steps, nothing expires by it.
const CLOCK_JUMP_MS: u64 = 3_600_000;
const STEPS_AFTER_JUMP: u32 = 86_400;
/// Bounds the records of one step, for each bound.
const MAX_REMOVALS_PER_STEP: usize = 100;

#[derive(Debug, Default)]
pub(super) struct Retention {
    /// Whether a bound may be exceeded.
    pub(super) has_grown: bool,
    last_step_ms: Option<u64>,
    steps_without_expiry: u32,
}

impl Engine {
    /// Removes what is too old or too much. Call it once a step.
    pub fn expire(&mut self, now_ms: u64) {
        let retention = &mut self.retention;
        let last_ms = retention.last_step_ms.replace(now_ms).unwrap_or(now_ms);
        retention.steps_without_expiry = match now_ms > last_ms + CLOCK_JUMP_MS {
            true => STEPS_AFTER_JUMP,
            false => retention.steps_without_expiry.saturating_sub(1),
        };
        let expires = retention.steps_without_expiry == 0;
        let is_old = |(finished_ms, _): &&(u64, u64)| expires && now_ms > finished_ms + KEPT_MS;
        let sources = std::cell::LazyCell::new(|| self.sources());
        let old =
            self.finished.iter().take_while(is_old).filter(|(_, number)| !sources.contains(number));
        for (_, number) in old.take(MAX_REMOVALS_PER_STEP).copied().collect::<Vec<_>>() {
            self.remove(number);
        }
        if !std::mem::take(&mut self.retention.has_grown) {
            return;
        }
        for number in self.excess(MAX_FINISHED_JOBS, |_| 1) {
            self.remove(number);
        }
        for number in self.excess(MAX_FINISHED_BYTES, Job::spec_bytes) {
            self.trim(number, |job| {
                job.drop_spec();
                job.header_mut().is_spec_expired = true;
            });
        }
        for number in self.excess(MAX_FINISHED_ATTEMPTS, |job| job.attempts.count()) {
            self.trim(number, |job| job.attempts.truncate(0));
        }
    }

    fn trim(&mut self, number: u64, change: impl FnOnce(&mut Job)) {
        self.jobs.entry(number).and_modify(change);
        self.storage.touch(number);
    }

    /// The jobs whose `size` has to go for the sum to be at most `bound`.
    fn excess(&mut self, bound: usize, size: fn(&Job) -> usize) -> Vec<u64> {
        let mut sum: usize = self.finished_since(0).map(size).sum();
        let mut by_owner = BTreeMap::<&str, (usize, VecDeque<&Job>)>::new();
        for job in
            self.finished_since(0).rev().take_while(|_| sum > bound).filter(|job| size(job) > 0)
        {
            let (own, jobs) = by_owner.entry(&job.summary().owner).or_default();
            *own += size(job);
            jobs.push_back(job);
        }
        // Stored results go with their job's record, so that comes last.
        for (_, jobs) in by_owner.values_mut() {
            jobs.make_contiguous().sort_by_cached_key(|job| job.has_stored_results());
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
        self.uploads.forget_job(number);
        job.drop_spec();
        job.attempts.truncate(0);
        self.storage.remove(job);
        self.changed.insert(number);
        self.wake_dependents(number);
    }
}
