//! The engine's records in the registry. All values are JSON.
//!
//! | key | value |
//! |---|---|
//! | `job_counter/last` | the last number |
//! | `job_counter/restored` | `true`, from the restore of a backup until the next leader has paused the jobs |
//! | `job_counter/clock` | the clock of expiry |
//! | `job/NUMBER` | the [`Header`] |
//! | `job_spec/NUMBER-PART` | a string with a part of the [`JobSpec`]'s JSON |
//! | `job_tasks/NUMBER-SEGMENT` | the progress of up to 128 tasks; missing while they only wait |
//! | `job_attempts/NUMBER-SEGMENT` | up to 32 attempts |
//! | `job_results/NUMBER-SEGMENT` | up to 16 results, by their numbers |
//! | `job_lines/NUMBER-FIRST` | the rows from this one on |

use super::Engine;
use crate::{
    attempt::Attempt,
    context::Now,
    expiry::ExpiryClock,
    job::{Header, Job, Unsaved},
    results::TaskResult,
    spec::JobSpec,
};
use headroom_allocator_core::{
    effect::{AgentOrder, Effect},
    ids::TaskHandle,
    machine::State,
    record::{NotRestored, Record},
};
use serde::{Serialize, de::DeserializeOwned};
use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error,
};

/// Bytes of lines in one record. JSON can make six of one, and a line can add its own length.
const LINES_PART_BYTES: usize = 24 << 10;
/// Bytes of a specification in one record. Quoting it can make two of one.
const SPEC_PART_BYTES: usize = 96 << 10;
const COUNTER: &str = "job_counter/last";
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

/// What an earlier release has stored in another format, converted.
#[derive(Debug, Default)]
pub struct Earlier {
    /// A finished job is saved in the present format only when it changes.
    pub jobs: Vec<Job>,
    /// By job and segment.
    pub attempts: BTreeMap<(u64, usize), Vec<Attempt>>,
}

/// Whether a record of a job or of its attempts is one of registry format 6.
#[must_use]
pub fn is_earlier_format(json: &str) -> bool {
    json.starts_with('"')
}

fn json(value: &impl Serialize) -> String {
    // Nothing here has a key that JSON cannot write.
    serde_json::to_string(value).unwrap_or_default()
}

/// The lines of each record, by the position of the first.
fn line_parts(lines: &[String]) -> BTreeMap<usize, &[String]> {
    let (mut parts, mut first) = (BTreeMap::new(), 0);
    while first < lines.len() {
        let mut bytes = 0;
        let has_space = |line: &&String| {
            bytes += line.len() + 1;
            bytes - line.len() <= LINES_PART_BYTES
        };
        let count = lines[first..].iter().take_while(has_space).count();
        parts.insert(first, &lines[first..first + count]);
        first += count;
    }
    parts
}

fn save(job: &mut Job, records: &mut Vec<Record>) {
    let number = job.number();
    let mut put = |kind: &str, part: usize, value: Option<String>| {
        records.push(Record::Job(format!("job_{kind}/{number}-{part}"), value.map(Into::into)));
    };
    if std::mem::take(&mut job.unsaved.spec) {
        let text = if job.has_spec() { json(&**job.spec()) } else { String::new() };
        let (mut rest, mut parts) = (text.as_str(), 0);
        while !rest.is_empty() {
            let (part, later) = rest.split_at(rest.floor_char_boundary(SPEC_PART_BYTES));
            put("spec", parts, Some(json(&part)));
            rest = later;
            parts += 1;
        }
        (parts..std::mem::replace(&mut job.unsaved.spec_parts, parts))
            .for_each(|part| put("spec", part, None));
    }
    if let Some(former) = job.unsaved.former_rows.take() {
        line_parts(&former).into_keys().for_each(|first| put("lines", first, None));
        line_parts(job.rows())
            .into_iter()
            .for_each(|(first, lines)| put("lines", first, Some(json(&lines))));
    }
    for segment in std::mem::take(&mut job.tasks.unsaved) {
        put("tasks", segment, job.tasks.segment(segment).as_ref().map(json));
    }
    for segment in std::mem::take(&mut job.attempts.unsaved) {
        put(
            "attempts",
            segment,
            Some(job.attempts.segment(segment)).filter(|it| !it.is_empty()).as_ref().map(json),
        );
    }
    for segment in std::mem::take(&mut job.results.unsaved) {
        let results = job.results.segment(segment);
        put("results", segment, (!results.is_empty()).then(|| json(&results)));
    }
    if std::mem::take(&mut job.unsaved.header) {
        records.push(Record::Job(format!("job/{number}"), Some(json(job.header()).into())));
    }
}

/// The records of one kind, by job and part.
fn parts<'a>(records: &'a [Record], kind: &str) -> BTreeMap<(u64, usize), &'a str> {
    let part = |record: &'a Record| {
        let Record::Job(key, Some(json)) = record else { return None };
        let name = key.strip_prefix(kind)?.strip_prefix('/')?;
        let (number, part) = name.split_once('-').unwrap_or((name, "0"));
        Some(((number.parse().ok()?, part.parse().ok()?), &**json))
    };
    records.iter().filter_map(part).collect()
}

fn value_of<T: DeserializeOwned>(records: &[Record], wanted: &str) -> Option<T> {
    records.iter().find_map(|record| match record {
        Record::Job(key, Some(json)) if key == wanted => serde_json::from_str(json).ok(),
        _ => None,
    })
}

/// Reads each record of one kind.
fn read_each(
    records: &[Record],
    kind: &str,
    mut read: impl FnMut((u64, usize), &str) -> Result<(), Box<dyn Error>>,
) -> Result<(), NotRestored> {
    parts(records, kind).into_iter().try_for_each(|(key, json)| {
        read(key, json).map_err(|error| NotRestored {
            key: format!("{kind}/{}", key.0),
            problem: error.to_string(),
        })
    })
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
        earlier: Earlier,
    ) -> Result<(), NotRestored> {
        let Earlier { jobs, mut attempts } = earlier;
        let mut jobs: BTreeMap<_, _> = jobs.into_iter().map(|job| (job.number(), job)).collect();
        let mut specs = BTreeMap::<u64, (String, usize)>::new();
        read_each(records, "job_spec", |(number, _), json| {
            let (text, parts) = specs.entry(number).or_default();
            text.push_str(&serde_json::from_str::<String>(json)?);
            *parts += 1;
            Ok(())
        })?;
        read_each(records, "job", |(number, _), json| {
            if !is_earlier_format(json) {
                let (text, spec_parts) =
                    specs.remove(&number).unwrap_or_else(|| ("{}".to_owned(), 0));
                let mut job = Job::new(
                    serde_json::from_str::<Header>(json)?,
                    serde_json::from_str::<JobSpec>(&text)?,
                );
                job.unsaved = Unsaved { spec_parts, ..Unsaved::default() };
                jobs.insert(number, job);
            }
            Ok(())
        })?;
        read_each(records, "job_tasks", |(number, _), json| {
            let job = jobs.get_mut(&number).ok_or("its job has no record")?;
            Ok(job.tasks.restore(serde_json::from_str(json)?).ok_or("its job has no such tasks")?)
        })?;
        read_each(records, "job_attempts", |key @ (number, segment), json| {
            let mut segment_attempts: Vec<Attempt> =
                attempts.remove(&key).map_or_else(|| serde_json::from_str(json), Ok)?;
            let job = jobs.get_mut(&number).ok_or("its job has no record")?;
            job.migrate_verdicts(&mut segment_attempts);
            job.attempts.restore(segment, segment_attempts);
            Ok(())
        })?;
        read_each(records, "job_results", |(number, _), json| {
            let job = jobs.get_mut(&number).ok_or("its job has no record")?;
            for (number, result) in serde_json::from_str::<BTreeMap<usize, TaskResult>>(json)? {
                job.results.insert(number, result);
            }
            Ok(())
        })?;
        self.restore_clock(now, records, &jobs);
        let mut lines = BTreeMap::<u64, Vec<String>>::new();
        read_each(records, "job_lines", |(number, _), json| {
            lines.entry(number).or_default().extend(serde_json::from_str::<Vec<String>>(json)?);
            Ok(())
        })?;
        let counter = Self::last_number(records);
        self.last_number = jobs.keys().copied().chain(counter).max().unwrap_or_default();
        let is_backup =
            records.iter().any(|it| matches!(it, Record::Job(key, Some(_)) if key == RESTORED));
        self.storage.removals.extend(is_backup.then(|| Record::Job(RESTORED.to_owned(), None)));
        for (number, mut job) in jobs {
            // It may have finished, or have been cancelled, since the backup.
            if is_backup && job.is_live() && job.has_spec() {
                job.header_mut().is_paused = true;
                job.header_mut().is_from_backup = true;
            }
            job.migrate_verdict_of_result();
            job.set_rows(lines.remove(&number).unwrap_or_default().into());
            job.unsaved.former_rows = None;
            self.restore_job(now, state, job);
        }
        self.migrate_inputs();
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
        job.migrate_results(self.limits.store_retention_ms);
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
