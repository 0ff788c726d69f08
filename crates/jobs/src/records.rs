//! The records of jobs in the registry. All values are JSON.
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

use crate::{
    job::{Header, Job, Unsaved},
    results::TaskResult,
    spec::JobSpec,
};
use headroom_allocator_core::record::{NotRestored, Record};
use serde::{Serialize, de::DeserializeOwned};
use std::{collections::BTreeMap, error::Error};

/// Bytes of lines in one record. JSON can make six of one, and a line can add its own length.
const LINES_PART_BYTES: usize = 24 << 10;
/// Bytes of a specification in one record. Quoting it can make two of one.
const SPEC_PART_BYTES: usize = 96 << 10;
/// The key of the last number that a job has got.
pub const COUNTER: &str = "job_counter/last";

pub(crate) fn json(value: &impl Serialize) -> String {
    // Nothing here has a key that JSON cannot write.
    serde_json::to_string(value).unwrap_or_default()
}

/// The lines of each record, by the position of the first.
fn line_parts(lines: &[String]) -> BTreeMap<usize, &[String]> {
    let mut parts = BTreeMap::new();
    let mut first = 0;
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

/// Adds the records of a job's parts that have changed since the last call.
pub fn save(job: &mut Job, records: &mut Vec<Record>) {
    let number = job.number();
    let mut put = |kind: &str, part: usize, value: Option<String>| {
        records.push(Record::Job(format!("job_{kind}/{number}-{part}"), value.map(Into::into)));
    };
    if std::mem::take(&mut job.unsaved.spec) {
        let text = if job.has_spec() { json(&**job.spec()) } else { String::new() };
        let mut rest = text.as_str();
        let mut parts = 0;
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
pub(crate) fn parts<'a>(records: &'a [Record], kind: &str) -> BTreeMap<(u64, usize), &'a str> {
    let part = |record: &'a Record| {
        let Record::Job(key, Some(json)) = record else { return None };
        let name = key.strip_prefix(kind)?.strip_prefix('/')?;
        let (number, part) = name.split_once('-').unwrap_or((name, "0"));
        Some(((number.parse().ok()?, part.parse().ok()?), &**json))
    };
    records.iter().filter_map(part).collect()
}

pub(crate) fn value_of<T: DeserializeOwned>(records: &[Record], wanted: &str) -> Option<T> {
    records.iter().find_map(|record| match record {
        Record::Job(key, Some(json)) if key == wanted => serde_json::from_str(json).ok(),
        _ => None,
    })
}

/// Reads each record of one kind.
pub(crate) fn read_each(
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

/// The JSON of each job's specification, and the number of its records.
pub(crate) fn read_specs(
    records: &[Record],
) -> Result<BTreeMap<u64, (String, usize)>, NotRestored> {
    let mut specs = BTreeMap::<u64, (String, usize)>::new();
    read_each(records, "job_spec", |(number, _), json| {
        let (text, parts) = specs.entry(number).or_default();
        text.push_str(&serde_json::from_str::<String>(json)?);
        *parts += 1;
        Ok(())
    })?;
    Ok(specs)
}

/// All jobs by their numbers. None of them has an unsaved part.
pub(crate) fn read_jobs(records: &[Record]) -> Result<BTreeMap<u64, Job>, NotRestored> {
    let mut specs = read_specs(records)?;
    let mut lines = BTreeMap::<u64, Vec<String>>::new();
    read_each(records, "job_lines", |(number, _), json| {
        lines.entry(number).or_default().extend(serde_json::from_str::<Vec<String>>(json)?);
        Ok(())
    })?;
    let mut jobs = BTreeMap::new();
    read_each(records, "job", |(number, _), json| {
        let (text, spec_parts) = specs.remove(&number).unwrap_or_else(|| ("{}".to_owned(), 0));
        let mut job = Job::new(
            serde_json::from_str::<Header>(json)?,
            serde_json::from_str::<JobSpec>(&text)?,
        );
        job.set_rows(lines.remove(&number).unwrap_or_default().into());
        job.unsaved = Unsaved { spec_parts, ..Unsaved::default() };
        jobs.insert(number, job);
        Ok(())
    })?;
    read_each(records, "job_tasks", |(number, _), json| {
        let job = jobs.get_mut(&number).ok_or("its job has no record")?;
        Ok(job.tasks.restore(serde_json::from_str(json)?).ok_or("its job has no such tasks")?)
    })?;
    read_each(records, "job_attempts", |(number, segment), json| {
        let job = jobs.get_mut(&number).ok_or("its job has no record")?;
        job.attempts.restore(segment, serde_json::from_str(json)?);
        Ok(())
    })?;
    read_each(records, "job_results", |(number, _), json| {
        let job = jobs.get_mut(&number).ok_or("its job has no record")?;
        for (number, result) in serde_json::from_str::<BTreeMap<usize, TaskResult>>(json)? {
            job.results.insert(number, result);
        }
        Ok(())
    })?;
    Ok(jobs)
}
