//! All nodes side by side, from the fullest to the emptiest, and the largest place that is free.

use super::bars::reserved;
use headroom_allocator_core::agents::Agent;
use headroom_types::ids::AgentId;
use serde::Serialize;
use std::collections::HashMap;

/// Columns: at most. Of more nodes, every tenth is shown, say.
const MAX_COLUMNS: usize = 120;

/// A node: its id and name, and the parts of its CPUs that are reserved, used by owners and system,
/// and used by lent work. As a list, because the web UI gets many of them.
#[derive(Clone, Debug, Serialize)]
struct Column(String, String, f64, Option<f64>, f64);

#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Strip {
    columns: Vec<Column>,
    roomiest: Option<Place>,
}

/// What a node can still promise.
#[derive(Clone, Debug, Serialize)]
struct Place {
    id: String,
    host: String,
    cpus: f64,
    memory_mib: f64,
}

/// CPUs that lent work uses, in thousandths.
pub(super) type LentUse = HashMap<AgentId, u64>;

impl Strip {
    pub(super) fn of<'a>(agents: impl Iterator<Item = &'a Agent>, lent: &LentUse) -> Self {
        let mut nodes: Vec<_> =
            agents.map(|agent| (part(reserved(agent).cpus_milli(), agent), agent)).collect();
        nodes.sort_by(|(a, _), (b, _)| b.total_cmp(a));
        let count = nodes.len().min(MAX_COLUMNS);
        let shown = (0..count).map(|at| nodes[at * nodes.len() / count]);
        let columns = shown.map(|(reserved, agent)| column(agent, reserved, lent)).collect();
        let place = |(_, agent): &(f64, &'a Agent)| (agent.free_amounts(), *agent);
        let roomiest = nodes.iter().map(place).max_by_key(|(free, _)| free.cpus_milli());
        let roomiest = roomiest.map(|(free, agent)| Place {
            id: agent.id.to_string(),
            host: agent.node.hostname.clone(),
            cpus: free.cpus(),
            memory_mib: free.memory_mib(),
        });
        Self { columns, roomiest }
    }
}

fn column(agent: &Agent, reserved: f64, lent: &LentUse) -> Column {
    let by_lent = lent.get(&agent.id).copied().unwrap_or_default();
    let used = agent.usage().cpus_milli.map(|used| part(used.saturating_sub(by_lent), agent));
    let (id, host) = (agent.id.to_string(), agent.node.hostname.clone());
    Column(id, host, reserved, used, part(by_lent, agent))
}

/// To a thousandth.
fn part(milli: u64, agent: &Agent) -> f64 {
    let all = agent.total.amounts.cpus_milli().max(1) as f64;
    (milli as f64 / all * 1e3).round() / 1e3
}
