//! How long finished jobs are kept, and how much of them. The registry holds them all, so they need bounds.

use super::{JobTable, entry::Entry, storage::Key};
use std::{collections::BTreeSet, sync::Arc};

const KEPT_MS: u64 = 30 * 24 * 3_600_000;
/// Maximum number of finished jobs. The oldest go first.
const MAX_FINISHED_JOBS: usize = 20_000;
/// Maximum size of their descriptions and lines.
const MAX_FINISHED_BYTES: usize = 64 << 20;
/// Maximum number of attempts of all finished jobs. The oldest jobs lose theirs, and keep their results.
const MAX_FINISHED_ATTEMPTS: usize = 250_000;
/// A job keeps so many attempts for each of its tasks, and at least [`LEAST_ATTEMPTS`].
const ATTEMPTS_PER_TASK: usize = 4;
const LEAST_ATTEMPTS: usize = 1_024;
/// A clock that gains so much between two steps may be wrong. For a day's steps, nothing expires by it.
const CLOCK_JUMP_MS: u64 = 3_600_000;
const STEPS_AFTER_JUMP: u32 = 86_400;
/// Bounds the records of one step.
const MAX_REMOVALS_PER_STEP: usize = 100;

#[derive(Debug, Default)]
pub(super) struct Retention {
    bytes: usize,
    attempts: usize,
    /// The finished jobs that have attempts, by the time when they finished.
    with_attempts: BTreeSet<(u64, u64)>,
    last_step_ms: Option<u64>,
    steps_without_expiry: u32,
}

fn bytes_of(entry: &Entry) -> usize {
    entry.stored.description.len() + entry.lines.iter().map(String::len).sum::<usize>()
}

fn place_of(entry: &Entry) -> Option<(u64, u64)> {
    Some((entry.record().finished_ms?, entry.record().number))
}

impl JobTable {
    pub(super) fn list_finished(&mut self, number: u64) {
        let Some(entry) = self.jobs.get(&number) else { return };
        let Some(place) = place_of(entry) else { return };
        self.finished.insert(place);
        self.retention.with_attempts.insert(place);
        self.retention.bytes += bytes_of(entry);
        self.retention.attempts += entry.attempts.count();
    }

    pub(super) fn unlist_finished(&mut self, number: u64) {
        let Some(entry) = self.jobs.get(&number) else { return };
        let Some(place) = place_of(entry).filter(|place| self.finished.remove(place)) else {
            return;
        };
        self.retention.with_attempts.remove(&place);
        self.retention.bytes -= bytes_of(entry);
        self.retention.attempts -= entry.attempts.count();
    }

    pub(super) fn attempt_added(&mut self, number: u64) {
        let Some(entry) = self.jobs.get(&number) else { return };
        self.retention.attempts += usize::from(entry.is_finished());
        let tasks = entry.record().counts.map_or(0, |counts| counts.total as usize);
        self.drop_attempts(number, LEAST_ATTEMPTS.max(tasks * ATTEMPTS_PER_TASK));
    }

    fn drop_attempts(&mut self, number: u64, kept: usize) {
        let Some(entry) = self.jobs.get_mut(&number) else { return };
        let before = entry.attempts.count();
        while entry.attempts.count() > kept
            && let Some(segment) = entry.attempts.drop_oldest()
        {
            self.unsaved.insert(Key::Attempts(number, segment));
        }
        if entry.is_finished() {
            self.retention.attempts -= before - entry.attempts.count();
        }
    }

    /// Removes what is too old or too much. Call it once a step, before [`Self::observe`].
    pub fn expire(&mut self, now_ms: u64) {
        let retention = &mut self.retention;
        let last_ms = retention.last_step_ms.replace(now_ms).unwrap_or(now_ms);
        retention.steps_without_expiry = match now_ms > last_ms + CLOCK_JUMP_MS {
            true => STEPS_AFTER_JUMP,
            false => retention.steps_without_expiry.saturating_sub(1),
        };
        for _ in 0..MAX_REMOVALS_PER_STEP {
            let Retention { bytes, attempts, steps_without_expiry, .. } = self.retention;
            let Some(&(finished_ms, oldest)) = self.finished.first() else { return };
            let is_old = steps_without_expiry == 0 && now_ms > finished_ms + KEPT_MS;
            if is_old || bytes > MAX_FINISHED_BYTES || self.finished.len() > MAX_FINISHED_JOBS {
                self.remove(oldest);
            } else if attempts > MAX_FINISHED_ATTEMPTS
                && let Some((_, oldest)) = self.retention.with_attempts.pop_first()
            {
                self.drop_attempts(oldest, 0);
            } else {
                return;
            }
        }
    }

    fn remove(&mut self, number: u64) {
        self.drop_attempts(number, 0);
        self.unlist_finished(number);
        self.set_lines(number, Arc::default());
        let Some(entry) = self.jobs.remove(&number) else { return };
        for id in entry.frameworks() {
            self.by_framework.remove(&id);
        }
        let name = &entry.record().name;
        self.by_name.entry(name.clone()).or_default().retain(|other| *other != number);
        if self.by_name.get(name).is_some_and(Vec::is_empty) {
            self.by_name.remove(name);
        }
        self.touch(number);
    }
}
