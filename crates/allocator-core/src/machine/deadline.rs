//! What happens by itself when its time comes.
//!
//! A deadline is checked against the state when it comes due, so one that was overtaken does no harm.

use crate::model::filter::Hides;
use headroom_types::{
    ids::{AgentId, FrameworkId},
    time::Time,
};
use std::collections::BTreeSet;

/// What comes due. Offers keep their own order in [`crate::model::offer::Offers`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Deadline {
    /// A filter on offers of this agent and kind may have ended.
    Filters(AgentId, Hides),
    /// A framework's failover timeout has elapsed.
    Framework(FrameworkId),
    /// An agent has been silent too long.
    Agent(AgentId),
    /// Agents that the registry does not know have had the time to return.
    UnknownAgents,
    /// More of the overdue agents may be declared lost.
    Losses,
    /// Unacknowledged operation results are sent again.
    Feedback(FrameworkId),
    /// Frameworks may get another inverse offer of this agent.
    InverseOffers(AgentId),
    /// The tasks left on a draining agent are killed again.
    Drain(AgentId),
}

/// All deadlines, the next first.
#[derive(Clone, Debug, Default)]
pub(crate) struct Deadlines(BTreeSet<(Time, Deadline)>);

impl Deadlines {
    pub(crate) fn add(&mut self, when: Time, what: Deadline) {
        self.0.insert((when, what));
    }

    /// Cancels a deadline.
    pub(crate) fn remove(&mut self, when: Time, what: Deadline) {
        self.0.remove(&(when, what));
    }

    pub(crate) fn next(&self) -> Option<Time> {
        self.0.first().map(|(when, _)| *when)
    }

    /// The next that is due at `now`, taken out.
    pub(crate) fn pop_due(&mut self, now: Time) -> Option<Deadline> {
        if self.next()? > now {
            return None;
        }
        self.0.pop_first().map(|(_, what)| what)
    }
}
