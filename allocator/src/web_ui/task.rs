//! One task: what it uses of what it asked for, why it waits, and who runs on what it leaves idle.

use super::{
    Page,
    io::Io,
    requests::{ApiError, run},
    task_row::{Entry, Row, all_wanted},
    top_k::Top,
};
use crate::{
    convert::io::task_io_out,
    rights::{Rights, visibility::ViewScope},
    view::View,
};
use axum::{
    Json,
    extract::{Extension, Query, State},
};
use headroom_allocator_core::{ids::FrameworkId, tasks::TaskStatus};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Lent tasks beside it that are named: at most.
const MAX_BESIDE: usize = 5;
/// Nodes whose reason is shown: at most.
const MAX_NODES: usize = 10;

#[derive(Clone, Debug, Deserialize)]
pub(super) struct Params {
    id: String,
    framework: String,
}

#[derive(Debug, Serialize)]
pub(super) struct Details {
    row: Row,
    /// Set while it waits for a place.
    why: Option<Why>,
    outcome: Option<Outcome>,
    /// Lent tasks on its node, those that use most CPU first.
    beside: Vec<Row>,
    io: Io,
}

#[derive(Debug, Serialize)]
struct Why {
    summary: String,
    /// Names of nodes, and why not there.
    nodes: Vec<(String, String)>,
    hints: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Outcome {
    reason: String,
    /// Empty: there is none, or the reader may not read it.
    message: String,
    exit_code: Option<i32>,
    signal: Option<i32>,
}

pub(super) async fn answer(
    State(page): State<Arc<Page>>,
    Extension(rights): Extension<Rights>,
    Query(params): Query<Params>,
) -> Result<Json<Details>, ApiError> {
    let view = page.snapshots.shared().await?;
    let name = params.id.clone();
    let Json(found) =
        run(move || details(&view, &ViewScope::of(&rights.principal, &view.state), &params))
            .await?;
    let gone = || ApiError::unknown(format!("there is no record of a task {name:?}"));
    found.map(Json).ok_or_else(gone)
}

fn details(view: &View, visibility: &ViewScope, params: &Params) -> Option<Details> {
    let framework = params.framework.parse().ok().filter(|id| visibility.lists(*id))?;
    let entry = find(view, framework, &params.id)?;
    let status = match entry {
        Entry::Ended(ended) => Some(&*ended.status),
        Entry::Placed(task) => task.unacknowledged.as_deref().filter(|_| task.state.is_terminal()),
        Entry::Wanted(_) => None,
    };
    Some(Details {
        row: entry.row(view),
        why: matches!(entry, Entry::Wanted(_)).then(|| why(view, &params.id)).flatten(),
        outcome: status.map(|status| outcome(status, visibility.is_whole(framework))),
        beside: beside(view, visibility, &entry),
        io: Io::of(entry.task().and_then(|task| task_io_out(&view.state, task))),
    })
}

/// The one that runs, or else waits, or else has ended last.
fn find<'a>(view: &'a View, framework: FrameworkId, name: &str) -> Option<Entry<'a>> {
    let state = &view.state;
    let handle = state.frameworks.get(&framework).and_then(|known| known.tasks.get(name));
    let placed = handle.and_then(|handle| state.tasks.by_handle.get(handle));
    let placed = placed.map(|task| Entry::Placed(task));
    let is_it = |entry: &Entry<'_>| entry.id() == name && entry.framework() == framework;
    let wanted = || all_wanted(state).map(Entry::Wanted).find(is_it);
    let ended = || state.tasks.ended.iter().rev().map(|ended| Entry::Ended(ended)).find(is_it);
    placed.or_else(wanted).or_else(ended)
}

fn why(view: &View, name: &str) -> Option<Why> {
    let why = view.state.why(view.now, name)?;
    let nodes = why.agents.into_iter().take(MAX_NODES).map(|(_, host, reason)| (host, reason));
    Some(Why { summary: why.summary, nodes: nodes.collect(), hints: why.hints })
}

fn outcome(status: &TaskStatus, is_readable: bool) -> Outcome {
    let message = if is_readable { status.message.clone() } else { String::new() };
    let reason = format!("{:?}", status.reason);
    Outcome { reason, message, exit_code: status.exit_code, signal: status.signal }
}

fn beside(view: &View, visibility: &ViewScope, entry: &Entry<'_>) -> Vec<Row> {
    let Entry::Placed(own) = entry else { return Vec::new() };
    let Some(agent) = view.state.agents.get(own.agent).filter(|_| !own.revocable) else {
        return Vec::new();
    };
    let mut lent = Top::new(MAX_BESIDE);
    let tasks = agent.tasks.iter().filter_map(|handle| view.state.tasks.by_handle.get(handle));
    for task in tasks.filter(|task| task.revocable && !task.state.is_terminal()) {
        if visibility.lists(task.framework) {
            lent.offer(task.usage.usage.cpus_milli.unwrap_or_default(), Entry::Placed(task));
        }
    }
    lent.rows().map(|entry| entry.row(view)).collect()
}
