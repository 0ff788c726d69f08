//! Compares an owner's latencies beside lent work with those that it has alone.
//!
//! A percentile of one second is noise. So each rule of the budget is a cumulative sum (Page's CUSUM):
//! slow events add to it, all events drain it at the allowed share, and it trips at a bound.
//!
//! Any one of a disk's owners can trip a rule by chance. So the more of them are judged, and the smaller a
//! baseline is, the more evidence a rule needs.

use super::Protection;
use std::{collections::BTreeMap, time::Duration};

/// The baseline stands for at most this many events. Older ones fade.
const MAX_BASELINE_EVENTS: f64 = 6_000.0;
const MAX_RECENT_EVENTS: f64 = 1_000.0;
/// With fewer events there is no baseline.
const MIN_BASELINE_EVENTS: f64 = 50.0;
/// Without a baseline, only this is slow. Hard disks answer well within it.
const SLOW_WITHOUT_BASELINE_NS: f64 = 100e6;
/// The weight that the baseline keeps when the owner has become slower by itself.
const STALE_WEIGHT: f64 = 0.25;

/// Clients that queue behind one event, such as a group commit, all suffer from it. So an event is a *stall* if
/// this many more would have arrived while it was late, or if it is late by [`LONG_STALL_S`].
const STALL_EVENTS: f64 = 2.0;
/// A longer stall counts as several.
pub(super) const LONG_STALL_S: f64 = 0.1;
/// The rule for stalls trips at so many more than the owner has by itself.
const STALL_BOUND: f64 = 3.0;
/// The share of stalls that an owner may have by itself, although its baseline is too small to show one.
const MAX_UNSEEN_STALL_SHARE: f64 = 0.002;
/// An outlier takes so many times the budget of the tail.
const OUTLIER_FACTOR: f64 = 3.0;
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

/// A lower limit makes the bursts of lent work rarer, but not shorter than its requests in flight. So a slack below
/// the length of one burst leaves it next to nothing.
const fn tail(factor: f64, slack_ns: f64) -> Rule {
    Rule { quantile: 0.99, factor, slack_ns, allowed_share: 0.01, bound_s: 0.03, min_bound: 3.0 }
}

const fn budget(protection: Protection) -> [Rule; 3] {
    match protection {
        Protection::Strict => [median(1.1), upper(1.2, 0.1), tail(1.3, 200e3)],
        Protection::Balanced | Protection::CpuOnly => {
            [median(1.3), upper(1.3, 0.16), tail(1.5, 300e3)]
        }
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

    fn stalls(&self, threshold_ns: f64, events_per_s: f64) -> f64 {
        self.weights
            .iter()
            .map(|((low_ns, _), weight)| weight * stalls(*low_ns, threshold_ns, events_per_s))
            .sum()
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
    excess_stalls: f64,
    /// The logarithm of the number of latencies that are judged on the disk.
    doubt: f64,
    events_per_s: f64,
}

impl Latency {
    pub(super) fn has_baseline(&self) -> bool {
        self.baseline.events >= MIN_BASELINE_EVENTS
    }

    pub(super) const fn events_per_s(&self) -> f64 {
        self.events_per_s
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
    pub(super) fn count(&mut self, events: u64, seconds: f64, busy_latencies: usize) {
        self.doubt = (busy_latencies.max(1) as f64).ln();
        let weight = (seconds / RATE_AVERAGE_S).min(1.0);
        self.events_per_s += (events as f64 / seconds - self.events_per_s) * weight;
    }

    /// The longest of these events, if it is far beyond the budget of the tail.
    pub(super) fn outlier(&self, buckets: &[Bucket], protection: Protection) -> Option<Duration> {
        let [.., tail] = budget(protection);
        let least_ns = OUTLIER_FACTOR * tail.slow_ns(self.baseline.quantile_ns(tail.quantile)?);
        let longest_ns = buckets.iter().map(|it| it.low_ns.midpoint(it.high_ns)).max()?;
        (longest_ns as f64 >= least_ns).then(|| Duration::from_nanos(longest_ns))
    }

    /// Adds events from a time with lent work. Returns whether the budget is broken.
    pub(super) fn judge(&mut self, buckets: &[Bucket], protection: Protection) -> bool {
        let events: f64 = buckets.iter().map(|bucket| bucket.count as f64).sum();
        let rules = budget(protection);
        let thresholds_ns = rules.each_ref().map(|rule| {
            self.baseline
                .quantile_ns(rule.quantile)
                .map_or(SLOW_WITHOUT_BASELINE_NS, |baseline_ns| rule.slow_ns(baseline_ns))
        });
        let mut is_broken = self.judge_stalls(buckets, events, thresholds_ns[2]);
        let known = self.baseline.events.max(MIN_BASELINE_EVENTS);
        for ((rule, threshold_ns), excess) in rules.iter().zip(thresholds_ns).zip(&mut self.excess)
        {
            let slow: f64 = buckets.iter().map(|bucket| bucket.slow(threshold_ns)).sum();
            let standard_error = (rule.quantile * (1.0 - rule.quantile) / known).sqrt();
            let allowed_share = rule.allowed_share + (1.5 + self.doubt / 2.0) * standard_error;
            *excess = (*excess + slow - events * allowed_share).max(0.0);
            let bound = rule.min_bound.max(rule.bound_s * self.events_per_s);
            is_broken |= *excess >= bound + 2.0 * self.doubt;
        }
        if is_broken {
            self.excess = [0.0; 3];
            self.excess_stalls = 0.0;
        }
        is_broken
    }

    /// All requests that are in flight share a stall, so only the longest of a window counts.
    fn judge_stalls(&mut self, buckets: &[Bucket], events: f64, threshold_ns: f64) -> bool {
        let longest_ns = buckets.iter().map(|bucket| bucket.low_ns).max().unwrap_or_default();
        let seen = stalls(longest_ns, threshold_ns, self.events_per_s);
        let known = self.baseline.events.max(MIN_BASELINE_EVENTS);
        let own_share = 2.0 * self.baseline.stalls(threshold_ns, self.events_per_s) / known;
        let allowed_share = own_share + MAX_UNSEEN_STALL_SHARE.min(STALL_BOUND / known);
        self.excess_stalls = (self.excess_stalls + seen - events * allowed_share).max(0.0);
        self.excess_stalls >= STALL_BOUND + self.doubt
    }

    /// Adds events from a time without lent work. Returns whether they break the budget all the same: then
    /// the owner has become slower by itself.
    pub(super) fn learn(&mut self, buckets: &[Bucket], protection: Protection) -> bool {
        let is_stale = self.judge(buckets, protection);
        if self.is_faster(buckets) {
            // Even a faded rest of it would be the tail of the new one.
            self.baseline = Histogram::default();
        } else if is_stale {
            self.baseline.fade(STALE_WEIGHT);
        }
        self.baseline.add(buckets, MAX_BASELINE_EVENTS);
        is_stale
    }

    /// Whether most events are well below the baseline's median. Such a baseline would hide harm.
    fn is_faster(&self, buckets: &[Bucket]) -> bool {
        let Some(median_ns) = self.baseline.quantile_ns(0.5) else { return false };
        let events: u64 = buckets.iter().map(|bucket| bucket.count).sum();
        let others: f64 = buckets.iter().map(|bucket| bucket.slow(median_ns / 1.25)).sum();
        events >= 10 && others < events as f64 / 4.0
    }
}

impl Bucket {
    /// The number of events above the threshold, if they are spread evenly in the bucket.
    fn slow(&self, threshold_ns: f64) -> f64 {
        let (low_ns, high_ns) = (self.low_ns as f64, self.high_ns as f64);
        self.count as f64 * ((high_ns - threshold_ns) / (high_ns - low_ns).max(1.0)).clamp(0.0, 1.0)
    }
}

/// How many stalls one event counts as.
fn stalls(latency_ns: u64, threshold_ns: f64, events_per_s: f64) -> f64 {
    let late_s = (latency_ns as f64 - threshold_ns) / 1e9;
    let is_stall = late_s >= LONG_STALL_S || late_s * events_per_s >= STALL_EVENTS;
    if is_stall { (late_s / LONG_STALL_S).clamp(1.0, 2.0 * STALL_BOUND) } else { 0.0 }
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
        assert!(with_baseline().judge(&[ms(1.0, 95), ms(8.0, 5)], Balanced));
        assert!(with_baseline().judge(&[ms(500.0, 1)], Balanced), "one long stall");
    }

    #[test]
    fn stalls_count_only_beyond_those_that_the_owner_has_by_itself() {
        let trips = |own_stalls, period| {
            let mut latency = Latency::default();
            latency.count(600, RATE_AVERAGE_S, 1);
            latency.learn(&[ms(1.0, 5_000), ms(50.0, own_stalls)], Balanced);
            let window = |at| [ms(1.0, 50), ms(if at % period == 0 { 50.0 } else { 1.0 }, 1)];
            (0..1_000).any(|at| latency.judge(&window(at), Balanced))
        };
        assert!(trips(0, 10) && !trips(10, 10) && trips(10, 3));
    }

    #[test]
    fn strict_allows_less() {
        let window = [ms(1.0, 94), ms(4.5, 6)];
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
        assert!(latency.judge(&[ms(1.0, 90), ms(10.0, 10)], Balanced), "the tail follows too");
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
            (99.0, [800.0, 100.0, 180.0])
        );
    }
}
