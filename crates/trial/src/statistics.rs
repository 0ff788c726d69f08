//! Judges by the pairs of a trial whether somebody is worse off beside lent tasks.

use std::collections::BTreeSet;

use serde::Serialize;

use super::window::{Pair, Window};

/// An owner is harmed if it waits longer by more than this part of its computing and waiting time.
pub(crate) const MATTERS: f64 = 0.05;
/// And a response that takes this much longer, in parts of the time alone.
const MATTERS_TO_PROBE: f64 = 0.1;
/// The trial ends early only after this many pairs.
pub(crate) const LEAST_PAIRS: usize = 5;

/// Student's t for 95 % and 99.9 %, two-sided, by degrees of freedom from 1 on. The last one counts for all
/// more, which makes intervals a little too wide.
pub(crate) const T_95: [f64; 30] = [
    12.706, 4.303, 3.182, 2.776, 2.571, 2.447, 2.365, 2.306, 2.262, 2.228, 2.201, 2.179, 2.160,
    2.145, 2.131, 2.120, 2.110, 2.101, 2.093, 2.086, 2.080, 2.074, 2.069, 2.064, 2.060, 2.056,
    2.052, 2.048, 2.045, 2.042,
];
pub(crate) const T_99_9: [f64; 30] = [
    636.619, 31.599, 12.924, 8.610, 6.869, 5.959, 5.408, 5.041, 4.781, 4.587, 4.437, 4.318, 4.221,
    4.140, 4.073, 4.015, 3.965, 3.922, 3.883, 3.850, 3.819, 3.792, 3.768, 3.745, 3.725, 3.707,
    3.690, 3.674, 3.659, 3.646,
];

/// What can be said of an owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// If there is a difference, it is too small to matter.
    Unharmed,
    Harmed,
    /// More windows would tell.
    Unsure,
}

/// A metric beside lent tasks and alone, and the difference.
#[derive(Debug, Clone, Serialize)]
pub struct Comparison {
    pub name: String,
    pub pairs: usize,
    pub beside_lent: f64,
    pub alone: f64,
    /// Its 95 % interval. Null: there are too few pairs.
    pub difference: Option<[f64; 2]>,
    pub verdict: Verdict,
    /// The difference from which on it is harm.
    #[serde(skip)]
    pub matters: f64,
}

/// The waits of each owner, those who waited longest first.
pub fn owners(pairs: &[Pair]) -> Vec<Comparison> {
    let compared = waits(pairs).map(|(name, metrics)| compare(name, &metrics, MATTERS));
    let mut compared: Vec<_> = compared.filter(|it| it.pairs > 0).collect();
    compared.sort_by(|a, b| b.beside_lent.total_cmp(&a.beside_lent));
    compared
}

/// The probe's median and its 95th percentile, in milliseconds.
pub fn probe(pairs: &[Pair]) -> Vec<Comparison> {
    let p50 = metrics(pairs, |window| window.answers?.p50_ms);
    let p95 = metrics(pairs, |window| window.answers?.p95_ms);
    let compared = [("half of the answers within", p50), ("95 % of them within", p95)];
    let compared = compared.into_iter().filter(|(_, metrics)| !metrics.is_empty());
    let matters =
        |metrics: &[(f64, f64)]| MATTERS_TO_PROBE * mean(metrics.iter().map(|(_, alone)| *alone));
    compared.map(|(name, metrics)| compare(name, &metrics, matters(&metrics))).collect()
}

/// An owner that is clearly worse off. The limit is strict, because this is asked after each pair.
pub fn clearly_harmed(pairs: &[Pair]) -> Option<String> {
    let is_harmed = |(_, metrics): &(&String, Vec<_>)| {
        let interval = interval(metrics, &T_99_9).filter(|_| metrics.len() >= LEAST_PAIRS);
        interval.is_some_and(|[low, _]| low > MATTERS)
    };
    waits(pairs).find(is_harmed).map(|(name, _)| name.clone())
}

/// Each owner with its waits beside lent tasks and alone.
fn waits(pairs: &[Pair]) -> impl Iterator<Item = (&String, Vec<(f64, f64)>)> {
    let names: BTreeSet<_> = pairs.iter().flat_map(|pair| pair.alone.waited.keys()).collect();
    names.into_iter().map(|name| (name, metrics(pairs, |window| window.waited.get(name).copied())))
}

/// Pairs where both windows have the metric.
fn metrics(pairs: &[Pair], of: impl Fn(&Window) -> Option<f64>) -> Vec<(f64, f64)> {
    pairs.iter().filter_map(|pair| Some((of(&pair.beside_lent)?, of(&pair.alone)?))).collect()
}

pub(crate) fn compare(name: &str, metrics: &[(f64, f64)], matters: f64) -> Comparison {
    let difference = interval(metrics, &T_95);
    Comparison {
        name: name.to_owned(),
        pairs: metrics.len(),
        beside_lent: mean(metrics.iter().map(|(beside, _)| *beside)),
        alone: mean(metrics.iter().map(|(_, alone)| *alone)),
        difference,
        verdict: verdict(difference, matters),
        matters,
    }
}

/// As [`compare`], with geometric means and the interval of their ratio. All values must be positive.
pub(crate) fn compare_ratios(
    name: &str,
    values: &[(f64, f64)],
    matters: f64,
    t: &[f64; 30],
) -> Comparison {
    let logs: Vec<_> = values.iter().map(|(beside, alone)| (beside.ln(), alone.ln())).collect();
    let alone = mean(logs.iter().map(|(_, alone)| *alone)).exp();
    let difference = interval(&logs, t).map(|ends| ends.map(|log| alone * log.exp_m1()));
    Comparison {
        name: name.to_owned(),
        pairs: values.len(),
        beside_lent: mean(logs.iter().map(|(beside, _)| *beside)).exp(),
        alone,
        difference,
        verdict: verdict(difference, matters),
        matters,
    }
}

fn verdict(difference: Option<[f64; 2]>, matters: f64) -> Verdict {
    match difference {
        Some([low, _]) if low > matters => Verdict::Harmed,
        Some([_, high]) if high <= matters => Verdict::Unharmed,
        _ => Verdict::Unsure,
    }
}

/// Where the mean difference lies. `None`: there are too few pairs.
fn interval(metrics: &[(f64, f64)], t: &[f64; 30]) -> Option<[f64; 2]> {
    let freedom = metrics.len().checked_sub(1).filter(|freedom| *freedom > 0)?;
    let differences = metrics.iter().map(|(beside, alone)| beside - alone);
    let middle = mean(differences.clone());
    let variance = differences.map(|it| (it - middle).powi(2)).sum::<f64>() / freedom as f64;
    let error = (variance / metrics.len() as f64).sqrt() * t[freedom.min(t.len()) - 1];
    Some([middle - error, middle + error])
}

pub(crate) fn mean(values: impl Iterator<Item = f64>) -> f64 {
    let (count, sum) = values.fold((0, 0.0), |(count, sum), value| (count + 1, sum + value));
    if count == 0 { 0.0 } else { sum / f64::from(count) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    /// Pairs of a day on which everybody waits longer and longer, with noise.
    fn pairs(count: u32, harm: f64) -> Vec<Pair> {
        let noise = |n: u32| f64::from(n.wrapping_mul(2_654_435_761) >> 20) / 4_096.0 * 0.01;
        let window = |waited| Window {
            waited: BTreeMap::from([("nginx".to_owned(), waited)]),
            ..Default::default()
        };
        let pair = |n| {
            let load = f64::from(n) * 0.005;
            Pair {
                beside_lent: window(load + harm + noise(2 * n)),
                alone: window(load + noise(2 * n + 1)),
            }
        };
        (0..count).map(pair).collect()
    }

    #[test]
    fn a_harmed_owner_is_found_and_others_are_not() {
        let verdict = |harm| owners(&pairs(40, harm))[0].verdict;
        assert_eq!(verdict(0.0), Verdict::Unharmed);
        assert_eq!(verdict(0.02), Verdict::Unharmed, "it is too little to matter");
        assert_eq!(verdict(0.1), Verdict::Harmed);
        assert_eq!(clearly_harmed(&pairs(40, 0.0)), None);
        assert_eq!(clearly_harmed(&pairs(4, 0.5)), None, "too early");
        assert_eq!(clearly_harmed(&pairs(8, 0.1)).as_deref(), Some("nginx"));
    }

    #[test]
    fn one_pair_has_no_interval() {
        let compared = &owners(&pairs(1, 0.5))[0];
        assert_eq!((compared.difference, compared.verdict), (None, Verdict::Unsure));
        assert!(owners(&[]).is_empty() && probe(&pairs(3, 0.0)).is_empty());
    }

    /// One trial in twenty may say more than 95 % allow. Here, of 2,000 trials without a difference.
    #[test]
    fn the_interval_holds_what_it_promises() {
        let mut state = 1_u64;
        let mut random = || {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            (state >> 40) as f64 / (1_u64 << 24) as f64
        };
        let mut wrong = 0;
        for _ in 0..2_000 {
            let metrics: Vec<_> = (0..10).map(|_| (random(), random())).collect();
            let [low, high] = interval(&metrics, &T_95).expect("an interval");
            wrong += u32::from(low > 0.0 || high < 0.0);
        }
        assert!((60..=140).contains(&wrong), "{wrong} of 2,000");
    }
}
