//! Sizes that follow use: upwards at once, downwards slowly, never below the use.

pub(crate) mod growth;
pub(crate) mod siblings;

use std::time::Duration;

/// A size grows to this multiple of the use.
const MARGIN: f64 = 1.15;
/// Lent tasks also have each other's margins to grow into.
const LENT_MARGIN: f64 = 1.1;
/// It grows when the use comes this close.
const CLOSEST: f64 = 1.05;
/// It shrinks in steps of at least this part, so that a node seldom gets orders.
const LEAST_STEP: f64 = 0.05;
pub const LEAST_CPUS: f64 = 0.01;
pub const LEAST_MEMORY_MIB: f64 = 16.0;
/// A run gets so much more memory than the last one had if that ended for it.
pub const GROWTH: f64 = 2.0;

/// How fast sizes follow.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// A size that is not used halves in this time.
    half_life: Duration,
    /// CPU use is averaged over this time: a task that starts is busy for a moment, and may use idle CPUs anyway.
    cpu_average: Duration,
    margin: f64,
}

impl Pace {
    pub const SERVICE: Self = Self {
        half_life: Duration::from_secs(900),
        cpu_average: Duration::from_secs(60),
        margin: MARGIN,
    };

    /// A lent task may be over in seconds, so it is judged by a part of its age. Up to `settled` it only grows.
    pub(crate) fn of_lent(age: Duration, settled: Duration) -> Self {
        const PARTS: u32 = 8;
        const MAX_HALF_LIFE: Duration = Duration::from_secs(300);
        let half_life = (age / PARTS).clamp(Duration::from_secs(1), MAX_HALF_LIFE);
        Self {
            half_life: if age < settled { Duration::MAX } else { half_life },
            cpu_average: half_life.min(Self::SERVICE.cpu_average),
            margin: LENT_MARGIN,
        }
    }
}

/// One resource of a running task, in CPUs or MiB.
#[derive(Clone, Copy, Debug, Default)]
pub struct Seen {
    pub held: f64,
    pub used: f64,
    /// The node's forecast of its peak. It is `held` while the task is young.
    pub peak: Option<f64>,
    pub limit: Option<f64>,
}

/// The size of one resource of a running task.
#[derive(Clone, Copy, Debug, Default)]
pub struct Size {
    /// What it should hold, and when that was worked out.
    aim: Option<(f64, Duration)>,
    average: f64,
}

impl Size {
    /// The CPUs to hold from now on. `None`: as many as before. A task that lacks CPUs only waits, so an old peak does
    /// not count.
    pub fn cpus(&mut self, now: Duration, seen: Seen, pace: Pace) -> Option<f64> {
        let passed = self.aim.map_or(Duration::ZERO, |(_, at)| now.saturating_sub(at));
        let weight = 1.0 - (-passed.div_duration_f64(pace.cpu_average)).exp();
        self.average += (seen.used - self.average) * weight;
        self.follow(now, Seen { used: self.average, peak: None, ..seen }, LEAST_CPUS, pace)
    }

    /// The same for memory. It stays above the forecast peak.
    pub fn memory_mib(&mut self, now: Duration, seen: Seen, pace: Pace) -> Option<f64> {
        self.follow(
            now,
            Seen { peak: seen.peak.or(Some(seen.held)), ..seen },
            LEAST_MEMORY_MIB,
            pace,
        )
    }

    fn follow(&mut self, now: Duration, seen: Seen, least: f64, pace: Pace) -> Option<f64> {
        let (before, at) = self.aim.unwrap_or((seen.held, now));
        let decayed =
            before * 0.5_f64.powf(now.saturating_sub(at).div_duration_f64(pace.half_life));
        // The forecast only stops the decay: it never exceeds what is held, so it would raise itself.
        let peak = seen.used.max(seen.peak.unwrap_or_default());
        let floor = (peak * pace.margin).max(least).min(before);
        let is_tight = seen.used * CLOSEST > seen.held;
        let aim = decayed.max(floor).max(if is_tight { seen.used * pace.margin } else { 0.0 });
        let aim = aim.min(seen.limit.unwrap_or(f64::MAX));
        self.aim = Some((aim, now));
        let size = in_thousandths(aim).min(seen.limit.unwrap_or(f64::MAX));
        let shrinks = size < seen.held * (1.0 - LEAST_STEP);
        (shrinks || is_tight && size > seen.held).then_some(size)
    }
}

/// Amounts have three decimals.
fn in_thousandths(amount: f64) -> f64 {
    (amount * 1e3).ceil() / 1e3
}

/// What to promise a task with this peak.
#[must_use]
pub fn for_peak(peak: f64, least: f64) -> f64 {
    in_thousandths(peak * MARGIN).max(least)
}

/// An ended run of a batch job.
#[derive(Clone, Copy, Debug, Default)]
pub struct Run {
    pub memory_mib: f64,
    pub peak_memory_mib: Option<f64>,
    pub lacked_memory: bool,
    /// On average.
    pub used_cpus: Option<f64>,
}

/// The CPUs and MiB that the next run needs, by the last ones. `None`: they do not tell.
#[must_use]
pub fn next_run(runs: &[Run]) -> (Option<f64>, Option<f64>) {
    // What has sufficed is never raised. A lent task may have grown beyond its request.
    let memory_mib = |run: &Run| match run.lacked_memory {
        true => Some(run.memory_mib * GROWTH),
        false => run.peak_memory_mib.map(|peak| {
            for_peak(peak, LEAST_MEMORY_MIB).ceil().min(run.memory_mib.max(peak.ceil()))
        }),
    };
    // Without a margin: a run that kept its whole node busy must fit there again.
    let cpus = |run: &Run| Some((run.used_cpus? * 10.0).floor().max(1.0) / 10.0);
    let most = |of: &dyn Fn(&Run) -> Option<f64>| runs.iter().filter_map(of).reduce(f64::max);
    (most(&cpus), most(&memory_mib))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// What is held after so many seconds of a steady use.
    fn memory_after(seconds: u32, mut seen: Seen) -> f64 {
        let mut size = Size::default();
        for second in 0..seconds {
            seen.held = size.memory_mib(SECOND * second, seen, Pace::SERVICE).unwrap_or(seen.held);
        }
        seen.held
    }

    #[test]
    fn memory_grows_at_once_and_shrinks_slowly_to_its_peak() {
        let seen = Seen { held: 128.0, used: 20.0, peak: Some(40.0), limit: None };
        assert_eq!(memory_after(1, Seen { used: 400.0, ..seen }).round(), 460.0);
        assert_eq!(memory_after(1, Seen { used: 400.0, limit: Some(410.0), ..seen }), 410.0);
        assert_eq!(memory_after(60, seen), 128.0);
        assert!((60.0..70.0).contains(&memory_after(900, seen)));
        assert!((46.0..49.0).contains(&memory_after(9_000, seen)));
        assert_eq!(
            memory_after(9_000, Seen { peak: None, ..seen }),
            128.0,
            "nobody knows its peak"
        );
        assert_eq!(memory_after(9_000, Seen { peak: Some(128.0), ..seen }), 128.0, "it is young");
    }

    #[test]
    fn a_busy_start_takes_no_whole_cpus() {
        let (mut size, mut held) = (Size::default(), 0.1);
        let mut run = |seconds: std::ops::Range<u32>, used| {
            for second in seconds {
                let seen = Seen { held, used, ..Seen::default() };
                held = size.cpus(SECOND * second, seen, Pace::SERVICE).unwrap_or(held);
            }
            held
        };
        assert!(run(0..4, 2.0) < 0.15);
        assert!(run(4..400, 2.0) > 2.0);
    }

    #[test]
    fn the_next_run_gets_what_the_last_ones_needed() {
        let run = Run { memory_mib: 512.0, peak_memory_mib: Some(200.0), ..Run::default() };
        assert_eq!(next_run(&[]), (None, None));
        assert_eq!(next_run(&[Run { used_cpus: Some(1.97), ..run }]), (Some(1.9), Some(230.0)));
        assert_eq!(next_run(&[run, Run { lacked_memory: true, ..run }]).1, Some(1_024.0));
        assert_eq!(next_run(&[Run { peak_memory_mib: Some(512.0), ..run }]).1, Some(512.0));
        assert_eq!(next_run(&[Run { peak_memory_mib: Some(2_048.0), ..run }]).1, Some(2_048.0));
    }

    proptest! {
        #[test]
        fn memory_is_never_below_its_use(uses in proptest::collection::vec((0.0..4e3, 1..9_000_u32), 1..99)) {
            let (mut size, mut held, mut now) = (Size::default(), 128.0, Duration::ZERO);
            for (used, seconds) in uses {
                now += SECOND * seconds;
                let seen = Seen { held, used, peak: Some(used), limit: None };
                held = size.memory_mib(now, seen, Pace::SERVICE).unwrap_or(held);
                prop_assert!(held >= used && held >= LEAST_MEMORY_MIB, "{held} for {used}");
            }
        }
    }
}
