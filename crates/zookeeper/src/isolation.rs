//! When a leader without agents lets another allocator lead.
//!
//! Either all agents have failed, or only the network between them and this leader. The leader cannot
//! tell, so the next allocator tries. If that one hears no agent either, it lets the next one try,
//! and so on. Each allocator waits longer each time, so that the leaders hardly change while there
//! are no agents.

use crate::lease::Moment;
use std::time::Duration;

/// After each attempt without an agent, the allocator waits for this many times as long.
const GROWTH: u32 = 4;
/// The waiting time grows this often.
const MAX_GROWTHS: u32 = 2;

/// What one allocator remembers, over all its terms.
#[derive(Clone, Debug)]
pub struct Isolation {
    /// The first waiting time.
    max_wait: Duration,
    /// The beginning of the time without agents in this term.
    since: Option<Moment>,
    /// Terms that have ended so since it heard an agent.
    attempts: u32,
}

impl Isolation {
    /// `max_wait`: time that a leader first waits for an agent.
    #[must_use]
    pub const fn new(max_wait: Duration) -> Self {
        Self { max_wait, since: None, attempts: 0 }
    }

    /// A term begins.
    pub const fn begin_term(&mut self) {
        self.since = None;
    }

    /// Whether the leader should let another allocator lead now. `known`: registered agents, of which
    /// `connected` are connected.
    pub fn ends_term(
        &mut self,
        now: Moment,
        (known, connected): (usize, usize),
        has_standby: bool,
    ) -> bool {
        if connected > 0 {
            self.attempts = 0;
        }
        if connected > 0 || known == 0 || !has_standby {
            self.since = None;
            return false;
        }
        let since = *self.since.get_or_insert(now);
        let is_isolated = now >= since + self.max_wait * GROWTH.pow(self.attempts);
        if is_isolated {
            self.attempts = (self.attempts + 1).min(MAX_GROWTHS);
        }
        is_isolated
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(10);

    /// The second in which the term ends, if it ends within an hour.
    fn lead(isolation: &mut Isolation, agents: (usize, usize), has_standby: bool) -> Option<u64> {
        isolation.begin_term();
        let at = |second: u64| Moment(second * 1_000_000_000);
        (0..3_600).find(|second| isolation.ends_term(at(*second), agents, has_standby))
    }

    #[test]
    fn a_leader_without_agents_gives_way_ever_more_rarely() {
        let mut isolation = Isolation::new(TIMEOUT);
        let terms: Vec<_> = (0..4).map(|_| lead(&mut isolation, (3, 0), true)).collect();
        assert_eq!(terms, [Some(10), Some(40), Some(160), Some(160)]);
        assert_eq!(lead(&mut isolation, (3, 1), true), None, "it hears an agent");
        assert_eq!(lead(&mut isolation, (3, 0), true), Some(10));
    }

    #[test]
    fn a_leader_stays_if_nobody_else_could_do_better() {
        for (agents, has_standby) in [((3, 0), false), ((0, 0), true)] {
            assert_eq!(lead(&mut Isolation::new(TIMEOUT), agents, has_standby), None);
        }
    }
}
