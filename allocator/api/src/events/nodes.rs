//! Finds the events of nodes and their guards, by comparing samples.

use headroom_allocator_core::machine::State;
use headroom_proto::{events as kinds, v1};
use headroom_types::ids::AgentId;
use prost::Message as _;
use std::{collections::BTreeMap, sync::Arc};

/// A restart of an agent or of the allocator takes less.
const DISCONNECTED_AFTER_MS: u64 = 10_000;
/// A limit that returns within this time is the same one.
const LIFTED_AFTER_MS: u64 = 60_000;
/// Of one node. Further ones get no event.
const MAX_LIMITS: usize = 64;

#[derive(Clone, Debug)]
pub(super) struct NodeSample {
    id: AgentId,
    hostname: String,
    is_connected: bool,
    /// An encoded [`v1::Guard`].
    guard: Option<Arc<[u8]>>,
}

impl NodeSample {
    pub(super) fn all(state: &State) -> Vec<Self> {
        let samples = state.agents.iter().map(|agent| Self {
            id: agent.id,
            hostname: agent.node.hostname.clone(),
            is_connected: agent.connected,
            guard: agent.report.guard.clone(),
        });
        samples.collect()
    }
}

#[derive(Debug, Default)]
struct Node {
    hostname: String,
    seen_ms: u64,
    is_reported_away: bool,
    /// By resource and device: when each limit that has had an event was last seen.
    limits: BTreeMap<String, u64>,
}

#[derive(Debug)]
pub(super) struct NodeWatcher(BTreeMap<AgentId, Node>);

/// Gets a kind, the words behind the node's name, and a detail.
type Emit<'a> = &'a mut dyn FnMut(&str, &str, String);

impl NodeWatcher {
    pub(super) fn new(now_ms: u64, known: &[NodeSample]) -> Self {
        let node = |it: &NodeSample| Node {
            hostname: it.hostname.clone(),
            seen_ms: now_ms,
            ..Node::default()
        };
        Self(known.iter().map(|sample| (sample.id, node(sample))).collect())
    }

    pub(super) fn observe(
        &mut self,
        now_ms: u64,
        samples: Vec<NodeSample>,
    ) -> Vec<v1::EventRecord> {
        let (mut before, mut events) = (std::mem::take(&mut self.0), Vec::new());
        let mut push = |hostname: &str, kind: &str, words: &str, detail| {
            let (text, hostname) = (format!("node {hostname} {words}"), hostname.to_owned());
            let event =
                v1::EventRecord { time_ms: now_ms, text, detail, hostname, ..Default::default() };
            events.push(v1::EventRecord { kind: kind.to_owned(), ..event });
        };
        for NodeSample { id, hostname, is_connected, guard } in samples {
            let emit: Emit<'_> = &mut |kind, words, detail| push(&hostname, kind, words, detail);
            let mut node = before.remove(&id).unwrap_or_else(|| {
                emit(kinds::NODE_JOINED, "has joined", String::new());
                Node { seen_ms: now_ms, ..Node::default() }
            });
            node.follow_connection(now_ms, is_connected, emit);
            let guard = guard.filter(|_| is_connected).and_then(|it| v1::Guard::decode(&*it).ok());
            guard.into_iter().for_each(|guard| node.follow_limits(now_ms, guard.limits, emit));
            self.0.insert(id, Node { hostname, ..node });
        }
        for node in before.values() {
            push(
                &node.hostname,
                kinds::NODE_REMOVED,
                "was removed from the cluster",
                String::new(),
            );
        }
        events
    }
}

impl Node {
    fn follow_connection(&mut self, now_ms: u64, is_connected: bool, emit: Emit<'_>) {
        if is_connected {
            self.seen_ms = now_ms;
        }
        let is_away = now_ms.saturating_sub(self.seen_ms) >= DISCONNECTED_AFTER_MS;
        match (std::mem::replace(&mut self.is_reported_away, is_away), is_away) {
            (false, true) => emit(kinds::NODE_DISCONNECTED, "does not answer", String::new()),
            (true, false) => emit(kinds::NODE_RECONNECTED, "answers again", String::new()),
            _ => {}
        }
    }

    /// Precautions come and go with each burst of I/O, and are no events.
    fn follow_limits(&mut self, now_ms: u64, limits: Vec<v1::GuardLimit>, emit: Emit<'_>) {
        for limit in limits {
            let what = format!("{} {}", limit.resource().word().replace('_', " "), limit.device);
            let what = what.trim_end().to_owned();
            if let Some(seen_ms) = self.limits.get_mut(&what) {
                *seen_ms = now_ms;
            } else if !limit.owner.is_empty() && self.limits.len() < MAX_LIMITS {
                let cause = format!("to protect {}", limit.owner);
                emit(kinds::GUARD_LIMITED, &format!("limits lent work on {what}"), cause);
                self.limits.insert(what, now_ms);
            }
        }
        let is_over = |_: &String, seen_ms: &mut u64| now_ms >= *seen_ms + LIFTED_AFTER_MS;
        for (what, _) in self.limits.extract_if(.., is_over) {
            emit(
                kinds::GUARD_LIFTED,
                &format!("no longer limits lent work on {what}"),
                String::new(),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(is_connected: bool, owners: &[&str]) -> NodeSample {
        let limit = |owner: &&str| v1::GuardLimit {
            resource: v1::GuardResource::Disk.into(),
            device: "sda".into(),
            owner: (*owner).into(),
            ..Default::default()
        };
        let guard = v1::Guard { limits: owners.iter().map(limit).collect(), ..Default::default() };
        let (id, guard) = (AgentId::from_number(1), Some(guard.encode_to_vec().into()));
        NodeSample { id, hostname: "n".into(), is_connected, guard }
    }

    #[test]
    fn each_change_is_one_event_and_a_short_break_is_none() {
        let mut watcher = NodeWatcher::new(0, &[sample(false, &[])]);
        for (second, sample, lines) in [
            (1, Some(sample(true, &[])), ""),
            (2, Some(sample(true, &[""])), ""),
            (3, Some(sample(true, &["db"])), "limits lent work on disk sda: to protect db"),
            (4, Some(sample(true, &["db"])), ""),
            (9, Some(sample(false, &[])), ""),
            (14, Some(sample(false, &[])), "does not answer"),
            (15, Some(sample(false, &[])), ""),
            (16, Some(sample(true, &[""])), "answers again"),
            (17, Some(sample(true, &[])), ""),
            (76, Some(sample(true, &[])), "no longer limits lent work on disk sda"),
            (78, None, "was removed from the cluster"),
            (79, Some(sample(true, &[])), "has joined"),
        ] {
            let events = watcher.observe(second * 1_000, Vec::from_iter(sample));
            let found: String = events.iter().map(v1::EventRecord::line).collect();
            assert_eq!(found.trim_start_matches("node n "), lines, "{second}");
        }
    }
}
