//! Tasks, searched, sorted and cut into pages here: there may be a million.

use super::{
    Page,
    owners::wait_ms,
    requests::{ApiError, run},
    task_row::{Entry, Row, all_wanted},
};
use axum::{
    Json,
    extract::{Extension, Query, State},
};
use headroom_allocator_service::{
    access::rights::{Rights, visibility::ViewScope},
    state::view::View,
};
use headroom_types::ids::AgentId;
use serde::{Deserialize, Serialize};
use std::{cmp::Ordering, sync::Arc};

/// Rows of a page.
pub(super) const PAGE_ROWS: usize = 50;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Params {
    show: Show,
    /// Part of a name of the task, or of its framework, role or node.
    search: String,
    /// Only those on the node with this id.
    node: String,
    sort: Sort,
    /// Turns the order round.
    turned: bool,
    /// Rows before the first one.
    from: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Show {
    #[default]
    Running,
    Lent,
    Waiting,
    Ended,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Sort {
    Name,
    #[default]
    Cpus,
    UsedCpus,
    Memory,
    UsedMemory,
    Wait,
    Age,
}

#[derive(Debug, Serialize)]
pub(super) struct Answer {
    /// How many match.
    total: usize,
    from: usize,
    rows: Vec<Row>,
}

pub(crate) async fn answer(
    State(page): State<Arc<Page>>,
    Extension(rights): Extension<Rights>,
    Query(params): Query<Params>,
) -> Result<Json<Answer>, ApiError> {
    let view = page.snapshots.shared().await?;
    run(move || list(&view, &ViewScope::of(&rights.principal, &view.state), &params)).await
}

pub(super) fn list(view: &View, visibility: &ViewScope, params: &Params) -> Answer {
    let mut found = matching(view, visibility, params);
    let total = found.len();
    let from = params.from.min(total.saturating_sub(1) / PAGE_ROWS * PAGE_ROWS);
    let to = (from + PAGE_ROWS).min(total);
    let order = |a: &Keyed<'_>, b: &Keyed<'_>| order(a, b, params.turned);
    // Only this page has to be in order.
    if from > 0 {
        found.select_nth_unstable_by(from, order);
    }
    if to < total {
        found[from..].select_nth_unstable_by(to - from, order);
    }
    found[from..to].sort_unstable_by(order);
    let rows = found[from..to].iter().map(|(_, entry)| entry.row(view)).collect();
    Answer { total, from, rows }
}

/// With the metric to sort by.
type Keyed<'a> = (Option<f64>, Entry<'a>);

/// Large metrics first, and names from A on. Absent metrics come last, also when it is turned.
fn order(a: &Keyed<'_>, b: &Keyed<'_>, is_turned: bool) -> Ordering {
    let turn = |ordering: Ordering| if is_turned { ordering.reverse() } else { ordering };
    let names = || a.1.id().cmp(b.1.id()).then_with(|| a.1.framework().cmp(&b.1.framework()));
    match (a.0, b.0) {
        (Some(x), Some(y)) => turn(y.total_cmp(&x)).then_with(names),
        (Some(_), None) => Ordering::Less,
        (None, Some(_)) => Ordering::Greater,
        (None, None) => turn(names()),
    }
}

fn matching<'a>(view: &'a View, visibility: &ViewScope, params: &Params) -> Vec<Keyed<'a>> {
    let state = &view.state;
    let search = params.search.trim().to_lowercase();
    // A node that nobody knows has no tasks.
    let node = params.node.parse::<AgentId>().ok();
    let mut found = Vec::new();
    let mut take = |entry: Entry<'a>| {
        let is_there = params.node.is_empty() || (node.is_some() && entry.agent() == node);
        if is_there && visibility.lists(entry.framework()) && has(&entry, view, &search) {
            found.push((metric(&entry, view, params.sort), entry));
        }
    };
    match params.show {
        Show::Waiting => all_wanted(state).for_each(|wanted| take(Entry::Wanted(wanted))),
        Show::Ended => state.tasks.ended.iter().for_each(|ended| take(Entry::Ended(ended))),
        Show::Running | Show::Lent => {
            let active = state.tasks.by_handle.in_order().filter(|task| !task.state.is_terminal());
            let shown = active.filter(|task| params.show == Show::Running || task.revocable);
            shown.for_each(|task| take(Entry::Placed(task)));
        }
    }
    found
}

fn has(entry: &Entry<'_>, view: &View, search: &str) -> bool {
    let is_part = |text: &str| text.to_lowercase().contains(search);
    search.is_empty()
        || is_part(&entry.task_id(view))
        || is_part(entry.framework_name(view))
        || is_part(entry.host(view))
        || entry.name(view).is_some_and(|name| is_part(&name))
}

fn metric(entry: &Entry<'_>, view: &View, sort: Sort) -> Option<f64> {
    let (asked, live) = (entry.asked(), entry.live());
    match sort {
        Sort::Name => None,
        Sort::Cpus => Some(asked.cpus()),
        Sort::UsedCpus => live.usage.cpus_milli.map(|milli| milli as f64),
        Sort::Memory => Some(asked.memory_mib()),
        Sort::UsedMemory => live.usage.memory_milli_mib.map(|milli| milli as f64),
        Sort::Wait => wait_ms(&live),
        Sort::Age => Some(entry.age_ms(view) as f64),
    }
}
