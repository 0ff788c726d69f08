//! Nodes, searched, sorted and cut into pages here.

use super::{
    Page, bars,
    metric::Metric,
    requests::{ApiError, run},
    task_list::PAGE_ROWS,
    unhealthy,
};
use axum::{
    Json,
    extract::{Query, State},
};
use headroom_allocator_core::agents::Agent;
use headroom_allocator_service::state::view::View;
use headroom_types::resources::Amounts;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Params {
    /// Part of a name, or of why it is not well.
    search: String,
    /// Only those that are not well.
    #[serde(rename = "unwell")]
    unhealthy: bool,
    sort: Sort,
    turned: bool,
    from: usize,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Sort {
    #[default]
    Name,
    Cpus,
    UsedCpus,
    Memory,
    UsedMemory,
    Lent,
    Tasks,
}

#[derive(Debug, Serialize)]
pub(super) struct Answer {
    total: usize,
    from: usize,
    rows: Vec<Row>,
}

/// CPUs and MiB of memory.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Row {
    id: String,
    host: String,
    #[serde(rename = "why_unwell")]
    why_unhealthy: Option<String>,
    cpus: [f64; 2],
    used_cpus: Metric,
    memory_mib: [f64; 2],
    used_memory_mib: Metric,
    lent_cpus: f64,
    why_not_lending: Option<String>,
    tasks: usize,
}

pub(crate) async fn answer(
    State(page): State<Arc<Page>>,
    Query(params): Query<Params>,
) -> Result<Json<Answer>, ApiError> {
    let view = page.snapshots.shared().await?;
    run(move || list(&view, &params)).await
}

fn list(view: &View, params: &Params) -> Answer {
    let search = params.search.trim().to_lowercase();
    let is_part = |text: &str| text.to_lowercase().contains(&search);
    let matches = |agent: &&Agent| {
        let why = unhealthy::grave(agent);
        (why.is_some() || !params.unhealthy)
            && (is_part(&agent.node.hostname) || why.is_some_and(|why| is_part(&why)))
    };
    let mut found: Vec<_> = view.state.agents.iter().filter(matches).collect();
    found.sort_by(|a, b| {
        let names = a.node.hostname.cmp(&b.node.hostname).then_with(|| a.id.cmp(&b.id));
        let order = metric(b, params.sort).cmp(&metric(a, params.sort)).then(names);
        if params.turned { order.reverse() } else { order }
    });
    let total = found.len();
    let from = params.from.min(total.saturating_sub(1) / PAGE_ROWS * PAGE_ROWS);
    let rows = found.iter().skip(from).take(PAGE_ROWS).map(|agent| row(view, agent)).collect();
    Answer { total, from, rows }
}

/// In thousandths.
fn metric(agent: &Agent, sort: Sort) -> Option<u64> {
    match sort {
        Sort::Name => None,
        Sort::Cpus => Some(bars::reserved(agent).cpus_milli()),
        Sort::UsedCpus => agent.usage().cpus_milli,
        Sort::Memory => Some(bars::reserved(agent).memory_milli_mib()),
        Sort::UsedMemory => agent.usage().memory_milli_mib,
        Sort::Lent => Some(agent.lent.cpus_milli()),
        Sort::Tasks => Some(agent.tasks.len() as u64),
    }
}

pub(super) fn row(view: &View, agent: &Agent) -> Row {
    let (all, reserved, usage) = (agent.total.amounts, bars::reserved(agent), agent.usage());
    let why_not = if agent.connected { "not measured" } else { "the node does not answer" };
    let live = |value: Option<u64>| Metric::milli(value.filter(|_| agent.connected), why_not);
    let both = |of: fn(Amounts) -> f64| [of(all), of(reserved)];
    Row {
        id: agent.id.to_string(),
        host: agent.node.hostname.clone(),
        why_unhealthy: unhealthy::grave(agent),
        cpus: both(Amounts::cpus),
        used_cpus: live(usage.cpus_milli),
        memory_mib: both(Amounts::memory_mib),
        used_memory_mib: live(usage.memory_milli_mib),
        lent_cpus: agent.lent.cpus(),
        why_not_lending: view.state.why_not_lending(agent),
        tasks: agent.tasks.len(),
    }
}
