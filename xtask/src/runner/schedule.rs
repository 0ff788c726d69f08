//! Decides which test starts when.
//!
//! Most tests with daemons mostly wait, and others compute. A fixed number at once would either waste the CPUs or
//! starve lent tasks, which run only on idle ones. So a further test starts only while CPU time is left over.

use std::{
    collections::VecDeque,
    fs,
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

use super::binaries::{PRODUCT, Test};

const SAMPLE_PERIOD: Duration = Duration::from_millis(250);
const MIN_IDLE_CPUS: f64 = 0.4;
const MAX_TESTS_PER_CPU: usize = 4;

/// The tests of one phase end before those of the next one start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Units,
    /// One at a time.
    Serial,
    /// Two at a time, because they need idle CPUs.
    Idle,
    Product,
}

impl Phase {
    fn of(test: &Test) -> Self {
        match &*test.binary.name {
            _ if test.name.split("::").any(|module| module == "serial") => Self::Serial,
            "idle" => Self::Idle,
            PRODUCT => Self::Product,
            _ => Self::Units,
        }
    }

    fn limit(self, cpus: usize, has_idle_cpu: bool) -> usize {
        match self {
            Self::Serial => 1,
            Self::Idle => 2,
            Self::Units | Self::Product if has_idle_cpu => cpus * MAX_TESTS_PER_CPU,
            Self::Units | Self::Product => cpus,
        }
    }
}

/// Calls `run` for each test in a thread, and `report` with its result.
pub(super) fn run_all<T: Send>(
    mut tests: Vec<Test>,
    jobs: Option<u32>,
    run: impl Fn(&Test) -> T + Sync,
    mut report: impl FnMut(&Test, T),
) {
    let cpus = thread::available_parallelism().map_or(1, usize::from);
    let jobs = jobs.map_or(usize::MAX, |jobs| jobs as usize);
    tests.sort_by_key(Phase::of);
    for tests in tests.chunk_by(|a, b| Phase::of(a) == Phase::of(b)) {
        let phase = Phase::of(&tests[0]);
        let mut waiting = VecDeque::from_iter(tests);
        let mut running = 0;
        let mut idle = IdleTime::now();
        let (sender, results) = mpsc::channel();
        thread::scope(|scope| {
            while running + waiting.len() > 0 {
                if running < phase.limit(cpus, idle.take()).min(jobs)
                    && let Some(test) = waiting.pop_front()
                {
                    let sender = sender.clone();
                    let run = &run;
                    scope.spawn(move || sender.send((test, run(test))));
                    running += 1;
                } else if let Ok((test, result)) = results.recv_timeout(SAMPLE_PERIOD) {
                    report(test, result);
                    running -= 1;
                }
            }
        });
    }
}

struct IdleTime {
    at: Instant,
    /// Of all CPUs, since the boot.
    idle_s: Option<f64>,
}

impl IdleTime {
    fn now() -> Self {
        let uptime = fs::read_to_string("/proc/uptime").unwrap_or_default();
        Self {
            at: Instant::now(),
            idle_s: uptime.split_whitespace().nth(1).and_then(|it| it.parse().ok()),
        }
    }

    /// Whether CPU time was left over. It is true at most once in a period, so that the next sample has the new test.
    fn take(&mut self) -> bool {
        let elapsed = self.at.elapsed();
        if elapsed < SAMPLE_PERIOD {
            return false;
        }
        let earlier = std::mem::replace(self, Self::now());
        let idle_s = self.idle_s.zip(earlier.idle_s).map(|(now, earlier)| now - earlier);
        idle_s.is_some_and(|idle_s| idle_s >= MIN_IDLE_CPUS * elapsed.as_secs_f64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runner::binaries::TestBinary;
    use std::sync::RwLock;

    #[test]
    fn each_test_runs_once_and_a_serial_one_alone() {
        let binary = TestBinary { name: PRODUCT.into(), file: "".into(), package: "".into() };
        let names = ["a", "a::serial::b", "c", "serial::d", "z"];
        let tests = names.map(|name| Test { binary: binary.clone(), name: name.into() });
        let machine = RwLock::new(());
        let run = |test: &Test| {
            let work = || thread::sleep(Duration::from_millis(20));
            if test.name.contains("serial") {
                machine.try_write().map(|_alone| work()).is_ok()
            } else {
                machine.try_read().map(|_shared| work()).is_ok()
            }
        };
        let mut passed = Vec::new();
        run_all(tests.into(), None, run, |test, is_ok| {
            passed.extend(is_ok.then(|| test.name.clone()))
        });
        passed.sort();
        assert_eq!(passed, names);
    }
}
