//! A lower bound on the least cost, for problems that take the exact solver too long.
//!
//! Slots get a price instead of a limit. Then each source chooses alone, and that is easy. What all
//! sources pay, less the price of all capacity, never exceeds the least cost (weak duality). The closer
//! the prices are to those of the best solution, the closer is the bound.

use super::simplex::Source;

/// The bound with these prices, which must not be negative. Arguments as for
/// [`least_cost`](super::simplex::least_cost).
pub(super) fn at_least(
    sources: &[Source],
    slots: &[i64],
    cost: impl Fn(usize, usize) -> i64,
    prices: &[i64],
) -> i128 {
    let mut costs = Vec::with_capacity(slots.len());
    let paid = sources.iter().enumerate().map(|(number, source)| {
        let overflow = cost(number, slots.len());
        costs.clear();
        let all = (source.from..slots.len()).map(|slot| cost(number, slot) + prices[slot]);
        costs.extend(all.filter(|cost| *cost < overflow));
        cheapest(&mut costs, source, overflow)
    });
    let paid: i128 = paid.sum();
    let capacity = slots.iter().zip(prices);
    paid - capacity.map(|(slot, price)| i128::from(*slot) * i128::from(*price)).sum::<i128>()
}

/// The cost of sending a source's supply where it is cheapest. `costs`: of the slots that are cheaper
/// than the overflow.
fn cheapest(costs: &mut [i64], source: &Source, overflow: i64) -> i128 {
    let per_slot = source.per_slot.max(1);
    let full = usize::try_from(source.supply / per_slot).unwrap_or(usize::MAX);
    let whole = |costs: &[i64]| {
        costs.iter().map(|cost| i128::from(*cost) * i128::from(per_slot)).sum::<i128>()
    };
    if full >= costs.len() {
        let left = source.supply - per_slot * costs.len() as i64;
        return whole(costs) + i128::from(left) * i128::from(overflow);
    }
    let (cheaper, next, _) = costs.select_nth_unstable(full);
    whole(cheaper) + i128::from(source.supply % per_slot) * i128::from(*next)
}

#[cfg(test)]
mod tests {
    use super::{super::simplex::least_cost, *};
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn no_prices_lead_above_the_least_cost(
            sources in prop::collection::vec((0i64..30, 1i64..12, 0usize..6), 1..7),
            slots in prop::collection::vec(0i64..20, 1..7),
            costs in prop::collection::vec(0i64..50, 49),
            prices in prop::collection::vec(0i64..50, 7),
        ) {
            let source = |(supply, per_slot, from): (i64, i64, usize)| {
                Source { supply, per_slot, from: from.min(slots.len()) }
            };
            let sources: Vec<_> = sources.into_iter().map(source).collect();
            let cost = |source: usize, slot: usize| costs[source * 7 + slot];
            let least = least_cost(&sources, &slots, cost, u64::MAX).unwrap();
            prop_assert!(at_least(&sources, &slots, cost, &prices) <= least);
            if let Err(prices) = least_cost(&sources, &slots, cost, 0) {
                prop_assert!(at_least(&sources, &slots, cost, &prices) <= least);
            }
        }
    }
}
