//! Compares an owner's latencies beside lent work with those that it has alone.
//!
//! A percentile of one second is noise. So each rule of the budget is a cumulative sum (Page's CUSUM):
//! slow events add to it, all events drain it at the allowed share, and it trips at a bound.

use super::Protection;
use std::collections::BTreeMap;

/// The baseline stands for at most this many events. Older ones fade.
const MAX_BASELINE_EVENTS: f64 = 6_000.0;
const MAX_RECENT_EVENTS: f64 = 1_000.0;
/// With fewer events there is no baseline.
const MIN_BASELINE_EVENTS: f64 = 50.0;
/// Without a baseline, only this is slow. Hard disks answer well within it.
const SLOW_WITHOUT_BASELINE_NS: f64 = 100e6;
/// The weight that the baseline keeps when the owner has become slower or faster by itself.
const STALE_WEIGHT: f64 = 0.25;

/// A stall counts as the events that would have arrived during it, but for at most this time.
const MAX_STALL_S: f64 = 0.1;
/// Time constant of the owner's rate of events.
const RATE_AVERAGE_S: f64 = 3.0;

/// Events that took between `low_ns` and `high_ns`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bucket {
    pub low_ns: u64,
    pub high_ns: u64,
    pub count: u64,
}

/// One rule of a budget: at most `allowed_share` of the events are slow.
struct Rule {
    /// Slow is above this quantile of the baseline, times `factor`, plus `slack_ns`.
    quantile: f64,
    factor: f64,
    slack_ns: f64,
    allowed_share: f64,
    /// The rule trips at the excess slow events of this time, and at least at `min_bound` of them.
    bound_s: f64,
    min_bound: f64,
}

impl Rule {
    fn slow_ns(&self, baseline_ns: f64) -> f64 {
        baseline_ns * self.factor + self.slack_ns
    }
}

const fn median(factor: f64) -> Rule {
    Rule {
        quantile: 0.5,
        factor,
        slack_ns: 50e3,
        allowed_share: 0.5,
        bound_s: 0.2,
        min_bound: 15.0,
    }
}

/// A small baseline knows this quantile much better than the 99th.
const fn upper(factor: f64, allowed_share: f64) -> Rule {
    Rule { quantile: 0.9, factor, slack_ns: 100e3, allowed_share, bound_s: 0.1, min_bound: 8.0 }
}

const fn tail(factor: f64) -> Rule {
    Rule {
        quantile: 0.99,
        factor,
        slack_ns: 200e3,
        allowed_share: 0.01,
        bound_s: 0.03,
        min_bound: 3.0,
    }
}

const fn budget(protection: Protection) -> [Rule; 3] {
    match protection {
        Protection::Strict => [median(1.1), upper(1.2, 0.1), tail(1.3)],
        Protection::Balanced | Protection::CpuOnly => [median(1.15), upper(1.3, 0.14), tail(1.75)],
    }
}

/// Events whose weights fade.
#[derive(Clone, Debug, Default)]
struct Histogram {
    /// By the bounds of their bucket.
    weights: BTreeMap<(u64, u64), f64>,
    events: f64,
}

impl Histogram {
    fn add(&mut self, buckets: &[Bucket], most_events: f64) {
        for bucket in buckets {
            let count = bucket.count as f64;
            *self.weights.entry((bucket.low_ns, bucket.high_ns)).or_default() += count;
            self.events += count;
        }
        if self.events > most_events {
            self.fade(most_events / self.events);
        }
    }

    fn fade(&mut self, factor: f64) {
        self.weights.values_mut().for_each(|weight| *weight *= factor);
        self.events *= factor;
    }

    fn quantile_ns(&self, quantile: f64) -> Option<f64> {
        let mut left = self.events * quantile;
        let weights = self.weights.iter().filter(|_| self.events >= MIN_BASELINE_EVENTS);
        for ((low_ns, high_ns), weight) in weights {
            if left < *weight {
                return Some(*low_ns as f64 + (high_ns - low_ns) as f64 * left / weight);
            }
            left -= weight;
        }
        None
    }
}

/// One kind of latency of one owner.
#[derive(Clone, Debug, Default)]
pub(super) struct Latency {
    baseline: Histogram,
    /// The latest events beside lent work. Only operators see them.
    recent: Histogram,
    excess: [f64; 3],
    events_per_s: f64,
}

impl Latency {
    pub(super) fn has_baseline(&self) -> bool {
        self.baseline.events >= MIN_BASELINE_EVENTS
    }

    pub(super) fn add_recent(&mut self, buckets: &[Bucket]) {
        self.recent.add(buckets, MAX_RECENT_EVENTS);
    }

    /// The percentile that is nearest to its budget, with its value, baseline and budget in milliseconds.
    pub(super) fn harm(&self, protection: Protection) -> Option<(f64, [f64; 3])> {
        let rules = budget(protection).into_iter().filter_map(|rule| {
            let baseline_ns = self.baseline.quantile_ns(rule.quantile)?;
            let all =
                [self.recent.quantile_ns(rule.quantile)?, baseline_ns, rule.slow_ns(baseline_ns)];
            Some((100.0 * rule.quantile, all.map(|ns| ns / 1e6)))
        });
        rules.max_by(|(_, a), (_, b)| (a[0] / a[2]).total_cmp(&(b[0] / b[2])))
    }

    /// Notes how many events a window of this length has, before they are judged or added to the baseline.
    pub(super) fn count(&mut self, events: u64, seconds: f64) {
        let weight = (seconds / RATE_AVERAGE_S).min(1.0);
        self.events_per_s += (events as f64 / seconds - self.events_per_s) * weight;
    }

    /// Adds events from a time with lent work. Returns whether the budget is broken.
    pub(super) fn judge(&mut self, buckets: &[Bucket], protection: Protection) -> bool {
        let events: f64 = buckets.iter().map(|bucket| bucket.count as f64).sum();
        let mut is_broken = false;
        for (index, rule) in budget(protection).iter().enumerate() {
            let threshold_ns = match self.baseline.quantile_ns(rule.quantile) {
                Some(baseline_ns) => rule.slow_ns(baseline_ns),
                None => SLOW_WITHOUT_BASELINE_NS,
            };
            let slow = buckets.iter().map(|bucket| bucket.slow(threshold_ns, self.events_per_s));
            let slow: f64 = slow.sum();
            let excess = &mut self.excess[index];
            *excess = (*excess + slow - events * rule.allowed_share).max(0.0);
            is_broken |= *excess >= rule.min_bound.max(rule.bound_s * self.events_per_s);
        }
        if is_broken {
            self.excess = [0.0; 3];
        }
        is_broken
    }

    /// Adds events from a time without lent work. Returns whether they break the budget all the same: then
    /// the owner has become slower by itself.
    pub(super) fn learn(&mut self, buckets: &[Bucket], protection: Protection) -> bool {
        let is_stale = self.judge(buckets, protection);
        if is_stale || self.is_faster(buckets) {
            self.baseline.fade(STALE_WEIGHT);
        }
        self.baseline.add(buckets, MAX_BASELINE_EVENTS);
        is_stale
    }

    /// Whether most events are well below the baseline's median. Such a baseline would hide harm.
    fn is_faster(&self, buckets: &[Bucket]) -> bool {
        let Some(median_ns) = self.baseline.quantile_ns(0.5) else { return false };
        let events: u64 = buckets.iter().map(|bucket| bucket.count).sum();
        let others: f64 = buckets.iter().map(|bucket| bucket.slow(median_ns / 1.25, 0.0)).sum();
        events >= 10 && others < events as f64 / 4.0
    }
}

impl Bucket {
    /// The number of events above the threshold, if they are spread evenly in the bucket. Clients that queue
    /// behind a stall share one event, such as a group commit, so a stall counts for them too.
    fn slow(&self, threshold_ns: f64, events_per_s: f64) -> f64 {
        let (low_ns, high_ns) = (self.low_ns as f64, self.high_ns as f64);
        let share = ((high_ns - threshold_ns) / (high_ns - low_ns).max(1.0)).clamp(0.0, 1.0);
        let stall_s = ((low_ns - threshold_ns) / 1e9).clamp(0.0, MAX_STALL_S);
        // An owner with rare events would never trip a rule.
        let weight = if stall_s < MAX_STALL_S { 1.0 } else { 5.0 } + stall_s * events_per_s;
        self.count as f64 * share * weight
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Protection::{Balanced, Strict};

    fn ms(latency: f64, count: u64) -> Bucket {
        Bucket { low_ns: (latency * 0.9e6) as u64, high_ns: (latency * 1.1e6) as u64, count }
    }

    fn with_baseline() -> Latency {
        let mut latency = Latency::default();
        assert!(!latency.learn(&[ms(1.0, 980), ms(3.0, 20)], Balanced));
        latency
    }

    #[test]
    fn a_slower_median_or_tail_breaks_the_budget_and_the_usual_latencies_do_not() {
        let mut latency = with_baseline();
        assert!((0..100).all(|_| !latency.judge(&[ms(1.0, 98), ms(3.0, 2)], Strict)));
        assert!(with_baseline().judge(&[ms(2.0, 40)], Balanced));
        assert!(with_baseline().judge(&[ms(1.0, 96), ms(8.0, 4)], Balanced));
        assert!(with_baseline().judge(&[ms(500.0, 1)], Balanced), "one long stall");
    }

    #[test]
    fn strict_allows_less() {
        let window = [ms(1.0, 94), ms(4.8, 6)];
        assert!(
            with_baseline().judge(&window, Strict) && !with_baseline().judge(&window, Balanced)
        );
    }

    #[test]
    fn without_a_baseline_only_long_stalls_count() {
        assert!(!Latency::default().judge(&[ms(20.0, 100)], Strict));
        assert!(Latency::default().judge(&[ms(900.0, 1)], Balanced));
    }

    #[test]
    fn the_baseline_follows_an_owner_that_becomes_slower_and_faster() {
        let (mut latency, slower) = (with_baseline(), [ms(10.0, 40)]);
        assert!(latency.learn(&slower, Balanced));
        assert!((0..4).any(|_| !latency.learn(&slower, Balanced)));
        assert!(!latency.judge(&slower, Balanced));
        (0..4).for_each(|_| assert!(!latency.learn(&[ms(1.0, 40)], Balanced)));
        assert!(latency.judge(&slower, Balanced));
    }

    #[test]
    fn the_harm_is_the_percentile_that_is_nearest_to_its_budget() {
        let at =
            |ms: u64, count| Bucket { low_ns: ms * 1_000_000, high_ns: ms * 1_000_000 + 1, count };
        let mut latency = Latency::default();
        latency.add_recent(&[at(1, 950), at(8, 50)]);
        assert_eq!(latency.harm(Balanced), None, "it has no baseline");
        latency.learn(&[at(1, 1_000)], Balanced);
        let (percentile, values) = latency.harm(Balanced).expect("a harm");
        assert_eq!(
            (percentile, values.map(|ms| (ms * 100.0).round())),
            (99.0, [800.0, 100.0, 195.0])
        );
    }
}
