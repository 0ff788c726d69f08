//! The end of a container, as its supervisor writes it to `exit.json`.

use crate::{
    failure::FailureCause,
    termination::{EndCause, Ending},
    unavailable::Absence,
};
use headroom_types::time_use::TimeUse;
use serde::{Deserialize, Serialize};

/// The signal that cannot be caught.
pub(crate) const SIGKILL: i32 = 9;
pub(crate) const SIGTERM: i32 = 15;
/// As a shell passes on the end of its child.
const SIGKILL_IN_SHELL: i32 = 128 + SIGKILL;

/// The end of the main process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The process exited with this code.
    Exited(i32),
    /// This signal ended the process.
    Signaled(i32),
    /// The process never ran. The reason names the failed step.
    NotStarted(String),
    /// The process ran and ended, but its runtime can't say how, for this reason.
    Unseen(String),
}

impl Outcome {
    /// Whether SIGKILL ended the process, or a child of a shell.
    #[must_use]
    pub const fn was_killed(&self) -> bool {
        matches!(self, Self::Signaled(SIGKILL) | Self::Exited(SIGKILL_IN_SHELL))
    }
}

/// The total usage of a container, read when it was empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalUsage {
    /// CPU time, in nanoseconds.
    pub cpu_usage_ns: Option<u64>,
    /// Time for which at least one of its threads waited for a CPU.
    #[serde(default)]
    pub cpu_wait_ns: Option<u64>,
    /// Maximum memory usage. For a promoted container, the larger value of both cgroups.
    pub memory_peak_bytes: Option<u64>,
    /// The page cache that it has left. 0 also if its peak is too small to matter.
    #[serde(default)]
    pub cache_bytes: u64,
    /// `None`: Docker has run it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub processes: Option<ProcessUsage>,
    /// The agent adds this and the next field for a task that it has observed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_use: Option<TimeUse>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sampled_peak_bytes: Option<u64>,
    /// Number of processes that the kernel killed for lack of memory.
    pub oom_kills: Option<u64>,
    /// Number of times that memory ran out at the container's own limit.
    #[serde(default)]
    pub limit_ooms: Option<u64>,
    /// Values that could not be read, with the reasons.
    #[serde(default)]
    pub absences: Vec<Absence>,
}

impl FinalUsage {
    /// The totals of both. A value that either lacks is absent.
    #[must_use]
    pub fn plus(mut self, other: Self) -> Self {
        let both = |a: Option<u64>, b: Option<u64>, add: fn(u64, u64) -> u64| Some(add(a?, b?));
        self.absences.extend(other.absences);
        Self {
            cpu_usage_ns: both(self.cpu_usage_ns, other.cpu_usage_ns, u64::saturating_add),
            cpu_wait_ns: both(self.cpu_wait_ns, other.cpu_wait_ns, u64::saturating_add),
            memory_peak_bytes: both(self.memory_peak_bytes, other.memory_peak_bytes, u64::max),
            oom_kills: both(self.oom_kills, other.oom_kills, u64::saturating_add),
            limit_ooms: both(self.limit_ooms, other.limit_ooms, u64::saturating_add),
            cache_bytes: self.cache_bytes.max(other.cache_bytes),
            ..self
        }
    }

    /// Whether the kernel has killed a process because of a limit above the container's own. If that is not known, its own
    /// is by far the likelier cause.
    #[must_use]
    pub fn has_run_out_of_memory_elsewhere(&self) -> bool {
        self.oom_kills > Some(0) && self.limit_ooms == Some(0)
    }

    /// Its peak without the page cache that the kernel could have dropped. The kernel keeps no such number, so this is
    /// the largest of three that are not above it.
    #[must_use]
    pub fn peak_without_cache_bytes(&self) -> Option<u64> {
        let processes = self.processes.unwrap_or_default();
        let most_cache_bytes =
            self.cache_bytes.max(processes.read_bytes.saturating_add(processes.write_bytes));
        let of_cgroup = self.memory_peak_bytes.map(|peak_bytes| {
            peak_bytes.saturating_sub(most_cache_bytes).max(processes.max_rss_bytes.min(peak_bytes))
        });
        of_cgroup.max(self.sampled_peak_bytes)
    }
}

/// What getrusage(2) says of the processes that were waited for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessUsage {
    /// Of the largest one.
    pub max_rss_bytes: u64,
    pub read_bytes: u64,
    /// Counted when a page gets dirty, so also if a kernel thread writes it.
    pub write_bytes: u64,
}

impl ProcessUsage {
    /// A maximum that has not risen says nothing about the later processes.
    #[must_use]
    pub const fn since(self, before: Self) -> Self {
        let has_risen = self.max_rss_bytes > before.max_rss_bytes;
        Self {
            max_rss_bytes: if has_risen { self.max_rss_bytes } else { 0 },
            read_bytes: self.read_bytes.saturating_sub(before.read_bytes),
            write_bytes: self.write_bytes.saturating_sub(before.write_bytes),
        }
    }
}

/// What a supervisor has observed of a job's task besides its exit status. `ContainerStatus` describes the fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Observed {
    pub missing_outputs: Vec<u32>,
    pub disk_was_full: bool,
    pub was_paused: bool,
}

impl Observed {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The end of a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exit {
    /// The end of its main process.
    pub outcome: Outcome,
    /// Whether the container ended because it exceeded its memory limit: the kernel killed one of
    /// its processes, and the task neither succeeded nor was asked to end.
    pub oom: bool,
    /// Whether the kernel killed a process because the node's memory ran out, not the container's.
    #[serde(default)]
    pub oom_elsewhere: bool,
    /// Whether a kill was requested.
    pub kill_requested: bool,
    /// Whether processes were killed at the end of the grace period.
    pub forced: bool,
    /// The supervisor's own reason to end the task.
    #[serde(default)]
    pub cause: Option<EndCause>,
    /// Who else than the agent requested the end, for people.
    #[serde(default)]
    pub requested_by: Option<String>,
    /// Start time of the main process.
    pub started_unix_ms: u64,
    /// Time when the container became empty.
    pub finished_unix_ms: u64,
    /// The container's usage.
    pub usage: FinalUsage,
    /// Processes that survived SIGKILL up to now, in uninterruptible sleep. They keep their
    /// resources.
    #[serde(default)]
    pub leftovers: Vec<i32>,
    /// If the program could not be executed: what a shell would return.
    #[serde(default)]
    pub shell_code: Option<i32>,
    /// Why it was not started, if that is the node's problem.
    #[serde(default)]
    pub start_failure: Option<FailureCause>,
    #[serde(default, skip_serializing_if = "Observed::is_empty")]
    pub observed: Observed,
}

impl Exit {
    /// Determines the reason of an end. `unix_ms`: the start of the main process and the present.
    #[must_use]
    pub fn new(
        outcome: Outcome,
        ending: &Ending,
        unix_ms: [u64; 2],
        usage: FinalUsage,
        leftovers: Vec<i32>,
    ) -> Self {
        let failed = matches!(outcome, Outcome::Signaled(_))
            || matches!(outcome, Outcome::Exited(code) if code != 0);
        let kill_requested = ending.is_requested();
        let killed = failed && !kill_requested && usage.oom_kills.is_some_and(|kills| kills > 0);
        let elsewhere = killed && usage.has_run_out_of_memory_elsewhere();
        let [started_unix_ms, finished_unix_ms] = unix_ms;
        Self {
            oom: killed && !elsewhere,
            oom_elsewhere: elsewhere,
            outcome,
            kill_requested,
            cause: ending.cause(),
            requested_by: None,
            forced: ending.is_forced(),
            started_unix_ms,
            finished_unix_ms,
            usage,
            leftovers,
            shell_code: None,
            start_failure: None,
            observed: Observed::default(),
        }
    }

    /// The same end, for a container that the agent has killed without telling its supervisor. One that
    /// had exited by itself keeps its reason.
    #[must_use]
    pub fn after_direct_kill(self) -> Self {
        if matches!(self.outcome, Outcome::Exited(_)) && !self.outcome.was_killed() {
            return self;
        }
        Self { kill_requested: true, oom: false, oom_elsewhere: false, ..self }
    }

    /// Whether somebody else requested the end than the agent. `is_ordered`: whether the agent has, which
    /// stores that before.
    #[must_use]
    pub const fn is_requested_by_others(&self, is_ordered: bool) -> bool {
        self.kill_requested && self.cause.is_none() && !is_ordered
    }

    /// Whether the container ended because it passed its memory limit: the kernel killed its main
    /// process, or a child whose end a shell passed on. Any other end of the main process keeps its own
    /// reason, though the kernel may have killed a child before.
    #[must_use]
    pub const fn is_out_of_memory(&self) -> bool {
        self.oom && self.outcome.was_killed()
    }
}
