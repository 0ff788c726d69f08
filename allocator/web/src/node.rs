//! One node, with its last hour.

use super::{
    Page, agent_list,
    bars::{Bar, Sums},
    io::{Guard, Io},
    metric::Metric,
    requests::{ApiError, run},
    series::Series,
    unhealthy,
};
use axum::{
    Json,
    extract::{Extension, Query, State},
};
use headroom_allocator_core::{agents::Agent, lending::LendingMode};
use headroom_allocator_service::{
    access::rights::Rights,
    convert::{guard::guard_for, owners::owners_out},
};
use headroom_proto::v1;
use headroom_types::ids::AgentId;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Clone, Debug, Deserialize)]
pub(super) struct Params {
    id: String,
}

#[derive(Debug, Serialize)]
pub(super) struct Details {
    row: agent_list::Row,
    bars: Vec<Bar>,
    /// What the agent cannot measure.
    lacks: Option<String>,
    version: String,
    /// How often it has taken lent resources back since its agent started.
    reclaims: u64,
    lending: LendingMode,
    lends_only: bool,
    /// Programs that others started, the largest first. `None`: the reader may not see them.
    owners: Option<Vec<Program>>,
    guard: Option<Guard>,
    hour: Series,
    /// It is neither deactivated nor drained.
    is_active: bool,
}

#[derive(Debug, Serialize)]
struct Program {
    name: String,
    kind: &'static str,
    used_cpus: Metric,
    used_memory_mib: Metric,
    /// Waits for a CPU, as a share of its computing and waiting time.
    waited: Metric,
    /// How often in a second a lent task ran instead.
    lent_first: Metric,
    io: Io,
}

fn programs(agent: &Agent) -> Vec<Program> {
    let owners = owners_out(agent.report.owners.as_ref()).unwrap_or_default().owners;
    let program = |owner: v1::Owner| {
        let usage = owner.usage.unwrap_or_default();
        let metric = |value| Metric::of(value, "not measured");
        let wait_s = owner.wait_ms.map(|ms| ms / 1e3);
        let waited = wait_s.zip(usage.cpus).map(|(wait, cpus)| wait / (wait + cpus).max(1e-9));
        Program {
            kind: owner.kind().word(),
            name: owner.name,
            used_cpus: metric(usage.cpus),
            used_memory_mib: metric(usage.memory_mib),
            waited: metric(waited),
            lent_first: metric(owner.displaced_by_lent),
            io: Io::of(owner.io),
        }
    };
    owners.into_iter().map(program).collect()
}

pub(crate) async fn answer(
    State(page): State<Arc<Page>>,
    Extension(rights): Extension<Rights>,
    Query(Params { id }): Query<Params>,
) -> Result<Json<Details>, ApiError> {
    let unknown =
        || ApiError::unknown(format!("no node has the id {id:?}; it may have been removed"));
    let agent: AgentId = id.parse().map_err(|_| unknown())?;
    let view = page.snapshots.shared().await?;
    let (said, hour) = (page.directory.snapshot(), page.history.hour(agent));
    let Json(found) = run(move || {
        let state = &view.state;
        let agent = state.agents.get(agent)?;
        let mut sums = Sums::default();
        sums.add_agent(agent);
        let tasks = agent.tasks.iter().filter_map(|handle| state.tasks.by_handle.get(handle));
        tasks.filter(|task| !task.state.is_terminal()).for_each(|task| sums.add_task(task));
        Some(Details {
            row: agent_list::row(&view, agent),
            bars: sums.bars(),
            lacks: said.get(&agent.id).and_then(unhealthy::minor),
            version: said.get(&agent.id).map(|said| said.version.clone()).unwrap_or_default(),
            reclaims: agent.report.reclaims,
            lending: state.lending_mode_of(agent.id),
            lends_only: agent.lends_only,
            owners: rights.see_others().then(|| programs(agent)),
            guard: guard_for(agent, rights.see_others()).map(Guard::of),
            hour,
            is_active: agent.standing.is_active(),
        })
    })
    .await?;
    found.map(Json).ok_or_else(unknown)
}
