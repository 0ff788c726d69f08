//! Exponentially weighted moving averages.

use headroom_types::{report::Usage, time::Time};
use std::time::Duration;

/// CPU usage outside of tasks is averaged over this many times as long as that of tasks. Nobody has
/// reserved it, and lent tasks make room for it within a second. So a short burst of other programs
/// must not keep CPUs from being lent for a day.
const SYSTEM_AVERAGES: u32 = 30;

/// Averages the CPU usage of a node's tasks and of its system, before they are forecast.
#[derive(Clone, Copy, Debug)]
pub struct Averaging {
    over: Duration,
    system: Average,
}

impl Averaging {
    pub(super) const fn over(over: Duration) -> Self {
        Self { over, system: Average(None) }
    }

    /// Starts the system's average again.
    pub const fn restart(&mut self) {
        self.system = Average(None);
    }

    /// Adds a step to the average `of` a task.
    pub fn task(&self, now: Time, of: &mut Average, usage: Usage) -> Usage {
        let average = |used| of.observe(now, used, self.over, self.over);
        Usage { cpus_milli: usage.cpus_milli.and_then(average), ..usage }
    }

    pub fn system(&mut self, now: Time, usage: Usage) -> Usage {
        let average = |used| self.system.observe(now, used, self.over * SYSTEM_AVERAGES, self.over);
        Usage { cpus_milli: usage.cpus_milli.and_then(average), ..usage }
    }
}

/// An exponentially weighted moving average: usage from `over` ago has the weight 1/e. Absent until
/// `after` has passed, because a single busy second at the start would count as the peak of a day.
///
/// Averaging is safe because lent CPU can be reclaimed within 0.1 s. An owner that now and then
/// needs its whole guarantee for a second therefore need not keep all of it for a day.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Average(Option<Seen>);

#[derive(Clone, Copy, Debug, PartialEq)]
struct Seen {
    first: Time,
    last: Time,
    /// Sum of the weighted samples, and sum of the weights.
    used: f64,
    weight: f64,
}

impl Average {
    /// Adds the usage up to `now` and returns the average.
    pub fn observe(
        &mut self,
        now: Time,
        used: u64,
        over: Duration,
        after: Duration,
    ) -> Option<u64> {
        let seen = self.0.get_or_insert(Seen { first: now, last: now, used: 0.0, weight: 0.0 });
        let past = now.since(seen.last).as_secs_f64() / over.as_secs_f64();
        // With a zero `over` the average is the current usage.
        let past = if over.is_zero() { 0.0 } else { (-past).exp() };
        seen.used = seen.used * past + used as f64 * (1.0 - past);
        seen.weight = seen.weight * past + (1.0 - past);
        seen.last = now;
        let enough = now.since(seen.first) >= after && seen.weight > 0.0;
        enough.then(|| (seen.used / seen.weight).round() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OVER: Duration = Duration::from_secs(10);

    fn second(number: u64) -> Time {
        Time::from_millis(number * 1_000)
    }

    #[test]
    fn short_bursts_count_little_and_long_ones_fully() {
        let mut average = Average::default();
        let mut at = |number: u64, used| average.observe(second(number), used, OVER, OVER);
        let early: Vec<_> = (0..10).map(|number| at(number, 100)).collect();
        assert!(early.iter().all(Option::is_none), "{early:?}");
        assert_eq!(at(10, 100), Some(100));
        (11..60).for_each(|number| assert_eq!(at(number, 100), Some(100)));
        let burst = at(60, 2_000).unwrap();
        assert!((270..290).contains(&burst), "a tenth of the way: {burst}");
        assert!((61..130).map(|number| at(number, 2_000).unwrap()).last().unwrap() > 1_990);
        assert_eq!(at(1_000, 100), Some(100), "old usage is forgotten");
    }

    #[test]
    fn a_busy_first_second_is_averaged() {
        let mut average = Average::default();
        let all = (0..12).map(|number| {
            average.observe(second(number), if number == 1 { 2_000 } else { 100 }, OVER, OVER)
        });
        let first = all.flatten().next().unwrap();
        assert!((150..350).contains(&first), "{first}");
    }

    #[test]
    fn averages_add_up_and_a_zero_period_does_not_average() {
        let (mut one, mut two, mut both) = <(Average, Average, Average)>::default();
        for number in 0..50_u64 {
            let (now, a, b) = (second(number), number % 7 * 300, number % 3 * 90);
            let apart = one.observe(now, a, OVER, OVER).zip(two.observe(now, b, OVER, OVER));
            let together = both.observe(now, a + b, OVER, OVER);
            assert_eq!(apart.is_some(), together.is_some());
            let off = apart.zip(together).map(|((a, b), sum)| (a + b).abs_diff(sum));
            assert!(off.is_none_or(|off| off <= 1), "{apart:?} {together:?}");
            let zero = Duration::ZERO;
            assert_eq!(Average::default().observe(now, a, zero, zero), Some(a));
        }
    }
}
