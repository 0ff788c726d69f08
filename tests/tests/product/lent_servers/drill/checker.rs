//! Judges what a drill has seen.

#[cfg(test)]
mod tests;

use std::ops::Range;

use headroom_tests::Host;

use super::{
    observations::{
        Attempt, FailedCommand, Job, JobKind, JobRecord, Observations, Purpose, RecordState, USERS,
    },
    plan::Fault,
};

/// After a disturbance, elections, reconnections and uploads may need this long on a busy machine.
const RECOVERY_S: f64 = 60.0;
/// The allocator tries its disk again once a step.
const DISK_RECOVERY_S: f64 = 10.0;
/// With several allocators, a command must wait for the next leader at least this long before it gives up.
const MIN_WAIT_FOR_LEADER_S: f64 = 5.0;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Violation {
    NoResults {
        job: String,
    },
    /// `received_bytes` is `None` if the file is missing.
    WrongBytes {
        job: String,
        path: String,
        expected_bytes: usize,
        received_bytes: Option<usize>,
    },
    WrongState {
        job: String,
        state: RecordState,
    },
    UsedRetries {
        job: String,
        count: u64,
    },
    /// The allocator has accepted the job, and does not list it.
    Forgotten {
        job: String,
    },
    Overlap {
        job: String,
        task: u32,
        time_s: Range<f64>,
    },
    /// The position in [`Observations::failed_commands`].
    CommandFailed {
        job: String,
        position: usize,
    },
    DaemonExited {
        host: Host,
        time_s: f64,
    },
    NotHealed(Fault),
    // The others say that the drill has not tested what it should.
    NotWitnessed {
        job: String,
    },
    MissingKind(JobKind),
    MissingUser(&'static str),
    MissingFault(Fault),
    NothingInterrupted,
    WrongAccess {
        job: String,
    },
}

impl Violation {
    pub(super) fn job(&self) -> Option<&str> {
        match self {
            Self::NoResults { job }
            | Self::WrongBytes { job, .. }
            | Self::WrongState { job, .. }
            | Self::UsedRetries { job, .. }
            | Self::Forgotten { job }
            | Self::Overlap { job, .. }
            | Self::CommandFailed { job, .. }
            | Self::NotWitnessed { job }
            | Self::WrongAccess { job } => Some(job),
            _ => None,
        }
    }
}

pub(super) fn check(seen: &Observations) -> Vec<Violation> {
    let mut violations = Vec::new();
    for job in &seen.jobs {
        violations.extend(check_job(seen, job));
    }
    for record in &seen.records {
        violations.extend(check_record(seen, record));
    }
    // A service runs on when its node is cut off.
    let is_service =
        |name: &str| seen.jobs.iter().any(|job| job.name == name && job.kind == JobKind::Service);
    let overlaps = overlaps(&seen.attempts).into_iter();
    violations.extend(overlaps.filter(|overlap| !overlap.job().is_some_and(is_service)));
    for (position, command) in seen.failed_commands.iter().enumerate() {
        if !may_fail(seen, command) {
            violations.push(Violation::CommandFailed { job: command.job.clone(), position });
        }
    }
    for &(host, time_s) in &seen.daemon_exits {
        violations.push(Violation::DaemonExited { host, time_s });
    }
    let lasting = seen.disturbances.iter().filter(|it| it.time_s.end.is_infinite());
    violations.extend(lasting.map(|it| Violation::NotHealed(it.fault)));
    violations.extend(check_coverage(seen));
    violations
}

fn check_job(seen: &Observations, job: &Job) -> Vec<Violation> {
    let name = || job.name.clone();
    let mut violations = Vec::new();
    if !seen.records.iter().any(|record| record.name == job.name) {
        violations.push(Violation::Forgotten { job: name() });
    }
    let Some(received) = &job.received else {
        violations.push(Violation::NoResults { job: name() });
        return violations;
    };
    for (path, expected) in &job.expected {
        if received.get(path) != Some(expected) {
            violations.push(Violation::WrongBytes {
                job: name(),
                path: path.clone(),
                expected_bytes: expected.len(),
                received_bytes: received.get(path).map(String::len),
            });
        }
    }
    let attempts: Vec<_> = seen.attempts.iter().filter(|it| it.job == job.name).collect();
    let mut tasks: Vec<_> = attempts
        .iter()
        .filter(|it| it.is_complete || job.kind == JobKind::Service)
        .map(|it| it.task)
        .collect();
    tasks.sort_unstable();
    tasks.dedup();
    // Each file is the work of one task.
    if tasks.len() < job.expected.len().max(1) {
        violations.push(Violation::NotWitnessed { job: name() });
    }
    let can_write_outside = seen.has_scratch_directory || job.kind == JobKind::Slurm;
    if attempts.iter().any(|it| it.can_write_outside != can_write_outside) {
        violations.push(Violation::WrongAccess { job: name() });
    }
    violations
}

fn check_record(seen: &Observations, record: &JobRecord) -> Vec<Violation> {
    let is_endless = seen.jobs.iter().any(|job| job.name == record.name && job.kind.is_endless());
    let right_state = if is_endless { RecordState::Cancelled } else { RecordState::Succeeded };
    let mut violations = Vec::new();
    // A cron job that is stopped as a run ends has the result of that run.
    let is_cron = seen.jobs.iter().any(|job| job.name == record.name && job.kind == JobKind::Cron);
    if record.state != right_state && !(is_cron && record.state == RecordState::Succeeded) {
        violations.push(Violation::WrongState { job: record.name.clone(), state: record.state });
    }
    if record.used_retries > 0 {
        let count = record.used_retries;
        violations.push(Violation::UsedRetries { job: record.name.clone(), count });
    }
    violations
}

fn overlaps(attempts: &[Attempt]) -> Vec<Violation> {
    let mut violations = Vec::new();
    for (position, one) in attempts.iter().enumerate() {
        for other in &attempts[..position] {
            if one.job == other.job
                && one.task == other.task
                && one.can_write_outside
                && other.can_write_outside
                && intersect(&one.time_s, &other.time_s)
            {
                let start_s = one.time_s.start.max(other.time_s.start);
                let time_s = start_s..one.time_s.end.min(other.time_s.end);
                violations.push(Violation::Overlap {
                    job: one.job.clone(),
                    task: one.task,
                    time_s,
                });
            }
        }
    }
    violations
}

/// A command may be refused while what it needs is away, but it may not abandon a job that it has started.
fn may_fail(seen: &Observations, command: &FailedCommand) -> bool {
    let has_job = seen.records.iter().any(|record| record.name == command.job);
    if command.purpose == Purpose::RunToEnd && has_job {
        return false;
    }
    let has_waited = command.time_s.end - command.time_s.start >= MIN_WAIT_FOR_LEADER_S;
    let needs_nodes = command.purpose == Purpose::CallNodes;
    seen.disturbances.iter().any(|it| {
        let is_cause = match it.fault {
            Fault::FillLeaderDisk => true,
            fault if fault.is_outage() => seen.allocators == 1 || has_waited || needs_nodes,
            Fault::Drain | Fault::FillNodeDisk => needs_nodes,
            fault => fault.silences_node() && needs_nodes,
        };
        let recovery_s =
            if it.fault == Fault::FillLeaderDisk { DISK_RECOVERY_S } else { RECOVERY_S };
        is_cause && intersect(&command.time_s, &(it.time_s.start..it.time_s.end + recovery_s))
    })
}

fn check_coverage(seen: &Observations) -> Vec<Violation> {
    let mut violations = Vec::new();
    for kind in JobKind::ALL {
        if !seen.jobs.iter().any(|job| job.kind == kind) {
            violations.push(Violation::MissingKind(kind));
        }
    }
    for user in USERS {
        if !seen.jobs.iter().any(|job| job.user == user) {
            violations.push(Violation::MissingUser(user));
        }
    }
    for fault in Fault::all(seen.allocators) {
        if !seen.disturbances.iter().any(|it| it.fault == fault) {
            violations.push(Violation::MissingFault(fault));
        }
    }
    let is_repeated = |cut: &Attempt| {
        let mut later = seen.attempts.iter().filter(|it| it.time_s.start > cut.time_s.start);
        !cut.is_complete && later.any(|it| it.job == cut.job && it.task == cut.task)
    };
    if !seen.attempts.iter().any(is_repeated) {
        violations.push(Violation::NothingInterrupted);
    }
    violations
}

fn intersect(one: &Range<f64>, other: &Range<f64>) -> bool {
    one.start <= other.end && other.start <= one.end
}
