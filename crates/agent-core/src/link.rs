//! The agent's side of the link to the allocator: who it is, whom it obeys, and when it connects again.
//!
//! Any side may die or be cut off at any time. The hello of the next stream repeats all that the agent
//! knows, so nothing depends on how the last one ended. Of two allocators that both believe to lead, the
//! agent obeys the one with the later epoch: it stores that epoch before it obeys the first order of it.

use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, time::Duration};
use thiserror::Error;

/// The first and the longest pause before connecting again.
const PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(1));

/// The longest time between two heartbeats.
const MAX_HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);

/// How an agent keeps its lease with an allocator that gives it up after `agent_timeout` of silence.
#[derive(Clone, Copy, Debug)]
pub struct LeaseTerms {
    pub agent_timeout: Duration,
}

impl LeaseTerms {
    #[must_use]
    pub fn heartbeat_interval(self) -> Duration {
        (self.agent_timeout / 8).min(MAX_HEARTBEAT_INTERVAL)
    }

    /// For a heartbeat that was `sent` then, and has come back. The rest of the timeout is for pausing the tasks, and for
    /// clocks that differ in speed.
    #[must_use]
    pub fn expiry(self, sent: Duration) -> Duration {
        sent.saturating_add(self.agent_timeout / 4 * 3)
    }
}

/// The agent's id and own name, and the epoch of the newest allocator it has obeyed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// Empty until an allocator has welcomed the agent.
    pub agent_id: String,
    /// The agent refuses orders of an older epoch.
    pub epoch: u64,
    /// A random name, stored before the agent first connects.
    #[serde(default)]
    pub instance: String,
    /// Random names of the newest starts with this state directory, the present one first.
    #[serde(default)]
    pub starts: Vec<String>,
}

/// An allocator that another one has replaced.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error(
    "it is at epoch {epoch}, and the agent has obeyed epoch {newest}: another one leads by now"
)]
pub struct OldEpoch {
    epoch: u64,
    newest: u64,
}

/// The streams of one agent, one after the other.
#[derive(Clone, Debug)]
pub struct LinkSession {
    identity: Identity,
    is_welcome: bool,
    pause: Duration,
    /// Attempts since the last welcome.
    attempts: u32,
}

impl LinkSession {
    /// An agent that has not connected yet.
    #[must_use]
    pub const fn new(identity: Identity) -> Self {
        Self { identity, is_welcome: false, pause: PAUSES.0, attempts: 1 }
    }

    /// What the hello says of the agent.
    #[must_use]
    pub const fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Whether the allocator has welcomed the agent on this stream.
    #[must_use]
    pub const fn is_welcome(&self) -> bool {
        self.is_welcome
    }

    /// Which attempt this one is since the last stream on which the agent was welcome, from 1.
    #[must_use]
    pub const fn attempts(&self) -> u32 {
        self.attempts
    }

    /// Whether the agent obeys an order of this epoch.
    #[must_use]
    pub const fn obeys(&self, epoch: u64) -> bool {
        epoch >= self.identity.epoch
    }

    /// Takes the allocator's welcome. Returns whether the identity has changed and must be stored.
    ///
    /// # Errors
    /// The agent has obeyed a later allocator, so the stream must end.
    pub fn welcome(&mut self, agent_id: &str, epoch: u64) -> Result<bool, OldEpoch> {
        if !self.obeys(epoch) {
            return Err(OldEpoch { epoch, newest: self.identity.epoch });
        }
        self.is_welcome = true;
        let is_new = self.identity.agent_id != agent_id || self.identity.epoch != epoch;
        self.identity.agent_id = agent_id.to_owned();
        self.identity.epoch = epoch;
        Ok(is_new)
    }

    /// The stream has ended, or none came about. Returns the pause before the next attempt: between half
    /// of the current one and all of it, by `random`, so that agents that lost one allocator do not come
    /// back at once.
    pub fn disconnect(&mut self, random: u8) -> Duration {
        if std::mem::take(&mut self.is_welcome) {
            self.pause = PAUSES.0;
            self.attempts = 0;
        }
        self.attempts = self.attempts.saturating_add(1);
        let pause = self.pause / 2 + self.pause * u32::from(random) / 510;
        self.pause = (self.pause * 2).min(PAUSES.1);
        pause
    }
}

// What the agent's log says while there is no allocator: each reason once an outage.
//
// An agent tries again every second. With a warning for each attempt, a day without an allocator would
// fill a disk, and hide the reason.

/// Reasons that are named in one outage. Further ones are only counted.
const MAX_REASONS: usize = 16;
/// An outage is over when a stream has lasted this long. Two agents that take each other's place end each
/// other's streams much sooner.
const CALM: Duration = Duration::from_secs(60);

/// The current outage, or the last one.
#[derive(Clone, Debug, Default)]
pub struct Outage {
    reasons: BTreeSet<String>,
}

impl Outage {
    /// The stream has ended for this reason, or none came about. `lasted`: how long the agent was linked.
    /// Returns whether the log should name the reason.
    pub fn is_news(&mut self, reason: &str, lasted: Option<Duration>) -> bool {
        if lasted.is_some_and(|lasted| lasted >= CALM) {
            self.reasons.clear();
        }
        self.reasons.len() < MAX_REASONS && self.reasons.insert(reason.to_owned())
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn an_old_allocator_changes_nothing() {
        let mut session = LinkSession::new(Identity::default());
        assert_eq!(session.welcome("A1", 3), Ok(true));
        assert_eq!(session.welcome("A1", 3), Ok(false));
        session.disconnect(0);
        let before = session.identity().clone();
        let outdated = session.welcome("A2", 2).expect_err("it was replaced").to_string();
        assert!(outdated.contains("epoch 2") && outdated.contains("epoch 3"), "{outdated}");
        assert!(!session.is_welcome() && !session.obeys(2) && session.obeys(3) && session.obeys(4));
        assert_eq!(session.identity(), &before);
    }

    #[test]
    fn pauses_grow_until_the_agent_is_welcome() {
        let mut session = LinkSession::new(Identity::default());
        let mut pauses = |random| (0..6).map(|_| session.disconnect(random).as_millis()).collect();
        let longest: Vec<_> = pauses(255);
        assert_eq!(longest, [100, 200, 400, 800, 1_000, 1_000]);
        assert_eq!(pauses(0), [500; 6]);
        assert_eq!(session.attempts(), 13);
        session.welcome("A1", 1).expect("the first allocator");
        assert_eq!((session.disconnect(255).as_millis(), session.attempts()), (100, 1));
    }

    #[test]
    fn a_day_without_an_allocator_costs_a_few_lines() {
        let mut outage = Outage::default();
        let mut lines = |count: usize, reason: &str, lasted| {
            (0..count).filter(|_| outage.is_news(reason, lasted)).count()
        };
        assert_eq!(lines(1, "it ended the stream", Some(CALM)), 1);
        assert_eq!(lines(86_400, "connection refused", None), 1);
        assert_eq!(lines(1_000, "another agent with this identity", Some(CALM / 2)), 1);
        assert_eq!(lines(1, "it ended the stream", Some(CALM)), 1, "the next outage");
        assert_eq!(lines(1, "connection refused", None), 1);
        let others = (0..100).map(|number| lines(1, &format!("reason {number}"), None));
        assert_eq!(others.sum::<usize>(), MAX_REASONS - 2);
    }
}
