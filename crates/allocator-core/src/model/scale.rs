//! Dominant shares: the largest part that somebody holds of the cluster's total in any kind.

use headroom_types::{kind::KINDS, resources::Amounts};

/// A dominant share in billionths of the cluster, divided by the weight.
pub(crate) type Share = u64;

/// A whole in billionths, for a weight in thousandths.
const WHOLE: f64 = 1e9 * 1e3;

/// The order is recomputed when the totals of the resource kinds have moved this much relative to
/// each other. While they grow together, no share passes another.
const MAX_DRIFT: f64 = 1e-3;

/// What a share is a part of.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Scale {
    total: Amounts,
    /// One over the total; 0 for kinds that the cluster lacks.
    parts: [f64; KINDS],
}

impl Scale {
    pub(crate) fn of(total: Amounts) -> Self {
        let parts = total.0.map(|all| if all == 0 { 0.0 } else { 1.0 / all as f64 });
        Self { total, parts }
    }

    #[inline]
    pub(crate) fn share(&self, held: Amounts, weight_milli: u64) -> Share {
        (self.part(held) * WHOLE / weight_milli.max(1) as f64) as Share
    }

    /// The dominant share as a fraction.
    #[inline]
    pub(crate) fn part(&self, held: Amounts) -> f64 {
        weighed(held, self.parts).fold(0.0, |most, part| if part > most { part } else { most })
    }

    /// Whether shares of `total` could stand in another order.
    #[inline]
    pub(crate) fn has_drifted(&self, total: Amounts) -> bool {
        self.total != total && self.differs_from(total)
    }

    fn differs_from(&self, total: Amounts) -> bool {
        let growth = total.0.iter().zip(self.parts).zip(self.total.0).map(|((new, part), old)| {
            match (old, *new) {
                (0, 0) => None,
                (0, _) | (_, 0) => Some(f64::INFINITY),
                (_, new) => Some(new as f64 * part),
            }
        });
        let (least, most) = growth
            .flatten()
            .fold((f64::INFINITY, 0.0_f64), |(least, most), by| (least.min(by), most.max(by)));
        most > least * (1.0 + MAX_DRIFT) || most.is_infinite()
    }
}

/// Each amount times its weight. Processors convert signed numbers in one step.
#[inline]
pub(crate) fn weighed(amounts: Amounts, weights: [f64; KINDS]) -> impl Iterator<Item = f64> {
    let signed = amounts.0.map(|amount| i64::try_from(amount).unwrap_or(i64::MAX));
    signed.into_iter().zip(weights).map(|(amount, weight)| amount as f64 * weight)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_dominant_kind_counts_and_weight_divides() {
        let scale = Scale::of(Amounts::of(10_000, 100_000));
        assert_eq!(scale.share(Amounts::of(1_000, 50_000), 1_000), 500_000_000);
        assert_eq!(scale.share(Amounts::of(1_000, 50_000), 2_000), 250_000_000);
        assert_eq!(Scale::default().share(Amounts::of(1_000, 0), 1_000), 0);
    }

    #[test]
    fn totals_that_grow_together_change_no_order() {
        let scale = Scale::of(Amounts::of(4_000, 8_000));
        assert!(!scale.has_drifted(Amounts::of(8_000, 16_000)));
        assert!(!scale.has_drifted(Amounts::of(8_001, 16_000)));
        assert!(scale.has_drifted(Amounts::of(8_100, 16_000)));
        assert!(scale.has_drifted(Amounts::of(4_000, 8_000).with_disk(1)));
        assert!(Scale::default().has_drifted(Amounts::of(1, 1)));
        assert!(!Scale::default().has_drifted(Amounts::ZERO));
    }
}
