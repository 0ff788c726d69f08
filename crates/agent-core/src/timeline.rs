//! Divides the run time of a task among what it has done and waited for, step by step.
//!
//! The kernel counts the time of each thread. Within a step that is fitted into the time that has passed, so that a
//! parallel phase does not hide a later one in which the task sleeps.

use crate::exit::FinalUsage;
use headroom_types::time_use::{TaskTotals, TimeUse};
use std::time::Duration;

/// A task that is active for less of a step is idle. A JVM in a deadlock still has its timers.
const IDLE_SHARE: f64 = 0.01;

/// Totals of all threads of a task, from any start. `None`: it is not measured.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counters {
    pub cpu_ns: Option<u64>,
    /// It includes the time throttled, and grows only when a wait is over.
    pub cpu_wait_ns: Option<u64>,
    /// In uninterruptible sleep. It too grows only afterwards.
    pub disk_wait_ns: Option<u64>,
    pub throttled_ns: Option<u64>,
    pub read_bytes: Option<u64>,
    pub write_bytes: Option<u64>,
    pub refault_bytes: Option<u64>,
}

/// What the agent has done to a task in one step.
#[derive(Clone, Copy, Debug, Default)]
pub struct Restraints {
    pub frozen: Duration,
    /// A part of that.
    pub frozen_by_guard: Duration,
    /// The guard limits its disks, so its waits for them count as throttled.
    pub has_disk_limit: bool,
}

/// In seconds.
#[derive(Clone, Copy, Debug, Default)]
struct Parts {
    computing: f64,
    cpu_wait: f64,
    disk_wait: f64,
    cpu_limit: f64,
    disk_limit: f64,
    frozen_by_guard: f64,
    frozen_otherwise: f64,
    asleep: f64,
}

impl Parts {
    fn all(&mut self) -> [&mut f64; 8] {
        let Self {
            computing,
            cpu_wait,
            disk_wait,
            cpu_limit,
            disk_limit,
            frozen_by_guard,
            frozen_otherwise,
            asleep,
        } = self;
        [
            computing,
            cpu_wait,
            disk_wait,
            cpu_limit,
            disk_limit,
            frozen_by_guard,
            frozen_otherwise,
            asleep,
        ]
    }

    fn sum(mut self) -> f64 {
        self.all().into_iter().map(|part| *part).sum()
    }

    fn add(&mut self, mut other: Self, factor: f64) {
        self.all().into_iter().zip(other.all()).for_each(|(own, more)| *own += *more * factor);
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Timeline {
    parts: Parts,
    last_step: Parts,
    counters: Counters,
    /// Time that counts as asleep, and may turn out to be a wait that had not ended.
    unconfirmed_s: f64,
    idle: Duration,
    peak_cpus: f64,
    /// Nobody has seen the task's beginning, in which it may have been frozen.
    is_adopted: bool,
    peak_memory_bytes: Option<u64>,
    peak_cache_bytes: u64,
}

impl Timeline {
    /// `counters`: those at the start of its program, after its files were fetched.
    #[must_use]
    pub fn new(counters: Counters) -> Self {
        Self { counters, ..Self::default() }
    }

    /// For a task that has run for `age` under an earlier agent. The waits in `totals` are the cgroup's, while those
    /// of later steps count from 0.
    #[must_use]
    pub fn adopted(age: Duration, totals: Counters) -> Self {
        let mut timeline = Self { is_adopted: true, ..Self::default() };
        timeline.step(age, totals, Restraints::default());
        let counters = Counters { cpu_wait_ns: None, disk_wait_ns: None, ..totals };
        Self { counters, unconfirmed_s: 0.0, idle: Duration::ZERO, ..timeline }
    }

    pub fn step(&mut self, elapsed: Duration, counters: Counters, restraints: Restraints) {
        let before = std::mem::replace(&mut self.counters, counters);
        let seconds = |of: fn(&Counters) -> Option<u64>| {
            of(&counters).unwrap_or(0).saturating_sub(of(&before).unwrap_or(0)) as f64 / 1e9
        };
        let blocked = seconds(|it| it.disk_wait_ns);
        let threads = Parts {
            computing: seconds(|it| it.cpu_ns),
            cpu_wait: (seconds(|it| it.cpu_wait_ns) - seconds(|it| it.throttled_ns)).max(0.0),
            cpu_limit: seconds(|it| it.throttled_ns),
            disk_wait: if restraints.has_disk_limit { 0.0 } else { blocked },
            disk_limit: if restraints.has_disk_limit { blocked } else { 0.0 },
            ..Parts::default()
        };
        let frozen = restraints.frozen.min(elapsed);
        let awake = (elapsed - frozen).as_secs_f64();
        let active = threads.sum();
        let late = (active - awake).clamp(0.0, threads.cpu_wait + blocked).min(self.unconfirmed_s);
        let frozen_by_guard = restraints.frozen_by_guard.min(frozen).as_secs_f64();
        let mut step = Parts {
            frozen_by_guard,
            frozen_otherwise: frozen.as_secs_f64() - frozen_by_guard,
            asleep: (awake - active).max(0.0),
            ..Parts::default()
        };
        step.add(threads, if active > awake + late { (awake + late) / active } else { 1.0 });
        self.parts.asleep -= late;
        self.parts.add(step, 1.0);
        self.last_step = step;
        self.unconfirmed_s = if step.asleep > 0.0 { self.unconfirmed_s + step.asleep } else { 0.0 };
        let is_idle = frozen.is_zero() && active < awake * IDLE_SHARE;
        self.idle = if is_idle { self.idle + elapsed } else { Duration::ZERO };
        // A short step has too coarse counters.
        self.peak_cpus =
            self.peak_cpus.max((active - blocked) / (elapsed.as_secs_f64() + late).max(1.0));
    }

    /// `cache_bytes`: what the kernel could drop besides.
    pub fn note_memory(&mut self, needed_bytes: u64, cache_bytes: u64) {
        self.peak_memory_bytes = self.peak_memory_bytes.max(Some(needed_bytes));
        self.peak_cache_bytes = self.peak_cache_bytes.max(cache_bytes);
    }

    /// Adds the time since the last step. Only its CPU time is known, so the rest goes on as in that step.
    pub fn finish(&mut self, ran: Duration, cpu_ns: Option<u64>) {
        let rest = ran.as_secs_f64() - self.parts.sum();
        if rest <= 0.0 {
            // A step has seen the empty cgroup.
            self.parts.asleep = (self.parts.asleep + rest).max(0.0);
            return;
        }
        let more_ns =
            cpu_ns.zip(self.counters.cpu_ns).and_then(|(all, seen)| all.checked_sub(seen));
        let mut others = self.last_step;
        let mut computing = 0.0;
        if let Some(more_ns) = more_ns {
            computing = (more_ns as f64 / 1e9).min(rest);
            others.computing = 0.0;
        }
        // What a task has hardly done in its last step says nothing about the rest.
        if others.sum() < self.last_step.sum() * 0.1 || others.sum() == 0.0 {
            others = Parts { asleep: 1.0, ..Parts::default() };
        }
        self.parts.computing += computing;
        self.parts.add(others, (rest - computing) / others.sum());
    }

    /// Adds what it knows to the counters of the exit.
    pub fn complete(&self, usage: &mut FinalUsage) {
        let mut time_use = self.totals().time_use;
        time_use.read_bytes = time_use.read_bytes.max(usage.processes.map(|it| it.read_bytes));
        time_use.write_bytes = time_use.write_bytes.max(usage.processes.map(|it| it.write_bytes));
        usage.time_use = Some(time_use);
        usage.sampled_peak_bytes = self.peak_memory_bytes;
        usage.cache_bytes = usage.cache_bytes.max(self.peak_cache_bytes);
    }

    #[must_use]
    pub fn totals(&self) -> TaskTotals {
        let (parts, counters) = (self.parts, self.counters);
        let ms = |seconds: f64| (seconds * 1e3).round() as u64;
        let time_use = TimeUse {
            computing_ms: ms(parts.computing),
            cpu_wait_ms: counters.cpu_wait_ns.map(|_| ms(parts.cpu_wait)),
            disk_wait_ms: counters.disk_wait_ns.map(|_| ms(parts.disk_wait)),
            throttled_ms: counters.throttled_ns.map(|_| ms(parts.cpu_limit + parts.disk_limit)),
            frozen_ms: (!self.is_adopted)
                .then(|| ms(parts.frozen_by_guard + parts.frozen_otherwise)),
            asleep_ms: counters.cpu_wait_ns.and(counters.disk_wait_ns).map(|_| ms(parts.asleep)),
            cpu_limit_ms: ms(parts.cpu_limit),
            guard_ms: ms(parts.disk_limit + parts.frozen_by_guard),
            idle_ms: ms(self.idle.as_secs_f64()),
            peak_cpus_milli: (!self.is_adopted).then(|| ms(self.peak_cpus)),
            read_bytes: counters.read_bytes,
            write_bytes: counters.write_bytes,
            refault_bytes: counters.refault_bytes,
        };
        TaskTotals {
            time_use,
            cpu_seconds: counters.cpu_ns.unwrap_or(0) as f64 / 1e9,
            peak_memory_mib: self.peak_memory_bytes.map(|bytes| bytes as f64 / f64::from(1 << 20)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Each step has the milliseconds computing, waiting for a CPU, waiting for the disk, and frozen.
    fn after(steps: &[[u64; 4]]) -> Timeline {
        let mut timeline = Timeline::default();
        let mut sums_ns = [0; 3];
        for step in steps {
            sums_ns.iter_mut().zip(step).for_each(|(sum, ms)| *sum += ms * 1_000_000);
            let [cpu_ns, cpu_wait_ns, disk_wait_ns] = sums_ns.map(Some);
            let counters = Counters {
                cpu_ns,
                cpu_wait_ns,
                disk_wait_ns,
                throttled_ns: Some(0),
                ..Counters::default()
            };
            let frozen = Duration::from_millis(step[3]);
            timeline.step(SECOND, counters, Restraints { frozen, ..Restraints::default() });
        }
        timeline
    }

    /// The same, and asleep.
    fn parts(timeline: &Timeline) -> [u64; 5] {
        let it = timeline.totals().time_use;
        [Some(it.computing_ms), it.cpu_wait_ms, it.disk_wait_ms, it.frozen_ms, it.asleep_ms]
            .map(Option::unwrap)
    }

    #[test]
    fn a_wait_that_is_reported_late_is_no_sleep() {
        assert_eq!(parts(&after(&[[0; 4], [0; 4], [10, 2_990, 0, 0]])), [10, 2_990, 0, 0, 0]);
    }

    #[test]
    fn a_parallel_phase_hides_no_sleep() {
        let timeline = after(&[[0; 4], [8_000, 0, 0, 0], [0; 4], [0; 4]]);
        assert_eq!(parts(&timeline), [1_000, 0, 0, 0, 3_000]);
        assert_eq!(timeline.totals().time_use.idle_ms, 2_000);
    }

    #[test]
    fn the_last_moments_go_on_as_the_last_step_with_their_own_cpu_time() {
        let mut timeline = after(&[[200, 800, 0, 0]]);
        timeline.finish(Duration::from_millis(1_500), Some(350_000_000));
        assert_eq!(parts(&timeline), [350, 1_150, 0, 0, 0]);
    }

    #[test]
    fn page_cache_is_not_in_the_peak_and_hides_no_spike() {
        let peak = |seen_cache_bytes, of_cgroup, [max_rss_bytes, write_bytes]: [u64; 2]| {
            let processes = crate::exit::ProcessUsage { max_rss_bytes, write_bytes, read_bytes: 0 };
            let mut usage = FinalUsage {
                memory_peak_bytes: Some(of_cgroup),
                processes: Some(processes),
                ..FinalUsage::default()
            };
            let mut timeline = Timeline::default();
            timeline.note_memory(2, seen_cache_bytes);
            timeline.complete(&mut usage);
            usage.peak_without_cache_bytes()
        };
        assert_eq!(peak(300, 301, [0, 0]), Some(2));
        assert_eq!(peak(400, 900, [100, 400]), Some(500), "five processes between two samples");
        assert_eq!(peak(800, 802, [500, 800]), Some(500), "a spike after the file was deleted");
        assert_eq!(peak(0, 502, [2, 500]), Some(2), "a file between two samples");
    }

    proptest! {
        #[test]
        fn the_parts_add_up_to_the_run_time(
            steps in proptest::collection::vec([0..3_000_u64, 0..3_000, 0..900, 0..1_200], 1..40),
            rest_ms in 0..1_000_u64,
        ) {
            let mut timeline = after(&steps);
            let ran_ms = steps.len() as u64 * 1_000 + rest_ms;
            timeline.finish(Duration::from_millis(ran_ms), None);
            prop_assert!(parts(&timeline).iter().sum::<u64>().abs_diff(ran_ms) <= 3);
        }
    }
}
