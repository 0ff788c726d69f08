//! Chooses the ports of lent tasks. Lent offers have none, so they come from a range of their own.

use headroom_allocator_core::machine::State;
use headroom_types::{
    ids::AgentId,
    ports::{LENT_PORTS, Ports},
};

/// The distance between the first ports of consecutive seeds.
const STRIDE: u64 = 8;

/// The ports that one node has left for lent tasks.
#[derive(Clone, Debug)]
pub(crate) struct LentPorts(Ports);

impl LentPorts {
    /// Those that neither its owners nor its tasks have.
    pub(crate) fn of(state: &State, agent: AgentId) -> Self {
        let mut free = Ports::for_lent_tasks();
        if let Some(agent) = state.agents.get(agent) {
            free = free.minus(&agent.report.owner_ports);
            let tasks = agent.tasks.iter().filter_map(|handle| state.tasks.by_handle.get(handle));
            for task in tasks.filter(|task| !task.request.ports.is_empty()) {
                free = free.minus(&task.request.ports);
            }
        }
        Self(free)
    }

    /// `seed` differs from start to start, so that a task does not get a port that its predecessor has left in
    /// TIME_WAIT, or that it could not bind itself. `None`: too few are left.
    pub(crate) fn take(&mut self, count: u32, seed: u64) -> Option<Ports> {
        let (first, last) = LENT_PORTS;
        let offset = seed.wrapping_mul(STRIDE) % u64::from(last - first + 1);
        let skipped = Ports::for_lent_tasks().first(offset as u32)?;
        let taken = self.0.minus(&skipped).first(count).or_else(|| self.0.first(count))?;
        self.0 = self.0.minus(&taken);
        Some(taken)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn no_port_is_given_twice_and_none_of_an_owner(
            of_owner in 20_000..29_000_u16,
            requests in prop::collection::vec((1..1_000_u32, any::<u64>()), 1..20),
        ) {
            let mut used = Ports::from_ranges(&[(of_owner, of_owner + 999)]).unwrap();
            let mut free = LentPorts(Ports::for_lent_tasks().minus(&used));
            for (count, seed) in requests {
                let Some(taken) = free.take(count, seed) else {
                    prop_assert!(used.count() + count > 10_000);
                    continue;
                };
                prop_assert_eq!(taken.count(), count);
                prop_assert!(Ports::for_lent_tasks().contains(&taken) && !taken.intersects(&used));
                used = used.union(&taken);
            }
        }
    }
}
