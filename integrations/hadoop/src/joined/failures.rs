//! NodeManagers that exit before they have registered: why, and which nodes to avoid for a while.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// After this many failed starts in a row, and with no working NodeManager, YARN gives up.
pub(super) const MAX_FAILED_STARTS: u32 = 3;
/// A node is avoided for so long after its first failure, and twice as long after each further one.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
const MAX_PAUSE: Duration = Duration::from_secs(600);
/// A longer line of a log is cut.
const MAX_CAUSE_CHARS: usize = 500;
/// Begins a message of `start.sh`.
const OWN_MESSAGE: &str = "cannot start a NodeManager: ";

/// The failed starts since the last good one.
#[derive(Debug, Default)]
pub(super) struct Failures {
    /// By agent: their number, and until when it is avoided.
    of_agents: BTreeMap<String, (u32, Instant)>,
    in_a_row: u32,
}

impl Failures {
    /// Returns the number of failures in a row on all nodes.
    pub(super) fn add(&mut self, agent_id: &str, now: Instant) -> u32 {
        let count = self.count(agent_id);
        let pause = FIRST_PAUSE.saturating_mul(2_u32.saturating_pow(count)).min(MAX_PAUSE);
        self.of_agents.insert(agent_id.into(), (count + 1, now + pause));
        self.in_a_row += 1;
        self.in_a_row
    }

    pub(super) fn reset(&mut self, agent_id: &str) {
        self.of_agents.remove(agent_id);
        self.in_a_row = 0;
    }

    pub(super) fn count(&self, agent_id: &str) -> u32 {
        self.of_agents.get(agent_id).map_or(0, |(count, _)| *count)
    }

    pub(super) fn avoids(&self, agent_id: &str, now: Instant) -> bool {
        self.of_agents.get(agent_id).is_some_and(|(_, until)| now < *until)
    }
}

/// The line of a NodeManager's standard error that says best why it did not start.
pub(super) fn cause(log: &str) -> Option<String> {
    let last = |is_it: fn(&str) -> bool| log.lines().rev().find(|line| is_it(line));
    let own = log.lines().find_map(|line| line.strip_prefix(OWN_MESSAGE));
    let line = own
        .or_else(|| last(|line| line.starts_with("Caused by: "))?.strip_prefix("Caused by: "))
        .or_else(|| last(|line| line.contains("Exception: ") || line.contains("Error: ")))
        .or_else(|| last(|line| !line.trim().is_empty()))?;
    Some(line.chars().take(MAX_CAUSE_CHARS).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failing_node_is_avoided_longer_and_longer() {
        let now = Instant::now();
        let mut failures = Failures::default();
        assert_eq!(failures.add("a", now), 1);
        assert!(failures.avoids("a", now) && !failures.avoids("b", now));
        assert!(!failures.avoids("a", now + FIRST_PAUSE));
        for _ in 0..100 {
            failures.add("a", now);
        }
        assert!(
            failures.avoids("a", now + MAX_PAUSE / 2) && !failures.avoids("a", now + MAX_PAUSE)
        );
        failures.reset("b");
        assert_eq!(failures.add("b", now), 1);
        assert!(failures.avoids("a", now));
    }

    #[test]
    fn the_root_cause_is_found() {
        let log = "INFO a\nx.YarnException: b\n\tat c\nCaused by: d\n\tat e\nCaused by: f\nSHUTDOWN_MSG\n";
        assert_eq!(cause(log).as_deref(), Some("f"));
        assert_eq!(
            cause("INFO a\nx.YarnException: b\n\tat c\n").as_deref(),
            Some("x.YarnException: b")
        );
        assert_eq!(
            cause("cannot start a NodeManager: no Java\nheadroom: a note\n").as_deref(),
            Some("no Java")
        );
        assert_eq!(cause("\n"), None);
    }
}
