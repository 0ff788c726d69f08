//! Nodes, searched, sorted and cut into pages here.

use super::{
    Page, bars,
    metric::Figure,
    requests::{Fault, run},
    task_list::PAGE_ROWS,
    unhealthy,
};
use crate::view::View;
use axum::{
    Json,
    extract::{Query, State},
};
use headroom_allocator_core::{agents::Agent, resources::Amounts};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Wish {
    /// Part of a name, or of why it is not well.
    search: String,
    /// Only those that are not well.
    unwell: bool,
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
    why_unwell: Option<String>,
    cpus: [f64; 2],
    used_cpus: Figure,
    memory_mib: [f64; 2],
    used_memory_mib: Figure,
    lent_cpus: f64,
    why_not_lending: Option<String>,
    tasks: usize,
}

pub(super) async fn answer(
    State(page): State<Arc<Page>>,
    Query(wish): Query<Wish>,
) -> Result<Json<Answer>, Fault> {
    let view = page.looks.shared().await?;
    run(move || list(&view, &wish)).await
}

fn list(view: &View, wish: &Wish) -> Answer {
    let search = wish.search.trim().to_lowercase();
    let is_part = |text: &str| text.to_lowercase().contains(&search);
    let matches = |agent: &&Agent| {
        let why = unhealthy::grave(agent);
        (why.is_some() || !wish.unwell)
            && (is_part(&agent.node.hostname) || why.is_some_and(|why| is_part(&why)))
    };
    let mut found: Vec<_> = view.state.agents.iter().filter(matches).collect();
    found.sort_by(|a, b| {
        let names = a.node.hostname.cmp(&b.node.hostname).then_with(|| a.id.cmp(&b.id));
        let order = figure(b, wish.sort).cmp(&figure(a, wish.sort)).then(names);
        if wish.turned { order.reverse() } else { order }
    });
    let total = found.len();
    let from = wish.from.min(total.saturating_sub(1) / PAGE_ROWS * PAGE_ROWS);
    let rows = found.iter().skip(from).take(PAGE_ROWS).map(|agent| row(view, agent)).collect();
    Answer { total, from, rows }
}

/// In thousandths.
fn figure(agent: &Agent, sort: Sort) -> Option<u64> {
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
    let live = |value: Option<u64>| Figure::milli(value.filter(|_| agent.connected), why_not);
    let both = |of: fn(Amounts) -> f64| [of(all), of(reserved)];
    Row {
        id: agent.id.to_string(),
        host: agent.node.hostname.clone(),
        why_unwell: unhealthy::grave(agent),
        cpus: both(Amounts::cpus),
        used_cpus: live(usage.cpus_milli),
        memory_mib: both(Amounts::memory_mib),
        used_memory_mib: live(usage.memory_milli_mib),
        lent_cpus: agent.lent.cpus(),
        why_not_lending: view.state.why_not_lending(agent),
        tasks: agent.tasks.len(),
    }
}
