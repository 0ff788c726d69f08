//! The median of the rounds, with its confidence interval.

use serde::Serialize;

const CONFIDENCE: f64 = 0.95;

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct Summary {
    pub(crate) median: f64,
    pub(super) low: f64,
    pub(super) high: f64,
    /// The probability that the true median is between `low` and `high`, whatever the distribution.
    /// It is below 95 % with fewer than six values: then these are the lowest and the highest.
    pub(super) confidence: f64,
}

impl Summary {
    /// Without values everything is NaN, which meets no target.
    pub(crate) fn of(values: impl IntoIterator<Item = f64>) -> Self {
        let mut sorted: Vec<_> = values.into_iter().collect();
        if sorted.is_empty() {
            sorted.push(f64::NAN);
        }
        sorted.sort_by(f64::total_cmp);
        let (count, last) = (sorted.len(), sorted.len() - 1);
        let left_out = (1..count / 2).take_while(|out| coverage(count, *out) >= CONFIDENCE).count();
        Self {
            median: f64::midpoint(sorted[last / 2], sorted[count / 2]),
            low: sorted[left_out],
            high: sorted[last - left_out],
            confidence: coverage(count, left_out),
        }
    }
}

/// The sign test: each value is below the true median with a probability of one half.
fn coverage(count: usize, left_out: usize) -> f64 {
    let (mut exactly, mut at_most) = (0.5_f64.powi(count as i32), 0.0);
    for below in 0..=left_out {
        at_most += exactly;
        exactly *= (count - below) as f64 / (below + 1) as f64;
    }
    1.0 - 2.0 * at_most
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intervals_are_those_of_the_sign_test() {
        let of = |count: u32| {
            let summary = Summary::of((1..=count).rev().map(f64::from));
            (summary.median, summary.low, summary.high)
        };
        assert_eq!([of(1), of(3), of(8)], [(1.0, 1.0, 1.0), (2.0, 1.0, 3.0), (4.5, 1.0, 8.0)]);
        assert_eq!([of(9), of(20)], [(5.0, 2.0, 8.0), (10.5, 6.0, 15.0)]);
        assert_eq!(Summary::of([1.0, 2.0, 3.0]).confidence, 0.75);
    }
}
