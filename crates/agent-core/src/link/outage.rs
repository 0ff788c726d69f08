//! What the agent's log says while there is no allocator: each reason once an outage.
//!
//! An agent tries again every second. With a warning for each attempt, a day without an allocator would
//! fill a disk, and hide the reason.

use std::{collections::BTreeSet, time::Duration};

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
