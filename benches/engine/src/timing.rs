//! Elapsed time and CPU time of an operation. On a shared machine, the elapsed time includes the
//! time slices of other programs.

use nix::time::{ClockId, clock_gettime};
use std::{
    ops::AddAssign,
    time::{Duration, Instant},
};

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Took {
    pub(crate) wall: Duration,
    pub(crate) cpu: Duration,
}

impl AddAssign for Took {
    fn add_assign(&mut self, more: Self) {
        self.wall += more.wall;
        self.cpu += more.cpu;
    }
}

/// CPU time that this thread has used.
fn thread_cpu_time() -> Duration {
    clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).map(Duration::from).unwrap_or_default()
}

/// Runs `act` and measures its time.
pub(crate) fn timed<R>(act: impl FnOnce() -> R) -> (R, Took) {
    let (cpu, wall) = (thread_cpu_time(), Instant::now());
    let result = act();
    let wall = wall.elapsed();
    (result, Took { wall, cpu: thread_cpu_time().saturating_sub(cpu) })
}

/// Runs `act` and measures only its elapsed time. Reading the CPU clock is a system call, which takes about as long as
/// a short command.
pub(crate) fn timed_without_cpu<R>(act: impl FnOnce() -> R) -> (R, Took) {
    let start = Instant::now();
    let result = act();
    (result, Took { wall: start.elapsed(), cpu: Duration::ZERO })
}

/// The medians of elapsed time and of CPU time, each taken by itself. Zero if `all` is empty.
pub(crate) fn median(all: &[Took]) -> Took {
    let middle = |of: fn(&Took) -> Duration| {
        let mut all: Vec<_> = all.iter().map(of).collect();
        all.sort_unstable();
        all.get(all.len() / 2).copied().unwrap_or_default()
    };
    Took { wall: middle(|took| took.wall), cpu: middle(|took| took.cpu) }
}

/// The maxima of elapsed time and of CPU time, each taken by itself.
pub(crate) fn worst(all: &[Took]) -> Took {
    let most = |of: fn(&Took) -> Duration| all.iter().map(of).max().unwrap_or_default();
    Took { wall: most(|took| took.wall), cpu: most(|took| took.cpu) }
}
