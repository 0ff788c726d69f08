//! When the engine saves its [records](crate::records), and how a term begins with them.

use super::Engine;
use crate::{
    context::Now,
    expiry::ExpiryClock,
    job::{Header, Job},
    records::{COUNTER, json, parts, read_jobs, save, value_of},
};
use headroom_allocator_core::{
    effect::{AgentOrder, Effect},
    machine::State,
    record::{NotRestored, Record},
};
use headroom_types::ids::TaskHandle;
use std::collections::{BTreeMap, BTreeSet};

const CLOCK: &str = "job_counter/clock";
const CLOCK_SAVE_INTERVAL_MS: u64 = 600_000;
const RESTORED: &str = "job_counter/restored";
/// So many numbers may have been given out since a backup, and so many more for each second since its newest job.
const UNSEEN_NUMBERS: u64 = 1_000_000;
const UNSEEN_NUMBERS_PER_S: u64 = 10;

#[derive(Debug, Default)]
pub(super) struct Storage {
    pub(super) is_read_only: bool,
    pub(super) is_counter_unsaved: bool,
    /// What the stored clock of expiry says.
    saved_clock_ms: Option<u64>,
    /// The jobs that may have unsaved parts.
    touched: BTreeSet<u64>,
    removals: Vec<Record>,
    /// Exits that could not be saved, each with its acknowledgement once the core has made one.
    unsaved_exits: BTreeMap<TaskHandle, Option<Effect>>,
}

impl Storage {
    pub(super) fn touch(&mut self, number: u64) {
        self.touched.insert(number);
    }

    pub(super) fn note_exit(&mut self, handle: Option<TaskHandle>) {
        if let Some(handle) = handle.filter(|_| self.is_read_only) {
            self.unsaved_exits.entry(handle).or_default();
        }
    }

    pub(super) fn remove(&mut self, mut job: Job) {
        job.unsaved.header = false;
        save(&mut job, &mut self.removals);
        self.removals.push(Record::Job(format!("job/{}", job.number()), None));
    }
}

impl Engine {
    /// While the registry cannot be written, the engine decides nothing, and holds back the acknowledgements of exits.
    pub const fn set_read_only(&mut self, is_read_only: bool) {
        self.storage.is_read_only = is_read_only;
    }

    /// Adds the records of all changes since the last call to the effects that it has observed.
    pub fn save(&mut self, effects: &mut Vec<Effect>) {
        let storage = &mut self.storage;
        if storage.is_read_only {
            return effects.retain(|effect| {
                let Effect::Agent(_, AgentOrder::Acknowledge { task, .. }) = effect else {
                    return true;
                };
                storage
                    .unsaved_exits
                    .get_mut(task)
                    .map(|held| *held = Some(effect.clone()))
                    .is_none()
            });
        }
        let mut records = std::mem::take(&mut storage.removals);
        if std::mem::take(&mut storage.is_counter_unsaved) {
            records.push(Record::Job(COUNTER.to_owned(), Some(json(&self.last_number).into())));
        }
        for number in std::mem::take(&mut storage.touched) {
            self.jobs.entry(number).and_modify(|job| save(job, &mut records));
        }
        let clock = &self.retention.clock;
        let is_clock_due = match storage.saved_clock_ms {
            Some(saved_ms) => saved_ms.abs_diff(clock.trusted_ms()) >= CLOCK_SAVE_INTERVAL_MS,
            None => !records.is_empty(),
        };
        if is_clock_due {
            storage.saved_clock_ms = Some(clock.trusted_ms());
            records.push(Record::Job(CLOCK.to_owned(), Some(json(clock).into())));
        }
        effects.extend(records.into_iter().map(Effect::Persist));
        effects.extend(std::mem::take(&mut storage.unsaved_exits).into_values().flatten());
    }

    /// Takes the records that a term begins with, and which `state` has restored.
    ///
    /// # Errors
    /// A record is damaged.
    pub fn restore(
        &mut self,
        now: Now,
        state: &State,
        records: &[Record],
    ) -> Result<(), NotRestored> {
        let jobs = read_jobs(records)?;
        self.restore_clock(now, records, &jobs);
        let counter = Self::last_number(records);
        self.last_number = jobs.keys().copied().chain(counter).max().unwrap_or_default();
        let is_backup =
            records.iter().any(|it| matches!(it, Record::Job(key, Some(_)) if key == RESTORED));
        self.storage.removals.extend(is_backup.then(|| Record::Job(RESTORED.to_owned(), None)));
        for mut job in jobs.into_values() {
            // It may have finished, or have been cancelled, since the backup.
            if is_backup && job.is_live() && job.has_spec() {
                job.header_mut().is_paused = true;
                job.header_mut().is_from_backup = true;
            }
            self.restore_job(now, state, job);
        }
        self.retention.has_grown = true;
        Ok(())
    }

    /// Without a stored clock, the newest job says what time it has been.
    fn restore_clock(&mut self, now: Now, records: &[Record], jobs: &BTreeMap<u64, Job>) {
        let stored: Option<ExpiryClock> = value_of(records, CLOCK);
        self.storage.saved_clock_ms = stored.map(|clock| clock.trusted_ms());
        let last_ms =
            |job: &Job| job.result().map_or(job.header().submitted_ms, |it| it.finished_ms);
        let newest_ms = jobs.values().map(last_ms).max().unwrap_or(now.unix_ms);
        self.retention.clock = stored.unwrap_or_else(|| ExpiryClock::starting_at(newest_ms));
        self.retention.clock.tick(now.time, now.unix_ms);
    }

    /// What to add to the records of a backup when it replaces those that were `found`.
    #[must_use]
    pub fn records_for_restore(backup: &[Record], found: &[Record], now_ms: u64) -> [Record; 2] {
        let headers = parts(backup, "job")
            .into_values()
            .filter_map(|json| serde_json::from_str::<Header>(json).ok());
        let newest_ms = headers.map(|header| header.submitted_ms).max().unwrap_or(now_ms);
        let unseen =
            UNSEEN_NUMBERS + now_ms.saturating_sub(newest_ms) / 1_000 * UNSEEN_NUMBERS_PER_S;
        let last =
            Self::last_number(found).max(Some(Self::last_number(backup).unwrap_or(0) + unseen));
        [(COUNTER, json(&last.unwrap_or(0).next_multiple_of(1_000))), (RESTORED, json(&true))]
            .map(|(key, value)| Record::Job(key.to_owned(), Some(value.into())))
    }

    fn last_number(records: &[Record]) -> Option<u64> {
        value_of(records, COUNTER)
    }

    fn restore_job(&mut self, now: Now, state: &State, mut job: Job) {
        let (number, header) = (job.number(), job.header());
        self.last_sequence = self.last_sequence.max(header.sequence);
        self.by_name.entry(header.summary.name.clone()).or_default().insert(number);
        self.by_framework.extend(header.frameworks.iter().map(|id| (*id, number)));
        job.framework =
            header.frameworks.last().copied().filter(|id| state.frameworks.contains_key(id));
        let finished_ms = job.result().map(|result| result.finished_ms);
        self.uploads.restore(&self.retention.clock, &mut job);
        self.jobs.insert(number, job);
        if let Some(finished_ms) = finished_ms {
            self.finished.insert((finished_ms, number));
        } else {
            self.unfinished.insert(number);
            self.set_attached(now, number, false, true);
            self.touch(now, number);
        }
    }
}
