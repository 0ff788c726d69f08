//! Who leaves when lent tasks need more memory than there is.
//!
//! Lent tasks hold what they use, so together they may be promised more than their node has. The oldest never leaves for
//! a later one, which is why all of them finish in the end.

use crate::{
    model::{agents::Agent, request::Request, state::State, tasks::Task},
    policy::overcommit::ceiling,
};
use headroom_types::{
    ids::{FrameworkId, TaskHandle},
    task_status::TaskState,
};

/// A lent task's memory, in thousandths of a MiB.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Claim {
    pub(crate) task: TaskHandle,
    pub(crate) held: u64,
    pub(crate) need: u64,
    pub(crate) promised: u64,
    /// A preemption would fail it.
    pub(crate) runs_once: bool,
}

/// All get what they need of their promise, the oldest first, and then the rest in the same order. Those for which
/// `capacity` does not last have to leave. Only growth makes them: what an owner needs back, the node takes.
///
/// A task with a promise may also burst into the node's `margin`, which the node defends itself.
pub(crate) fn victims(mut claims: Vec<Claim>, capacity: u64, mut margin: u64) -> Vec<TaskHandle> {
    let before_growth = claims.iter().map(|claim| claim.need.min(claim.held)).sum();
    let mut left = capacity.max(before_growth);
    let mut victims = Vec::new();
    claims.sort_unstable_by_key(|claim| claim.task);
    claims.retain(|claim| {
        let rest = left.checked_sub(claim.need.min(claim.promised));
        left = rest.unwrap_or(left);
        victims.extend(rest.is_none().then_some(claim.task));
        rest.is_some()
    });
    claims.sort_by_key(|claim| !claim.runs_once);
    for claim in claims {
        let burst = claim.need.saturating_sub(claim.promised);
        match left.checked_sub(burst) {
            Some(rest) => left = rest,
            None if claim.promised > 0 && burst - left <= margin => {
                margin -= burst - left;
                left = 0;
            }
            None => {
                victims.push(claim.task);
                left += claim.promised;
            }
        }
    }
    victims
}

/// What the lent tasks of a node can have together, in thousandths of a MiB.
#[derive(Clone, Copy, Debug, Default)]
pub struct LentMemory {
    /// For new tasks.
    pub lendable: u64,
    /// For tasks that grow: all that its owners leave now, whatever the forecast says.
    pub capacity: u64,
    /// If it had no owners.
    pub ceiling: u64,
    /// The most that was lendable in the last [`crate::MEMORY_WINDOW`], or in the one before.
    pub recent: u64,
    /// A limit of the user or role is below what a node has for it.
    pub is_limited: bool,
}

impl State {
    /// `None`: it holds no lent memory, or is about to free it.
    pub(crate) fn claim_of(&self, task: &Task) -> Option<Claim> {
        if !task.revocable || !task.state.holds_resources() || task.state == TaskState::Killing {
            return None;
        }
        Some(Claim {
            task: task.handle,
            held: task.request.amounts.memory_milli_mib(),
            need: task.usage.memory_need_milli_mib().unwrap_or(0),
            promised: task.promised_memory_milli_mib,
            runs_once: self
                .frameworks
                .get(&task.framework)
                .is_some_and(|it| it.info.terms.runs_once),
        })
    }

    #[must_use]
    pub fn lent_memory(&self, agent: &Agent) -> LentMemory {
        let tasks = agent.tasks.iter().filter_map(|handle| self.tasks.by_handle.get(handle));
        let of_lent =
            tasks.filter(|task| task.revocable).map(|task| task.used().memory_milli_mib());
        let used = agent.report.usage.memory_milli_mib.unwrap_or(0);
        let ceiling = ceiling(agent.total.amounts, &self.settings).memory_milli_mib();
        let lendable = agent.lendable.memory_milli_mib();
        let capacity = ceiling.saturating_sub(used.saturating_sub(of_lent.sum())).max(lendable);
        let recent = agent.most_lendable_memory.get();
        let allowed = agent.report.max_lent_memory_milli_mib.unwrap_or(u64::MAX);
        LentMemory {
            lendable,
            capacity: capacity.min(allowed),
            ceiling: ceiling.min(allowed),
            recent,
            is_limited: false,
        }
    }

    /// The most of each that one of the nodes for this request has, within the limits of its framework's user.
    #[must_use]
    pub fn most_lent_memory(&self, id: FrameworkId, request: &Request) -> LentMemory {
        let mut most = LentMemory::default();
        for seat in self.frameworks.get(&id).into_iter().flat_map(|it| self.seats.of(it)) {
            let limit = self.memory_limit(self.accounts.get(seat.account));
            let is_right = |agent: &&Agent| {
                agent.suits(request) && seat.barrier(agent, self.settings.domain.as_ref()).is_none()
            };
            for one in self.agents.iter().filter(is_right).map(|agent| self.lent_memory(agent)) {
                most.lendable = most.lendable.max(one.lendable.min(limit));
                most.capacity = most.capacity.max(one.capacity.min(limit));
                most.ceiling = most.ceiling.max(one.ceiling.min(limit));
                most.recent = most.recent.max(one.recent.min(limit));
                most.is_limited |= limit < one.capacity;
            }
        }
        most
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Each has held, need and promised, the oldest first.
    fn claims(sizes: &[[u64; 3]]) -> Vec<Claim> {
        let claim = |(number, &[held, need, promised]): (u64, &[u64; 3])| Claim {
            task: TaskHandle::from_number(number),
            held,
            need,
            promised,
            runs_once: false,
        };
        (0..).zip(sizes).map(claim).collect()
    }

    fn leave(claims: Vec<Claim>, capacity: u64) -> Vec<u64> {
        victims(claims, capacity, 0).iter().map(|task| task.number()).collect()
    }

    #[test]
    fn a_promise_wins_over_later_tasks_and_over_growth_without_one() {
        assert_eq!(leave(claims(&[[1, 8, 8], [6, 6, 6], [2, 2, 2]]), 10), [1]);
        assert_eq!(leave(claims(&[[1, 8, 0], [6, 6, 6]]), 10), [0]);
        assert_eq!(leave(claims(&[[1, 6, 0], [1, 6, 0], [1, 6, 0]]), 13), [2]);
    }

    #[test]
    fn a_task_that_cannot_start_again_grows_first() {
        let mut both = claims(&[[6, 6, 0], [1, 6, 0]]);
        both[1].runs_once = true;
        assert_eq!(leave(both, 10), [0]);
    }

    #[test]
    fn only_a_task_with_a_promise_bursts_into_the_margin() {
        let leaves = |need, promised| !victims(claims(&[[1, need, promised]]), 10, 2).is_empty();
        assert_eq!([leaves(12, 1), leaves(13, 1), leaves(11, 0)], [false, true, true]);
    }

    #[test]
    fn nobody_leaves_for_an_owner() {
        assert_eq!(leave(claims(&[[5, 5, 5], [5, 5, 0]]), 1), [0; 0]);
    }

    proptest! {
        #[test]
        fn the_rest_fits_and_nobody_leaves_needlessly(
            sizes in proptest::collection::vec([0..50_u64, 0..50, 0..50], 1..12),
            capacity in 0..300_u64,
        ) {
            let left = leave(claims(&sizes), capacity);
            let capacity = capacity.max(sizes.iter().map(|[held, need, _]| held.min(need)).sum());
            let staying = (0..).zip(&sizes).filter(|(number, _)| !left.contains(number));
            prop_assert!(staying.map(|(_, [_, need, _])| need).sum::<u64>() <= capacity);
            prop_assert_eq!(left.is_empty(), sizes.iter().map(|[_, need, _]| need).sum::<u64>() <= capacity);
            let [_, need, promised] = sizes[0];
            prop_assert!(!(left.contains(&0) && need <= promised.min(capacity)));
        }
    }
}
