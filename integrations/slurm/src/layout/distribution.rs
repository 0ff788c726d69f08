//! Divides tasks or GPUs among nodes, and numbers the tasks.

/// `--distribution`, as far as it is about nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) enum Distribution {
    /// The ranks of a node follow each other.
    #[default]
    Block,
    /// The nodes take turns, and each gets so many ranks at a time. `cyclic` has 1.
    Plane(u32),
}

impl Distribution {
    pub(crate) const fn plane_size(self) -> u32 {
        match self {
            Self::Block => 1,
            Self::Plane(size) => size,
        }
    }

    /// The ranks on the node at `position`, if the nodes have these numbers of tasks.
    pub(crate) fn ranks(self, counts: &[u32], position: usize) -> Vec<u32> {
        let turn = match self {
            Self::Block => u32::MAX,
            Self::Plane(size) => size,
        };
        let rank = |local: u32| {
            let earlier_turns = local - local % turn;
            let before = counts.iter().enumerate().map(|(other, count)| match other {
                _ if other < position => earlier_turns.saturating_add(turn).min(*count),
                _ if other > position => earlier_turns.min(*count),
                _ => local,
            });
            before.sum()
        };
        (0..counts[position]).map(rank).collect()
    }
}

/// Each node gets `least`, and the first ones get as much of the rest as their limits allow. `None`: it does not fit.
pub(crate) fn pack(total: u32, least: u32, limits: &[u32]) -> Option<Vec<u32>> {
    let mut left = total.saturating_sub(least.saturating_mul(limits.len() as u32));
    let take = |limit: &u32| {
        let more = limit.checked_sub(least)?.min(left);
        left -= more;
        Some(least + more)
    };
    let counts = limits.iter().map(take).collect::<Option<_>>()?;
    (left == 0).then_some(counts)
}

/// Each node gets one. Then they take turns, up to the next multiple of `step` and within their limits. `None`: it does
/// not fit.
pub(crate) fn spread(total: u32, step: u32, limits: &[u32]) -> Option<Vec<u32>> {
    let capacity: u64 = limits.iter().copied().map(u64::from).sum();
    if limits.contains(&0) || capacity < total.into() {
        return None;
    }
    let mut counts = vec![1; limits.len()];
    let mut left = total.saturating_sub(limits.len() as u32);
    let mut level = 0_u32;
    while left > 0 {
        level = level.saturating_add(step);
        for (count, limit) in counts.iter_mut().zip(limits) {
            let more = (level.min(*limit) - *count).min(left);
            *count += more;
            left -= more;
        }
    }
    Some(counts)
}

/// As [`spread`], and what exceeds the limits is divided evenly.
pub(crate) fn overcommit(total: u32, step: u32, limits: &[u32]) -> Vec<u32> {
    let limits: Vec<_> = limits.iter().map(|limit| (*limit).max(1)).collect();
    spread(total, step, &limits).unwrap_or_else(|| {
        let excess = even(total - limits.iter().sum::<u32>(), limits.len() as u32);
        limits.iter().zip(excess).map(|(limit, more)| limit + more).collect()
    })
}

/// The first nodes get one more than the others.
pub(crate) fn even(total: u32, nodes: u32) -> Vec<u32> {
    (0..nodes).map(|node| total / nodes + u32::from(node < total % nodes)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, prelude::*};

    proptest! {
        #[test]
        fn each_task_gets_one_node_and_one_rank(limits in vec(1_u32..9, 1..7), more in 0_u32..50, size in 1_u32..4) {
            let total = limits.len() as u32 + more;
            let fitting = [pack(total, 1, &limits), spread(total, size, &limits)];
            prop_assert!(fitting.iter().all(|it| it.is_some() == (total <= limits.iter().sum())));
            prop_assert!(fitting.iter().flatten().all(|it| it.iter().zip(&limits).all(|(count, limit)| count <= limit)));
            for counts in fitting.into_iter().flatten().chain([overcommit(total, size, &limits)]) {
                for distribution in [Distribution::Block, Distribution::Plane(size)] {
                    let mut ranks: Vec<_> = (0..counts.len()).flat_map(|at| distribution.ranks(&counts, at)).collect();
                    ranks.sort_unstable();
                    prop_assert_eq!(ranks, Vec::from_iter(0..total));
                }
            }
        }
    }
}
