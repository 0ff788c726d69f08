//! Converts the jobs of registry formats up to 6. Those kept a job's specification and progress in one protobuf message:
//! in its framework's record while it was live, and from format 6 on in a record of its own afterwards.

use super::{Values, cluster::Descriptions, damaged};
use crate::{
    convert::{Wrong, wrong},
    jobs::{
        records::KINDS,
        spec::{self, dependency_in},
    },
};
use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use flate2::read::GzDecoder;
use headroom_allocator_core::{
    command::FrameworkInfo,
    record::{NotRestored, Record, Unreadable},
};
use headroom_jobs::{
    attempt::{Attempt, Usage},
    engine::Submission,
    job::{Counts, Header, Job, JobResult, Status, Summary},
    kinds::batch,
    records::{COUNTER, save},
    spec::{Former, Kind},
    task::{Cron, Failures, Learned, Outcome, Phase, Stop, Task},
};
use headroom_proto::{
    jobs::{COMPOSE_PREFIX, GANG_PREFIX, RUN_PREFIX},
    v1,
};
use headroom_server::{clock::since_1970, users};
use headroom_types::{ids::FrameworkId, task_status::TaskState, time::millis};
use nix::unistd::geteuid;
use prost::Message as _;
use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error,
    io::Read as _,
};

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
    #[prost(uint64, tag = "6")]
    request_id: u64,
}

/// For each task, the handles of its attempts.
type Handles = BTreeMap<String, Vec<u64>>;

/// Returns the JSON records of these jobs.
pub(super) fn convert(
    values: &Values,
    descriptions: &Descriptions,
) -> Result<Vec<Record>, NotRestored> {
    let mut records = Vec::new();
    let mut handles = BTreeMap::<u64, Handles>::new();
    for (key, value) in with_prefix(values, "job_attempts/").filter(|(_, value)| is_protobuf(value))
    {
        records.push(attempts(key, value, &mut handles).map_err(|error| damaged(key, &*error))?);
    }
    let mut headers = Vec::new();
    for (key, value) in with_prefix(values, "job/") {
        let mut read = || -> Result<Header, Box<dyn Error>> {
            if !is_protobuf(value) {
                return Ok(serde_json::from_slice(value)?);
            }
            let stored = Stored::decode(&*message(value)?)?;
            let handles = handles.remove(&stored.record.number).unwrap_or_default();
            let mut job = recorded(descriptions, stored, &handles)?;
            save(&mut job, &mut records);
            Ok(job.header().clone())
        };
        headers.push(read().map_err(|error| damaged(key, &*error))?);
    }
    let counter = values.get(COUNTER).and_then(|value| serde_json::from_slice(value).ok());
    let last_number = headers.iter().map(|it| it.number).chain(counter).max().unwrap_or(0);
    let last_sequence = headers.iter().map(|it| it.sequence).max().unwrap_or(0);
    let with_record: BTreeSet<_> = headers.iter().flat_map(|it| &it.frameworks).collect();
    let without_record = descriptions.iter().filter(|(id, _)| !with_record.contains(id));
    for (count, (id, description)) in (1..).zip(without_record) {
        let number = last_number + count;
        let sequence = last_sequence + count;
        let header = Header {
            number,
            sequence,
            frameworks: vec![*id],
            submitted_ms: millis(since_1970()),
            ..Header::default()
        };
        let key = format!("framework/{id}");
        let job = unrecorded(header, Record::read(&key, &values[&key]), description);
        save(&mut job.map_err(|error| damaged(&key, &*error))?, &mut records);
        records.push(Record::Job(COUNTER.to_owned(), Some(number.to_string().into())));
    }
    Ok(records)
}

fn with_prefix<'a>(
    values: &'a Values,
    prefix: &'a str,
) -> impl Iterator<Item = (&'a String, &'a Vec<u8>)> {
    values.iter().filter(move |(key, _)| key.starts_with(prefix))
}

/// Such a value is a JSON string with Base64.
fn is_protobuf(value: &[u8]) -> bool {
    value.starts_with(b"\"")
}

fn message(value: &[u8]) -> Result<Vec<u8>, Box<dyn Error>> {
    Ok(BASE64.decode(serde_json::from_slice::<&str>(value)?)?)
}

fn attempts(
    key: &str,
    value: &[u8],
    handles: &mut BTreeMap<u64, Handles>,
) -> Result<Record, Box<dyn Error>> {
    let number = key.split(['/', '-']).nth(1).ok_or("it names no job")?.parse()?;
    let of_job = handles.entry(number).or_default();
    let mut bytes = &*message(value)?;
    let mut attempts = Vec::new();
    while !bytes.is_empty() {
        let attempt = attempt_in(v1::TaskAttempt::decode_length_delimited(&mut bytes)?)?;
        let of_task = of_job.entry(attempt.task_id.clone()).or_default();
        of_task.extend(attempt.handle.map(|handle| handle.number()));
        attempts.push(attempt);
    }
    Ok(Record::Job(key.to_owned(), Some(serde_json::to_string(&attempts)?.into())))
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

fn recorded(
    descriptions: &Descriptions,
    stored: Stored,
    handles: &Handles,
) -> Result<Job, Box<dyn Error>> {
    let Stored { record, frameworks, description, sequence, request_id } = stored;
    let frameworks: Vec<_> = frameworks.into_iter().map(FrameworkId::from_number).collect();
    let live = frameworks
        .last()
        .and_then(|id| descriptions.get(id))
        .filter(|_| !record.state().is_final());
    let description = decode(live.unwrap_or(&description))?;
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
    Ok(job_of(header, description, handles)?)
}

/// Up to format 5, a job had only its framework's record.
fn unrecorded(
    header: Header,
    framework: Result<Record, Unreadable>,
    description: &[u8],
) -> Result<Job, Box<dyn Error>> {
    let Record::Framework(_, info) = framework? else { return Err("it is no framework".into()) };
    let description = decode(description)?;
    let submitter = description
        .as_ref()
        .and_then(|it| it.job.as_ref())
        .map_or(&info.user, |job| &job.submitter);
    // A job without a submitter belongs to the user that the allocator runs as.
    let owner = [&info.principal, submitter]
        .into_iter()
        .find(|name| !name.is_empty())
        .map_or_else(|| users::name_of(geteuid().as_raw()), String::clone);
    let Submission { summary, .. } =
        spec::submission(owner, description.clone().unwrap_or_default(), &info)?;
    Ok(job_of(Header { summary, ..header }, description, &Handles::new())?)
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

fn job_of(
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
