//! Absences of nodes and frameworks: the only excuse for a lost task. They begin where the network
//! breaks, so they are never shorter than the allocator believes.

use crate::cluster::journal::Entry;
use std::collections::BTreeMap;

/// When nodes could not be heard, and frameworks had no stream.
#[derive(Debug)]
pub(super) struct Absences {
    agent_timeout_ms: u64,
    is_led: bool,
    nodes: BTreeMap<usize, Absence>,
    frameworks: BTreeMap<usize, Absence>,
    failover_ms: BTreeMap<usize, u64>,
    /// When a framework asked for its teardown, the last time.
    torn_down: BTreeMap<usize, u64>,
}

#[derive(Debug, Default)]
struct Absence {
    since: Option<u64>,
    /// Earlier absences: from and until.
    over: Vec<(u64, u64)>,
}

impl Absence {
    fn end(&mut self, now: u64) {
        self.over.extend(self.since.take().map(|since| (since, now)));
    }

    /// Whether one that lasted past `after` was as long as `least`.
    fn was_long(&self, after: u64, now: u64, least: u64) -> bool {
        let running = self.since.map(|since| (since, now));
        let all = self.over.iter().copied().chain(running);
        all.into_iter().any(|(from, until)| until > after && until - from >= least)
    }
}

impl Absences {
    pub(super) const fn new(agent_timeout_ms: u64) -> Self {
        Self {
            agent_timeout_ms,
            is_led: false,
            nodes: BTreeMap::new(),
            frameworks: BTreeMap::new(),
            failover_ms: BTreeMap::new(),
            torn_down: BTreeMap::new(),
        }
    }

    pub(super) fn see(&mut self, now: u64, entry: &Entry) {
        match entry {
            Entry::NodeIs { node, .. } => _ = self.nodes.insert(*node, Absence::default()),
            Entry::Linked { node, .. } => self.nodes.entry(*node).or_default().end(now),
            Entry::Unlinked { node } => {
                _ = self.nodes.entry(*node).or_default().since.get_or_insert(now);
            }
            // An allocator misses nobody before it has started.
            Entry::AllocatorDies { is_newest: true, .. } => {
                self.is_led = false;
                self.nodes.values_mut().for_each(|node| node.end(now));
            }
            Entry::AllocatorStarts { .. } => {
                let is_led = std::mem::replace(&mut self.is_led, true);
                for node in self.nodes.values_mut() {
                    // The last leader may have missed it.
                    if is_led {
                        node.end(now);
                    }
                    node.since = Some(now);
                }
            }
            // Its next term misses all nodes from now on.
            Entry::TermEnds => self.nodes.values_mut().for_each(|node| {
                node.end(now);
                node.since = Some(now);
            }),
            Entry::Subscribed { framework, failover_ms, stands, .. } => {
                if *stands {
                    self.frameworks.entry(*framework).or_default().end(now);
                }
                self.failover_ms.insert(*framework, *failover_ms);
            }
            Entry::Unsubscribed { framework } => {
                _ = self.frameworks.entry(*framework).or_default().since.get_or_insert(now);
            }
            Entry::TearsDown { framework } => _ = self.torn_down.insert(*framework, now),
            _ => {}
        }
    }

    /// Whether the allocator may have given the node up at some time after `after`.
    pub(super) fn gave_up_node(&self, node: usize, after: u64, now: u64) -> bool {
        let node = self.nodes.get(&node);
        node.is_some_and(|node| node.was_long(after, now, self.agent_timeout_ms))
    }

    /// Whether the framework may have been removed at some time after `after`.
    pub(super) fn removed_framework(&self, framework: usize, after: u64, now: u64) -> bool {
        let asked = self.torn_down.get(&framework).is_some_and(|at| *at >= after);
        let failover_ms = self.failover_ms.get(&framework).copied().unwrap_or_default();
        let away = self.frameworks.get(&framework);
        asked || away.is_some_and(|away| away.was_long(after, now, failover_ms))
    }
}
