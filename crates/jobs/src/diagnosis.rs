//! Names the main cause of a slow attempt, and what to change. A healthy one gets no advice.

use headroom_types::time_use::TimeUse;
use std::time::Duration;

/// Nobody minds how a shorter time is spent.
const MIN_LOST_MS: u64 = 3_000;
/// A cause takes at least this share of the time.
const MIN_SHARE: f64 = 1.0 / 3.0;
/// Many programs wait for their peers or their input for a part of the time.
const MIN_ASLEEP_SHARE: f64 = 0.75;
/// A task may hang if it has been idle for the first time and for most of its run, or else for the second.
const MIN_IDLE_MS: u64 = 10_000;
const LONG_IDLE_MS: u64 = 300_000;
/// A task thrashes if it reads at least so much again, in all and in each second.
const MIN_REFAULT_BYTES: u64 = 64 << 20;
const MIN_REFAULT_BYTES_PER_S: u64 = 4 << 20;

/// What is known of one attempt, or of several together.
#[derive(Clone, Copy, Debug, Default)]
pub struct Times {
    pub queued_ms: Option<u64>,
    pub fetching_ms: Option<u64>,
    pub run_ms: u64,
    /// The run time of its earlier attempts whose work was lost.
    pub lost_ms: u64,
    pub time_use: TimeUse,
    pub cpu_seconds: f64,
    pub peak_memory_mib: Option<f64>,
    /// A process of it was killed for that.
    pub lacked_memory: bool,
    pub requested_cpus: f64,
    pub is_lent: bool,
    pub is_running: bool,
    /// It is meant to wait for requests.
    pub is_service: bool,
    /// It is meant to wait for the other tasks.
    pub is_in_array: bool,
    pub is_in_gang: bool,
    /// How many attempts were added to the first.
    pub others: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    OutOfMemory,
    Queue,
    Fetching,
    LostWork,
    BusyCpus,
    TooManyThreads,
    CpuLimit,
    Disk,
    Thrashing,
    Guard,
    Frozen,
    Idle,
    Asleep,
    UnusedCpus,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnosis {
    pub cause: Cause,
    /// It follows the task's name.
    pub summary: String,
    pub advice: String,
}

impl Cause {
    /// Scripts read it.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::OutOfMemory => "out-of-memory",
            Self::Queue => "queue",
            Self::Fetching => "fetching",
            Self::LostWork => "lost-work",
            Self::BusyCpus => "busy-cpus",
            Self::TooManyThreads => "too-many-threads",
            Self::CpuLimit => "cpu-limit",
            Self::Disk => "disk",
            Self::Thrashing => "thrashing",
            Self::Guard => "guard",
            Self::Frozen => "frozen",
            Self::Idle => "idle",
            Self::Asleep => "asleep",
            Self::UnusedCpus => "unused-cpus",
        }
    }
}

fn in_words(ms: u64) -> String {
    humantime::format_duration(Duration::from_secs(ms.saturating_add(500) / 1_000)).to_string()
}

impl Times {
    /// Tasks of one job wait in the queue side by side, so that time is left out.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            queued_ms: None,
            fetching_ms: self
                .fetching_ms
                .into_iter()
                .chain(other.fetching_ms)
                .reduce(u64::saturating_add),
            run_ms: self.run_ms.saturating_add(other.run_ms),
            lost_ms: self.lost_ms.saturating_add(other.lost_ms),
            time_use: self.time_use.plus(other.time_use),
            cpu_seconds: self.cpu_seconds + other.cpu_seconds,
            lacked_memory: self.lacked_memory && other.lacked_memory,
            is_running: self.is_running || other.is_running,
            others: self.others + other.others + 1,
            ..self
        }
    }

    /// Why parts of the run time are absent. `None`: none is.
    #[must_use]
    pub const fn absence(&self) -> Option<&'static str> {
        let TimeUse { cpu_wait_ms, disk_wait_ms, throttled_ms, frozen_ms, .. } = self.time_use;
        Some(match (cpu_wait_ms, disk_wait_ms, throttled_ms, frozen_ms) {
            (Some(_), Some(_), Some(_), Some(_)) => return None,
            (_, _, None, _) if self.run_ms / (self.others + 1) < 2_000 => {
                "it ran too briefly for its node to observe more"
            }
            (_, None, None, None) => "its node's agent was away at its exit",
            (None, ..) | (_, None, ..) => {
                "its node has neither eBPF nor pressure stall information"
            }
            (_, _, None, _) => "its node has no CPU controller",
            (.., None) => "its node's agent was restarted meanwhile, or it was promoted",
        })
    }

    #[must_use]
    pub fn diagnose(&self) -> Option<Diagnosis> {
        let (cause, lost_ms) = self.main_cause()?;
        let share = format!("{:.0} % of its time", lost_ms as f64 * 100.0 / self.total_ms() as f64);
        let summary = match cause {
            Cause::OutOfMemory => "has had a process killed for lack of memory".to_owned(),
            Cause::Queue => format!("has waited in the queue for {share}"),
            Cause::Fetching => format!("has waited for its image and input files for {share}"),
            Cause::LostWork => {
                format!("has lost {} of work in attempts that were stopped", in_words(lost_ms))
            }
            Cause::BusyCpus => {
                format!("has waited for a CPU for {share}, because other work had them")
            }
            Cause::TooManyThreads => {
                format!("has more busy threads than it gets CPUs, so they have waited for {share}")
            }
            Cause::CpuLimit => format!("was throttled by its CPU limit for {share}"),
            Cause::Disk => format!("has waited for a disk or file server for {share}"),
            Cause::Thrashing => {
                let mib = self.time_use.refault_bytes.unwrap_or(0) >> 20;
                format!("is short of memory for its files, and has read {mib} MiB of them again")
            }
            Cause::Guard => format!(
                "was throttled or frozen for {share}, because its node's owners needed the disk"
            ),
            Cause::Frozen => format!("was frozen for {share}"),
            Cause::Idle => {
                format!("has used next to no CPU time for the last {}", in_words(lost_ms))
            }
            Cause::Asleep => format!("has slept for {share}"),
            Cause::UnusedCpus => format!(
                "has kept at most {} of its {} CPUs busy",
                self.busy_cpus()?,
                self.requested_cpus
            ),
        };
        Some(Diagnosis { cause, summary, advice: self.advice(cause).to_owned() })
    }

    const fn advice(&self, cause: Cause) -> &'static str {
        match cause {
            Cause::Queue => {
                "smaller requests start sooner; `headroom why` explains a job while it waits"
            }
            Cause::Fetching => {
                "use a smaller image and fewer input files; a node keeps both for the next task"
            }
            Cause::LostWork if self.is_in_gang => "use calmer nodes, or guaranteed resources",
            Cause::LostWork => "with --checkpoint it goes on where it was stopped",
            Cause::BusyCpus if self.is_lent && self.is_in_array => {
                "its tasks share the idle CPUs with all lent work; --max-running starts fewer at once"
            }
            Cause::BusyCpus if self.is_lent => {
                "lent tasks get only idle CPUs; use calmer nodes, or guaranteed resources"
            }
            Cause::BusyCpus => "request more with --cpus",
            Cause::TooManyThreads => "request more with --cpus, or start fewer threads",
            Cause::CpuLimit => "raise --limit-cpus, or leave it out",
            Cause::Disk => "read and write less, in larger blocks, or with fewer syncs",
            Cause::OutOfMemory | Cause::Thrashing if self.is_lent => {
                "raise --memory if it has one; without it, it has got all that could be lent"
            }
            Cause::OutOfMemory | Cause::Thrashing => "raise --memory",
            Cause::Guard => "read and write less, or use nodes whose owners leave their disks idle",
            Cause::Frozen => {
                "its node was paused by its owner or short of memory, or its checkpoints are large"
            }
            Cause::Idle | Cause::Asleep if self.is_running => {
                "it may wait for a lock, a peer or input; `headroom processes` shows what it blocks on"
            }
            Cause::Idle | Cause::Asleep => {
                "it waited for a timer, a lock, a peer or input, so more CPUs would not help"
            }
            Cause::UnusedCpus => "request fewer with --cpus, or have it start more threads",
        }
    }

    fn queue_ms(&self) -> u64 {
        self.queued_ms.filter(|_| !self.is_in_array && !self.is_service).unwrap_or(0)
    }

    fn total_ms(&self) -> u64 {
        let before = [self.queue_ms(), self.fetching_ms.unwrap_or(0), self.lost_ms];
        before.into_iter().fold(self.run_ms, u64::saturating_add).max(1)
    }

    fn busy_cpus(&self) -> Option<u64> {
        Some((self.time_use.peak_cpus_milli?.saturating_add(500) / 1_000).max(1))
    }

    /// With the time that it has cost.
    fn main_cause(&self) -> Option<(Cause, u64)> {
        let it = &self.time_use;
        let min_ms = MIN_LOST_MS * (self.others + 1);
        if self.lacked_memory {
            return Some((Cause::OutOfMemory, self.run_ms));
        }
        let has_hung = it.idle_ms >= LONG_IDLE_MS
            || it.idle_ms >= MIN_IDLE_MS.max(self.run_ms / (self.others + 1) / 2);
        if has_hung && !self.is_service {
            return Some((Cause::Idle, it.idle_ms));
        }
        let least_bytes =
            MIN_REFAULT_BYTES.max(MIN_REFAULT_BYTES_PER_S.saturating_mul(self.run_ms / 1_000));
        // A task that the guard has frozen has lost its time there, whatever it has read again.
        let was_frozen = it.frozen_ms > Some(self.run_ms / 2);
        if it.refault_bytes >= Some(least_bytes) && self.run_ms >= min_ms && !was_frozen {
            return Some((Cause::Thrashing, self.run_ms));
        }
        let used_cpus = self.cpu_seconds * 1e3 / self.run_ms.max(1) as f64;
        let has_own_threads = used_cpus >= self.requested_cpus.max(1.0) * 0.9;
        let restrained_ms = it.throttled_ms.unwrap_or(0).saturating_add(it.frozen_ms.unwrap_or(0));
        let losses = [
            (Cause::Queue, self.queue_ms()),
            (Cause::Fetching, self.fetching_ms.unwrap_or(0)),
            (Cause::LostWork, self.lost_ms),
            (
                if has_own_threads { Cause::TooManyThreads } else { Cause::BusyCpus },
                it.cpu_wait_ms.unwrap_or(0),
            ),
            (Cause::CpuLimit, it.cpu_limit_ms),
            (Cause::Disk, it.disk_wait_ms.unwrap_or(0)),
            (Cause::Guard, it.guard_ms),
            (
                Cause::Frozen,
                restrained_ms.saturating_sub(it.cpu_limit_ms).saturating_sub(it.guard_ms),
            ),
        ];
        let takes =
            |ms: u64, share: f64| ms >= min_ms && ms as f64 >= self.total_ms() as f64 * share;
        let largest =
            losses.into_iter().max_by_key(|(_, ms)| *ms).filter(|(_, ms)| takes(*ms, MIN_SHARE));
        let asleep = it.asleep_ms.filter(|ms| !self.is_service && takes(*ms, MIN_ASLEEP_SHARE));
        let leaves_cpus =
            self.busy_cpus().is_some_and(|cpus| cpus as f64 * 2.0 <= self.requested_cpus);
        let unused = (leaves_cpus && !self.is_service && takes(it.computing_ms, MIN_SHARE))
            .then_some(it.computing_ms);
        largest
            .or(asleep.map(|ms| (Cause::Asleep, ms)))
            .or(unused.map(|ms| (Cause::UnusedCpus, ms)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn healthy() -> Times {
        let known = Some(0);
        let time_use = TimeUse {
            computing_ms: 54_000,
            cpu_wait_ms: Some(3_000),
            disk_wait_ms: Some(1_000),
            asleep_ms: Some(2_000),
            throttled_ms: known,
            frozen_ms: known,
            peak_cpus_milli: Some(1_020),
            ..TimeUse::default()
        };
        Times {
            run_ms: 60_000,
            time_use,
            cpu_seconds: 54.0,
            requested_cpus: 1.0,
            ..Times::default()
        }
    }

    #[test]
    fn each_cause_is_named_and_a_healthy_attempt_gets_no_advice() {
        let cause = |change: fn(&mut Times)| {
            let mut times = healthy();
            change(&mut times);
            times.diagnose().map(|it| it.cause.word())
        };
        assert_eq!((cause(|_| {}), healthy().absence()), (None, None));
        assert_eq!(cause(|it| it.lacked_memory = true), Some("out-of-memory"));
        assert_eq!(cause(|it| it.queued_ms = Some(60_000)), Some("queue"));
        assert_eq!(cause(|it| it.fetching_ms = Some(60_000)), Some("fetching"));
        assert_eq!(cause(|it| it.lost_ms = 60_000), Some("lost-work"));
        assert_eq!(cause(|it| it.time_use.cpu_wait_ms = Some(40_000)), Some("too-many-threads"));
        assert_eq!(cause(|it| it.time_use.cpu_limit_ms = 40_000), Some("cpu-limit"));
        assert_eq!(cause(|it| it.time_use.disk_wait_ms = Some(40_000)), Some("disk"));
        assert_eq!(cause(|it| it.time_use.refault_bytes = Some(1 << 30)), Some("thrashing"));
        assert_eq!(cause(|it| it.time_use.guard_ms = 40_000), Some("guard"));
        assert_eq!(cause(|it| it.time_use.frozen_ms = Some(40_000)), Some("frozen"));
        assert_eq!(cause(|it| it.time_use.idle_ms = 40_000), Some("idle"));
        assert_eq!(cause(|it| it.time_use.asleep_ms = Some(50_000)), Some("asleep"));
        assert_eq!(cause(|it| it.requested_cpus = 8.0), Some("unused-cpus"));
    }

    #[test]
    fn a_record_with_only_totals_still_shows_its_wait() {
        let time_use = TimeUse::of_totals(25_000, 3_600, Some(21_400));
        let times = Times { run_ms: 25_000, time_use, cpu_seconds: 3.6, ..healthy() };
        let summary = times.diagnose().map(|it| it.summary);
        assert_eq!(
            summary.as_deref(),
            Some("has waited for a CPU for 86 % of its time, because other work had them")
        );
        assert!(times.absence().is_some());
    }

    #[test]
    fn services_may_sleep_and_arrays_may_queue() {
        let time_use = TimeUse { idle_ms: 600_000, asleep_ms: Some(600_000), ..TimeUse::default() };
        assert_eq!(Times { time_use, is_service: true, ..healthy() }.diagnose(), None);
        assert_eq!(
            Times { queued_ms: Some(600_000), is_in_array: true, ..healthy() }.diagnose(),
            None
        );
    }
}
