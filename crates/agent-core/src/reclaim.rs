//! Decides how a node takes lent resources back.
//!
//! Lent tasks run in the scheduler's idle class (`cpu.idle`): a guaranteed task gets a CPU as soon
//! as it wakes up, and lent tasks may use all that is idle. There are further steps:
//! 1. Lend nothing more while guaranteed tasks leave next to no CPU or memory free.
//! 2. Stop lent tasks while memory is short ([`memory`]).
//! 3. Kill lent tasks, as a last resort: when memory runs out, or when they have had no CPU for a
//!    long time. The latter spares the tasks of jobs: the allocator knows whether they would finish sooner elsewhere.

pub mod cpu_lists;
mod memory;

use crate::status_update::Kill;
use headroom_types::{ids::TaskHandle, task_status::Reason, time::Time};
use std::{collections::BTreeMap, time::Duration};

/// Thresholds and times for reclaiming.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// Lending stops while guaranteed tasks leave less than this share of the node's CPUs free. In
    /// thousandths.
    pub cpus_low_milli: u64,
    /// Time without pressure before lending resumes.
    pub calm: Duration,
    /// Lending stops when less memory than this is available, in thousandths of the node's memory.
    pub memory_low_milli: u64,
    /// Lent tasks are stopped while less memory than this is available, in thousandths of the node's
    /// memory.
    pub memory_freeze_milli: u64,
    /// They go on when more than this has been available for a while.
    pub memory_thaw_milli: u64,
    /// Else some of them are killed after this time.
    pub max_frozen: Duration,
    /// Lent tasks are killed when less memory than this is available, in thousandths of the node's
    /// memory.
    pub memory_kill_milli: u64,
    /// Minimum time between two kills.
    pub kill_interval: Duration,
    /// Time that a killed task has to end before the next one is killed. Some tasks wait for a device
    /// for ever.
    pub kill_timeout: Duration,
    /// Lent tasks that have had next to no CPU for this long are useless here, so they are killed.
    pub max_starvation: Duration,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            cpus_low_milli: 50,
            calm: Duration::from_millis(500),
            memory_low_milli: 100,
            memory_freeze_milli: 70,
            memory_thaw_milli: 85,
            max_frozen: Duration::from_secs(10),
            memory_kill_milli: 50,
            kill_interval: Duration::from_secs(1),
            kill_timeout: Duration::from_secs(3),
            max_starvation: Duration::from_secs(300),
        }
    }
}

/// A task on lent resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LentTask {
    /// The task.
    pub handle: TaskHandle,
    /// Start time. Of tasks that lose equally much, the youngest is killed first.
    pub since: Time,
    /// The CPU time that it has used since its last checkpoint, which is lost if it is killed.
    pub work: Duration,
    /// Whether it belongs to a job.
    pub is_of_job: bool,
    /// The memory that its end frees.
    pub memory_mib: u64,
}

/// Measurements since the last check. Absent if not measured.
#[derive(Clone, Copy, Debug, Default)]
pub struct Signals<'a> {
    /// CPUs of the node, in thousandths.
    pub capacity_cpus_milli: u64,
    /// CPU usage of everything except lent tasks, in thousandths of a CPU.
    pub protected_cpus_milli: Option<u64>,
    /// Memory that is available without swapping, in thousandths of the node's memory.
    pub memory_available_milli: Option<u64>,
    /// The node's memory.
    pub memory_total_mib: u64,
    /// All lent tasks.
    pub lent: &'a [LentTask],
}

/// What the agent must do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Start or stop lending, with the reason.
    Lending(bool, &'static str),
    /// Have the kernel free memory of lent tasks: this share of the node's, in thousandths.
    FreeMemory(u64),
    /// Stop all lent tasks, or let them go on.
    Freeze(bool),
    /// Kill a lent task.
    Kill(TaskHandle, Kill),
}

/// Decides how to reclaim. See the module.
#[derive(Clone, Debug)]
pub struct Reclaimer {
    policy: Policy,
    lending: bool,
    last_pressure: Option<Time>,
    is_low_on_memory: bool,
    starvation: Option<Starvation>,
    last_shortage: Option<Time>,
    frozen_since: Option<Time>,
    last_kill: Option<Time>,
    /// The last kill for lack of memory of each task that has not ended.
    killed: BTreeMap<TaskHandle, Time>,
}

/// A time in which guaranteed tasks left next to no CPU to lent ones. Moments with free CPUs belong to
/// it as long as they are few.
#[derive(Clone, Copy, Debug)]
struct Starvation {
    since: Time,
    checked: Time,
    /// How long all CPUs together would have been idle.
    idle: Duration,
}

const STARVATION: &str = "owners have left no CPU to lent tasks for too long";
const MEMORY: &str = "the node is running out of memory";
const BUSY: &str = "owners need the CPUs";
const CALM: &str = "";

impl Reclaimer {
    /// Starts with lending allowed.
    #[must_use]
    pub const fn new(policy: Policy) -> Self {
        Self {
            policy,
            lending: true,
            last_pressure: None,
            is_low_on_memory: false,
            starvation: None,
            last_shortage: None,
            frozen_since: None,
            last_kill: None,
            killed: BTreeMap::new(),
        }
    }

    /// Whether lending is allowed.
    #[must_use]
    pub const fn is_lending(&self) -> bool {
        self.lending
    }

    /// Whether the latest check that found pressure found too little memory, and not only busy CPUs.
    #[must_use]
    pub const fn is_low_on_memory(&self) -> bool {
        self.is_low_on_memory
    }

    /// Processes the measurements of one check. Returns the actions in the order of their
    /// execution.
    pub fn check(&mut self, now: Time, signals: &Signals<'_>) -> Vec<Action> {
        let mut actions = Vec::new();
        let low =
            signals.memory_available_milli.is_some_and(|at| at < self.policy.memory_low_milli);
        let is_busy = idle_milli(signals) < self.policy.cpus_low_milli;
        if is_busy || low {
            (self.last_pressure, self.is_low_on_memory) = (Some(now), low);
            self.lend(false, if is_busy { BUSY } else { MEMORY }, &mut actions);
        } else if self.last_pressure.is_none_or(|at| now.since(at) >= self.policy.calm) {
            self.lend(true, CALM, &mut actions);
        }
        self.stop_or_continue(now, signals, &mut actions);
        self.starvation = self.starvation(now, signals);
        self.kill(now, signals, &mut actions);
        actions
    }

    fn lend(&mut self, on: bool, why: &'static str, actions: &mut Vec<Action>) {
        if on != self.lending {
            self.lending = on;
            actions.push(Action::Lending(on, why));
        }
    }

    fn starvation(&self, now: Time, signals: &Signals<'_>) -> Option<Starvation> {
        let first = Starvation { since: now, checked: now, idle: Duration::ZERO };
        let Starvation { since, checked, idle } = self.starvation.unwrap_or(first);
        let idle = idle + part(now.since(checked), idle_milli(signals));
        let is_starved = idle <= part(now.since(since), self.policy.cpus_low_milli);
        (is_starved && !signals.lent.is_empty()).then_some(Starvation { since, checked: now, idle })
    }

    fn kill(&mut self, now: Time, signals: &Signals<'_>, actions: &mut Vec<Action>) {
        // Those that have CPUs again may go on.
        let starved = idle_milli(signals) < self.policy.cpus_low_milli
            && self.starvation.is_some_and(|it| now.since(it.since) >= self.policy.max_starvation);
        let short = self.must_kill(now, signals);
        let may_kill =
            self.last_kill.is_none_or(|last| now.since(last) >= self.policy.kill_interval);
        if !(short || starved) || !may_kill {
            return;
        }
        let (why, grace_ms, victims) = if short {
            (MEMORY, Some(0), self.victims_for_memory(now, signals))
        } else {
            // It may use its grace period. Until it has ended, the others are spared.
            let others = signals.lent.iter().filter(|task| !task.is_of_job);
            let youngest = others.max_by_key(|task| (task.since, task.handle));
            (STARVATION, None, Vec::from_iter(youngest.map(|task| task.handle)))
        };
        for task in victims {
            self.last_kill = Some(now);
            let kill = Kill { grace_ms, ..Kill::new(Reason::Preempted, why) };
            actions.push(Action::Kill(task, kill));
        }
    }
}

/// The share of the node's CPUs that lent tasks can use, in thousandths. All, if not measured.
fn idle_milli(signals: &Signals<'_>) -> u64 {
    let capacity = signals.capacity_cpus_milli.max(1);
    let used = signals.protected_cpus_milli.unwrap_or(0);
    capacity.saturating_sub(used) * 1_000 / capacity
}

/// The largest of these tasks, as many as hold half of what all hold together.
#[must_use]
pub fn larger_half(mut held: Vec<(u64, u64)>) -> Vec<u64> {
    held.sort_by_key(|(_, amount)| std::cmp::Reverse(*amount));
    let mut missing = held.iter().map(|(_, amount)| amount).sum::<u64>().div_ceil(2);
    let needed = held.into_iter().take_while(|(_, amount)| {
        let is_needed = missing > 0;
        missing = missing.saturating_sub(*amount);
        is_needed
    });
    needed.map(|(handle, _)| handle).collect()
}

fn part(of: Duration, milli: u64) -> Duration {
    of.mul_f64(milli as f64 / 1_000.0)
}

#[cfg(test)]
mod tests;

/// The interval under pressure.
pub const MIN_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The interval far from all thresholds.
pub const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// About how fast one CPU clears huge pages, which is the fastest way to take memory.
const FILL_MIB_PER_CPU_S: u64 = 8 << 10;
/// With less than this share of the CPUs idle, owners may soon need all. In thousandths.
const BUSY_IDLE_MILLI: u64 = 250;

/// The time in which all CPUs together could fill this much memory.
#[must_use]
pub fn time_to_fill(mib: u64, cpus_milli: u64) -> Duration {
    let mib_per_s = FILL_MIB_PER_CPU_S.saturating_mul(cpus_milli.max(1_000)) / 1_000;
    Duration::from_millis(mib.saturating_mul(1_000) / mib_per_s)
}

impl Reclaimer {
    /// The time until the next check, after one with these signals. However fast memory is allocated,
    /// crossing a threshold is noticed within [`MIN_CHECK_INTERVAL`].
    #[must_use]
    pub fn next_check(&self, signals: &Signals<'_>) -> Duration {
        let is_calm = self.lending && self.frozen_since.is_none();
        if !is_calm || idle_milli(signals) < BUSY_IDLE_MILLI {
            return MIN_CHECK_INTERVAL;
        }
        let available = signals.memory_available_milli.unwrap_or_default();
        let spare_milli = available.saturating_sub(self.policy.memory_low_milli);
        let spare_mib = signals.memory_total_mib.saturating_mul(spare_milli) / 1_000;
        let time = time_to_fill(spare_mib, signals.capacity_cpus_milli);
        time.clamp(MIN_CHECK_INTERVAL, MAX_CHECK_INTERVAL)
    }
}
