//! Which nodes are unhealthy, and why. In a large cluster, many have the same reason.

use headroom_allocator_core::agents::Agent;
use headroom_allocator_service::convert::agent::Introduction;
use headroom_types::ids::AgentId;
use serde::Serialize;
use std::collections::BTreeMap;

/// Reasons that are shown: at most. The nodes of the others are counted.
const MAX_REASONS: usize = 8;
/// Nodes that are named for one reason: at most.
const MAX_NAMED: usize = 3;
/// Nodes without Docker are as good as others for all other tasks.
const DOCKER: &str = "Docker";

#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Unhealthy {
    /// Nodes that take no new tasks.
    nodes: usize,
    reasons: Vec<Reason>,
    /// Nodes with reasons that are not shown.
    others: usize,
}

#[derive(Clone, Debug, Serialize)]
struct Reason {
    why: String,
    /// The nodes work, but see less than they could.
    is_minor: bool,
    nodes: usize,
    named: Vec<Named>,
}

#[derive(Clone, Debug, Serialize)]
struct Named {
    id: String,
    host: String,
}

/// Collects the reasons of all nodes.
#[derive(Debug, Default)]
pub(super) struct HealthSummary<'a>(BTreeMap<(bool, String), Vec<&'a Agent>>);

impl<'a> HealthSummary<'a> {
    pub(super) fn examine(&mut self, agent: &'a Agent, said: Option<&Introduction>) {
        let grave = grave(agent).map(|why| (false, why));
        let reason = grave.or_else(|| minor(said?).map(|why| (true, why)));
        if let Some(reason) = reason {
            self.0.entry(reason).or_default().push(agent);
        }
    }

    pub(super) fn report(&self) -> Unhealthy {
        let mut reasons: Vec<_> = self.0.iter().collect();
        reasons.sort_by_key(|((is_minor, _), agents)| (*is_minor, usize::MAX - agents.len()));
        let grave = reasons.iter().filter(|((is_minor, _), _)| !is_minor);
        Unhealthy {
            nodes: grave.map(|(_, agents)| agents.len()).sum(),
            others: reasons.iter().skip(MAX_REASONS).map(|(_, agents)| agents.len()).sum(),
            reasons: reasons
                .iter()
                .take(MAX_REASONS)
                .map(|(of, agents)| reason(of, agents))
                .collect(),
        }
    }
}

fn reason((is_minor, why): &(bool, String), agents: &[&Agent]) -> Reason {
    let named = agents
        .iter()
        .take(MAX_NAMED)
        .map(|agent| Named { id: agent.id.to_string(), host: agent.node.hostname.clone() });
    Reason { why: why.clone(), is_minor: *is_minor, nodes: agents.len(), named: named.collect() }
}

/// Why a node takes no new tasks, or has too little.
pub(super) fn grave(agent: &Agent) -> Option<String> {
    if !agent.connected {
        return Some("does not answer; check its agent's log there".to_owned());
    }
    let refuses = || {
        let why = &agent.report.refusing_work;
        (!why.is_empty()).then(|| format!("accepts no new tasks: {why}"))
    };
    agent.set_aside().or_else(refuses).or_else(|| agent.shortfall())
}

/// What it cannot measure.
pub(super) fn minor(said: &Introduction) -> Option<String> {
    let mut absences = said.absences.iter().filter(|absence| absence.signal != DOCKER);
    let first = absences.next()?;
    let more = match absences.count() {
        0 => String::new(),
        more => format!(", and {more} more"),
    };
    Some(format!("measures without {} ({}){more}", first.signal, first.reason))
}

/// All nodes that are connected, by what they said of themselves.
pub(super) type Introductions = BTreeMap<AgentId, Introduction>;
