//! Reads the jobs of registry formats up to 6. Those kept a job's specification and progress in one protobuf message:
//! in its framework's record while it was live, and from format 6 on in a record of its own afterwards.
//!
//! | what may fail | what follows |
//! |---|---|
//! | the allocator, before its first commit | nothing has changed, and the next one converts the same records |
//! | the allocator, later | all live jobs were saved in that commit; an earlier release refuses to lead |

use super::{
    records::KINDS,
    spec::{self, dependency_in},
};
use crate::convert::{Wrong, wrong};
use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use flate2::read::GzDecoder;
use headroom_allocator_core::{
    command::FrameworkInfo,
    ids::FrameworkId,
    machine::State,
    record::{NotRestored, Record},
    tasks::TaskState,
};
use headroom_jobs::{
    attempt::{Attempt, Usage},
    engine::{Earlier, Submission, is_earlier_format},
    job::{Counts, Header, Job, JobResult, Status, Summary},
    kinds::batch,
    spec::{Former, Kind},
    task::{Cron, Failures, Learned, Outcome, Phase, Stop, Task},
};
use headroom_proto::{
    jobs::{COMPOSE_PREFIX, GANG_PREFIX, RUN_PREFIX},
    v1,
};
use prost::Message as _;
use std::{collections::BTreeMap, error::Error, io::Read as _};

/// Maximum size of a description before it was compressed.
const MAX_DESCRIPTION_BYTES: u64 = 256 << 10;
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
/// Beside a [`v1::JobTaskEnd`], in the byte of an array's task.
const OUTDATED: u8 = 0x80;
const NEVER_LAUNCHED: u8 = 0x40;

/// The record `job/NUMBER` of format 6.
#[derive(Clone, PartialEq, prost::Message)]
struct Stored {
    #[prost(message, required, tag = "1")]
    record: v1::JobRecord,
    #[prost(uint64, repeated, tag = "2")]
    frameworks: Vec<u64>,
    /// Empty while it has a framework.
    #[prost(bytes = "vec", tag = "3")]
    description: Vec<u8>,
    #[prost(uint64, tag = "4")]
    sequence: u64,
    #[prost(string, repeated, tag = "5")]
    inputs: Vec<String>,
    #[prost(uint64, tag = "6")]
    request_id: u64,
}

/// For each task, the handles of its attempts.
type Handles = BTreeMap<String, Vec<u64>>;

pub(super) fn earlier(state: &State, records: &[Record]) -> Result<Earlier, NotRestored> {
    let mut earlier = Earlier::default();
    let mut handles = BTreeMap::<u64, Handles>::new();
    each(records, "job_attempts/", |name, mut bytes| {
        let (number, segment) = name.split_once('-').ok_or("it names no segment")?;
        let (number, mut attempts) = (number.parse()?, Vec::new());
        while !bytes.is_empty() {
            let attempt = attempt_in(v1::TaskAttempt::decode_length_delimited(&mut bytes)?)?;
            let of_task =
                handles.entry(number).or_default().entry(attempt.task_id.clone()).or_default();
            of_task.extend(attempt.handle.map(|handle| handle.number()));
            attempts.push(attempt);
        }
        earlier.attempts.insert((number, segment.parse()?), attempts);
        Ok(())
    })?;
    each(records, "job/", |_, bytes| {
        let stored = Stored::decode(bytes)?;
        let handles = handles.remove(&stored.record.number).unwrap_or_default();
        earlier.jobs.push(recorded(state, stored, &handles)?);
        Ok(())
    })?;
    Ok(earlier)
}

fn each(
    records: &[Record],
    kind: &str,
    mut read: impl FnMut(&str, &[u8]) -> Result<(), Box<dyn Error>>,
) -> Result<(), NotRestored> {
    for record in records {
        if let Record::Job(key, Some(json)) = record
            && let Some(name) = key.strip_prefix(kind).filter(|_| is_earlier_format(json))
        {
            let mut decoded = || read(name, &BASE64.decode(serde_json::from_str::<&str>(json)?)?);
            decoded()
                .map_err(|error| NotRestored { key: key.clone(), problem: error.to_string() })?;
        }
    }
    Ok(())
}

fn attempt_in(wire: v1::TaskAttempt) -> Result<Attempt, Box<dyn Error>> {
    let v1::TaskAttempt {
        started_ms,
        exit_code,
        signal,
        cpu_seconds,
        peak_memory_mib,
        memory_kills,
        results_expire_ms,
        ..
    } = wire;
    let state = TaskState::try_from(wire.state)?;
    Ok(Attempt {
        handle: wire.start_id.parse().ok(),
        agent: wire.agent_id.parse().ok(),
        hostname: wire.hostname,
        container_id: wire.container_id,
        reason: wire.reason.into(),
        message: wire.message,
        usage: Usage { cpu_seconds, peak_memory_mib, memory_kills, cpu_wait_seconds: None },
        started_ms,
        exit_code,
        signal,
        results_expire_ms,
        ..Attempt::new(
            wire.task_id,
            wire.framework_id.parse()?,
            state,
            wire.finished_ms.unwrap_or(0),
        )
    })
}

fn recorded(state: &State, stored: Stored, handles: &Handles) -> Result<Job, Box<dyn Error>> {
    let Stored { record, frameworks, description, sequence, inputs, request_id } = stored;
    let frameworks: Vec<_> = frameworks.into_iter().map(FrameworkId::from_number).collect();
    let live = frameworks
        .last()
        .and_then(|id| state.frameworks.get(id))
        .filter(|_| !record.state().is_final());
    let description = decode(live.map_or(&description, |framework| &framework.info.job))?;
    let kind =
        KINDS.iter().find(|(_, wire)| *wire == record.kind()).map_or(Kind::Task, |(kind, _)| *kind);
    let prefix = match kind {
        Kind::Compose => COMPOSE_PREFIX,
        Kind::Gang => GANG_PREFIX,
        _ => RUN_PREFIX,
    };
    let outcome = match record.state() {
        v1::JobState::Succeeded => Some(Outcome::Succeeded),
        v1::JobState::Failed => Some(Outcome::Failed),
        v1::JobState::Cancelled => Some(Outcome::Cancelled),
        _ => None,
    };
    let (result, v1::JobCounts { total, succeeded, failed, cancelled, .. }) =
        (record.result.clone(), record.counts.unwrap_or_default());
    let status = match outcome {
        Some(outcome) => Status::Finished(Box::new(JobResult {
            outcome,
            finished_ms: record.finished_ms.unwrap_or(0),
            counts: Counts { total, running: 0, succeeded, failed, cancelled },
            attempt: result
                .clone()
                .and_then(|result| result.attempt)
                .map(|it| attempt_in(*it))
                .transpose()?,
        })),
        None if record.state() == v1::JobState::Cancelling => Status::Cancelling,
        None => Status::Live,
    };
    let v1::JobRecord {
        number,
        name,
        owner,
        user,
        principal,
        role,
        command,
        priority,
        labels,
        outputs,
        ..
    } = record;
    let framework_name =
        description.as_ref().map_or_else(|| format!("{prefix}{name}"), |it| it.name.clone());
    let header = Header {
        number,
        summary: Summary {
            name,
            kind,
            owner,
            framework_name,
            user,
            principal,
            role,
            priority,
            command,
            labels,
            outputs,
            optional_outputs: Vec::new(),
            inputs,
            request_id,
            ..Summary::default()
        },
        status,
        sequence,
        frameworks,
        submitted_ms: record.submitted_ms,
        started_ms: record.started_ms,
        cancelled_by: record.cancelled_by,
        reported_exit_code: result.map(|result| result.exit_code),
        ..Header::default()
    };
    Ok(convert(header, description, handles)?)
}

/// The job of a framework that has no record. `None`: it is no job.
pub(super) fn unrecorded(info: &FrameworkInfo, operator: &str) -> Result<Option<Job>, Wrong> {
    if spec::name_of(info).is_none() {
        return Ok(None);
    }
    let description = decode(&info.job)?;
    let submitter = description
        .as_ref()
        .and_then(|it| it.job.as_ref())
        .map_or(&info.user, |job| &job.submitter);
    let owner = [&info.principal, submitter]
        .into_iter()
        .find(|name| !name.is_empty())
        .map_or(operator, |name| name);
    let Submission { summary, .. } =
        spec::submission(owner.to_owned(), description.clone().unwrap_or_default(), info)?;
    convert(Header { summary, ..Header::default() }, description, &Handles::new()).map(Some)
}

fn decode(stored: &[u8]) -> Result<Option<v1::FrameworkInfo>, Wrong> {
    let mut plain = Vec::new();
    let stored = if stored.starts_with(&GZIP_MAGIC) {
        let read = GzDecoder::new(stored).take(MAX_DESCRIPTION_BYTES).read_to_end(&mut plain);
        read.map_err(|error| wrong("framework.job", error))?;
        &plain[..]
    } else {
        stored
    };
    Ok(Some(v1::FrameworkInfo::decode(stored).map_err(|error| wrong("framework.job", error))?)
        .filter(|it| it.job.is_some()))
}

fn convert(
    mut header: Header,
    description: Option<v1::FrameworkInfo>,
    handles: &Handles,
) -> Result<Job, Wrong> {
    let Some(mut framework) = description else { return Ok(Job::new(header, Default::default())) };
    let old = framework.job.clone().unwrap_or_default();
    // A partial update may have put a task before one that it waits for, which no submission may do.
    framework.job.iter_mut().flat_map(|job| &mut job.tasks).for_each(|one| one.after.clear());
    let Submission { mut spec, .. } =
        spec::submission(String::new(), framework, &FrameworkInfo::default())?;
    for (new, one) in spec.tasks.iter_mut().zip(&old.tasks) {
        *new = spec::task_in(&str::to_owned, one)?;
        if let Some(former) = &one.former {
            let (spec, is_replaced) = (spec::task_in(&str::to_owned, former)?, former.outdated);
            new.former = Some(Box::new(Former {
                image_id: spec.service.image_id.clone(),
                spec,
                is_replaced,
            }));
        }
    }
    let gang = old.gang.unwrap_or_default();
    header.summary.inputs.clear();
    header = Header {
        is_paused: old.is_paused,
        dependencies: old.earlier.into_iter().map(dependency_in).collect(),
        min_handle: old.tasks.iter().map(|one| one.min_handle).max().unwrap_or(0),
        hostname: old.hostname,
        homes: old.homes,
        rolled_back: old.undone,
        gang_restarts: gang.restarts,
        is_gang_launched: gang.is_launched,
        ..header
    };
    let mut job = Job::new(header, spec.clone());
    for ((first, new), one) in spec.groups().zip(&old.tasks) {
        let batches =
            one.batches.iter().flat_map(|it| it.positions.iter().map(move |at| (*at as usize, it)));
        let batches: BTreeMap<_, _> = batches.collect();
        let retries: BTreeMap<_, _> =
            one.array_retries.iter().map(|retry| (retry.position as usize, retry)).collect();
        for offset in 0..new.count() {
            let id = spec.task_id(first + offset);
            // The agent may repeat an exit that was counted.
            let counted = handles
                .get(&id)
                .into_iter()
                .flatten()
                .filter(|it| old.counted_handles.contains(it));
            let min_handle = counted.max().map_or(0, |handle| handle + 1).max(one.min_handle);
            let launch = batches
                .get(&offset)
                .map_or(id, |it| batch::name(&spec.task_id(first + it.first as usize), it.number));
            let expected = Phase::Expected { launch, min_handle };
            let task = match new.indices {
                Some(_) => array_task(
                    one.ends.get(offset).copied().unwrap_or(0),
                    retries.get(&offset).copied(),
                    expected,
                ),
                None => single_task(one, expected),
            };
            job.tasks.set(first + offset, task);
        }
    }
    Ok(job)
}

/// `expected`: its phase if it may have been launched. `is_waiting`: it has not.
fn progress(end: i32, is_waiting: bool, is_outdated: bool, expected: Phase) -> Task {
    match v1::JobTaskEnd::try_from(end).unwrap_or_default() {
        v1::JobTaskEnd::Succeeded => Task::new(Phase::Finished(Outcome::Succeeded)),
        v1::JobTaskEnd::Failed => Task::new(Phase::Finished(Outcome::Failed)),
        v1::JobTaskEnd::Stopped => Task::new(Phase::Finished(Outcome::Cancelled)),
        v1::JobTaskEnd::Unspecified if is_waiting && !is_outdated => Task::default(),
        v1::JobTaskEnd::Unspecified => {
            Task { stop: is_outdated.then_some(Stop::Replace), ..Task::new(expected) }
        }
    }
}

fn array_task(state: u8, retry: Option<&v1::ArrayRetry>, expected: Phase) -> Task {
    let end = state & !(OUTDATED | NEVER_LAUNCHED);
    Task {
        counted_failures: retry.map_or(0, |retry| retry.failures),
        grown_memory_mib: retry.and_then(|retry| retry.memory_mib),
        ..progress(end.into(), state & NEVER_LAUNCHED != 0, state & OUTDATED != 0, expected)
    }
}

fn single_task(one: &v1::JobTask, expected: Phase) -> Task {
    let is_in_run = one.next_ms == Some(0);
    let cron = (!one.schedule.is_empty()).then(|| Cron {
        next_ms: one.next_ms.filter(|_| !is_in_run),
        is_in_run,
        has_missed: false,
    });
    let awaits_schedule = cron.is_some() && !is_in_run;
    let used = one.used_volumes.clone().unwrap_or_default();
    let learned = Learned {
        cpus: one.learnt_cpus,
        memory_mib: one.learnt_memory_mib,
        image_id: String::new(),
        has_anonymous_volumes: used.has_anonymous,
        volumes: used.names,
        ..Learned::default()
    };
    Task {
        counted_failures: one.failures,
        failures: one.recent_failures.map(|it| Failures {
            count: it.count,
            last_reason: it.reason.into(),
            last_exit_code: it.exit_code,
        }),
        grown_memory_mib: one.memory_mib,
        cron,
        learned: (learned != Learned::default()).then(|| Box::new(learned)),
        ..progress(
            one.end,
            one.never_launched || awaits_schedule,
            one.outdated && !awaits_schedule,
            expected,
        )
    }
}
