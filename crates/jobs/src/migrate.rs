//! Converts the JSON records of jobs of earlier formats. The allocator's `migrate` runs this once, and says which format
//! had what.

mod results;

pub(crate) use results::expire_missing;

use crate::{
    attempt::Attempt,
    job::{Dependency, Job, Status},
    judge,
    records::{json, read_each, read_jobs, read_specs, save},
    spec::{JobSpec, TaskSpec},
};
use headroom_allocator_core::record::{NotRestored, Record};
use serde::Deserialize;
use std::collections::BTreeMap;

/// The fields that a job's header no longer has.
#[derive(Default, Deserialize)]
#[serde(default)]
struct OldHeader {
    /// Format 9 has renamed it to `dependencies`.
    waits_for: Vec<Dependency>,
    /// It is false up to format 8.
    has_result_records: bool,
}

/// The fields that a job's specification no longer has.
#[derive(Default, Deserialize)]
#[serde(default)]
struct OldSpec {
    /// Format 8 named here the jobs whose results a job takes.
    inputs_from: Vec<u64>,
}

/// Returns the records that change. A result without a stored expiry is kept for `retention_ms` after its exit.
///
/// # Errors
/// A record is damaged.
pub fn changes(records: &[Record], retention_ms: u64) -> Result<Vec<Record>, NotRestored> {
    let mut jobs = read_jobs(records)?;
    let old_results = results::in_attempts(records)?;
    let specs = read_specs(records)?;
    read_each(records, "job", |(number, _), text| {
        let header: OldHeader = serde_json::from_str(text)?;
        let spec: OldSpec =
            serde_json::from_str(specs.get(&number).map_or("{}", |(text, _)| text))?;
        let source = |number| Dependency::on_results(number, jobs.get(&number));
        let sources: Vec<_> = spec.inputs_from.into_iter().map(source).collect();
        let job = jobs.get_mut(&number).ok_or("it has no job")?;
        if !header.waits_for.is_empty() {
            job.header_mut().dependencies = header.waits_for;
        }
        for source in sources {
            source.add_to(&mut job.header_mut().dependencies);
            job.unsaved.spec = true;
        }
        if !header.has_result_records {
            results::add(job, &old_results, retention_ms);
        }
        add_verdict_to_result(job);
        Ok(())
    })?;
    let mut changes = attempts_with_verdicts(records, &jobs)?;
    for job in jobs.values_mut() {
        save(job, &mut changes);
    }
    Ok(changes)
}

/// Up to format 12, attempts had no verdict.
fn add_verdict(spec: &JobSpec, attempt: &mut Attempt) {
    match spec.position(&attempt.task_id) {
        Some(position) => judge::complete(attempt, spec.task(position)),
        None => judge::complete(attempt, &TaskSpec::default()),
    }
}

fn add_verdict_to_result(job: &mut Job) {
    let Some(mut result) = job.result().cloned() else { return };
    let Some(attempt) = &mut result.attempt else { return };
    let before = attempt.verdict;
    add_verdict(job.spec(), attempt);
    if attempt.verdict != before {
        job.header_mut().status = Status::Finished(Box::new(result));
    }
}

fn attempts_with_verdicts(
    records: &[Record],
    jobs: &BTreeMap<u64, Job>,
) -> Result<Vec<Record>, NotRestored> {
    let mut changes = Vec::new();
    read_each(records, "job_attempts", |(number, segment), text| {
        let job = jobs.get(&number).ok_or("its job has no record")?;
        let before: Vec<Attempt> = serde_json::from_str(text)?;
        let mut attempts = before.clone();
        for attempt in &mut attempts {
            add_verdict(job.spec(), attempt);
        }
        if attempts != before {
            let key = format!("job_attempts/{number}-{segment}");
            changes.push(Record::Job(key, Some(json(&attempts).into())));
        }
        Ok(())
    })?;
    Ok(changes)
}

#[cfg(test)]
mod tests;
