//! Silent agents: those that wait to be declared lost, and the recent losses.

use crate::model::agents::Agent;
use headroom_types::{ids::AgentId, time::Time};
use std::{
    collections::{BTreeSet, VecDeque},
    time::Duration,
};

/// How many agents may be declared lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LossLimit {
    /// This part of all agents, in thousandths, and at least one agent.
    pub part_milli: u64,
    /// Within any span of this length.
    pub window: Duration,
}

impl Default for LossLimit {
    fn default() -> Self {
        Self { part_milli: 100, window: Duration::from_secs(600) }
    }
}

impl LossLimit {
    /// How many of `agents`.
    #[must_use]
    pub fn of(self, agents: usize) -> usize {
        let part = agents as u64 * self.part_milli / 1_000;
        usize::try_from(part).unwrap_or(usize::MAX).max(1)
    }
}

/// Agents that wait to be declared lost, and the recent losses.
#[derive(Clone, Debug, Default)]
pub struct Losses {
    /// Silent for longer than the agent timeout, by the beginning of their silence.
    pub(crate) overdue: BTreeSet<(Time, AgentId)>,
    /// The times of the losses within the last window, oldest first.
    recent: VecDeque<Time>,
}

impl Losses {
    /// Number of agents that wait to be declared lost.
    #[must_use]
    pub fn overdue(&self) -> usize {
        self.overdue.len()
    }

    /// Whether an agent waits to be declared lost.
    #[must_use]
    pub fn has(&self, agent: &Agent) -> bool {
        agent.gone_since.is_some_and(|since| self.overdue.contains(&(since, agent.id)))
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = (Time, AgentId)> {
        self.overdue.iter().copied()
    }

    /// An agent has returned, or was removed.
    pub(crate) fn forget(&mut self, agent: &Agent) {
        if let Some(since) = agent.gone_since {
            self.overdue.remove(&(since, agent.id));
        }
    }

    /// Removes and returns the agent to declare lost now. Otherwise returns when the next loss is
    /// allowed. `remaining`: number of known agents.
    pub(crate) fn take(
        &mut self,
        now: Time,
        remaining: usize,
        limit: LossLimit,
    ) -> Option<Result<AgentId, Time>> {
        let (_, next) = *self.overdue.first()?;
        let agents = remaining + self.recent.len();
        while self.recent.front().is_some_and(|at| now.since(*at) >= limit.window) {
            self.recent.pop_front();
        }
        if let Some(first) = self.recent.front()
            && self.recent.len() >= limit.of(agents)
        {
            return Some(Err(*first + limit.window));
        }
        self.overdue.pop_first();
        self.recent.push_back(now);
        Some(Ok(next))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use proptest::prelude::*;

    proptest! {
        /// Agents fall silent, return and are declared lost at random times.
        #[test]
        fn no_window_has_more_losses_than_the_limit(
            part_milli in 0_u64..=1_000,
            window in 1_u64..50,
            events in prop::collection::vec((0_u64..20, 0_u64..40, any::<bool>()), 1..200),
        ) {
            let limit = LossLimit { part_milli, window: Duration::from_nanos(window) };
            let (mut now, mut losses, mut lost) = (0, Losses::default(), Vec::new());
            let agents = 40;
            for (pause, agent, returns) in events {
                now += pause;
                let entry = (Time::ZERO, AgentId::from_number(agent));
                match returns {
                    true => _ = losses.overdue.remove(&entry),
                    false => _ = losses.overdue.insert(entry),
                }
                let time = Time::from_nanos(now);
                let again = loop {
                    // As many agents come as are lost.
                    match losses.take(time, agents - losses.recent.len(), limit) {
                        Some(Ok(_)) => lost.push(now),
                        Some(Err(again)) => break Some(again),
                        None => break None,
                    }
                };
                // Whoever waits is lost as soon as the window allows it.
                prop_assert_eq!(again.is_some(), losses.overdue() > 0);
                prop_assert!(again.is_none_or(|again| again > time));
                let within = lost.iter().filter(|at| **at + window > now).count();
                prop_assert!(within <= limit.of(agents), "{within} within a window");
                prop_assert!(again.is_none() || within == limit.of(agents), "{within}: more may be");
            }
        }
    }
}
