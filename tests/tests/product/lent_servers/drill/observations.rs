//! What a drill has seen. Times are seconds since its start.

use std::{
    collections::BTreeMap,
    ops::Range,
    thread::sleep,
    time::{Duration, SystemTime},
};

use headroom_tests::Host;

use super::plan::Fault;

pub(super) const USERS: [&str; 3] = ["ann", "bob", "cat"];

/// It follows the system's clock, which the tasks read too.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    pub(super) start_unix_s: f64,
}

impl Clock {
    pub(super) fn start() -> Self {
        Self { start_unix_s: unix_s() }
    }

    pub(super) fn now_s(self) -> f64 {
        unix_s() - self.start_unix_s
    }

    pub(super) fn sleep_until(self, time_s: f64) {
        sleep(Duration::from_secs_f64((time_s - self.now_s()).max(0.0)));
    }
}

fn unix_s() -> f64 {
    SystemTime::UNIX_EPOCH.elapsed().expect("a time after 1970").as_secs_f64()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JobKind {
    Single,
    Array,
    Gang,
    Pipeline,
    Checkpointed,
    Cron,
    Service,
    Map,
    Slurm,
    Foreground,
}

impl JobKind {
    pub(super) const ALL: [Self; 10] = [
        Self::Single,
        Self::Array,
        Self::Gang,
        Self::Pipeline,
        Self::Checkpointed,
        Self::Cron,
        Self::Service,
        Self::Map,
        Self::Slurm,
        Self::Foreground,
    ];

    /// Whether it runs until its owner stops it.
    pub(super) const fn is_endless(self) -> bool {
        matches!(self, Self::Cron | Self::Service)
    }
}

/// The content of files, by their paths.
pub(super) type Files = BTreeMap<String, String>;

/// A job as its user has experienced it.
#[derive(Clone, Debug)]
pub(super) struct Job {
    pub(super) name: String,
    pub(super) kind: JobKind,
    pub(super) user: &'static str,
    pub(super) expected: Files,
    /// `None`: the user has never got its results.
    pub(super) received: Option<Files>,
}

/// A user's command that has exited with an error.
#[derive(Clone, Debug)]
pub(super) struct FailedCommand {
    pub(super) job: String,
    pub(super) purpose: Purpose,
    pub(super) time_s: Range<f64>,
    pub(super) exit_code: Option<i32>,
    pub(super) stderr: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// It submits a job, waits for it or stops it, for which it needs only the allocator.
    CallAllocator,
    /// As `sbatch` and `job fetch`, which may need a node too.
    CallNodes,
    /// It submits a job, and stays until it has the results.
    RunToEnd,
}

/// A job as the allocator lists it at the end.
#[derive(Clone, Debug)]
pub(super) struct JobRecord {
    pub(super) name: String,
    pub(super) number: u64,
    pub(super) state: RecordState,
    pub(super) used_retries: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RecordState {
    Unfinished,
    Succeeded,
    Failed,
    Cancelled,
}

/// An attempt, or a call of a Python worker, as the witness has seen it.
#[derive(Clone, Debug)]
pub(super) struct Attempt {
    pub(super) job: String,
    /// Its index or rank.
    pub(super) task: u32,
    pub(super) node: String,
    pub(super) can_write_outside: bool,
    /// From its first sign of life to its last one.
    pub(super) time_s: Range<f64>,
    /// Whether the program has come to its end.
    pub(super) is_complete: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Disturbance {
    pub(super) fault: Fault,
    pub(super) host: Option<Host>,
    /// From when it had taken effect until it was undone. Infinite: it could not be undone.
    pub(super) time_s: Range<f64>,
}

#[derive(Clone, Debug)]
pub(super) struct Observations {
    pub(super) start_unix_s: f64,
    pub(super) allocators: usize,
    pub(super) has_scratch_directory: bool,
    pub(super) jobs: Vec<Job>,
    pub(super) failed_commands: Vec<FailedCommand>,
    pub(super) records: Vec<JobRecord>,
    pub(super) attempts: Vec<Attempt>,
    pub(super) disturbances: Vec<Disturbance>,
    /// Of daemons that nobody has killed.
    pub(super) daemon_exits: Vec<(Host, f64)>,
}
