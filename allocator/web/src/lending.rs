//! The view of lending: its report, what owners feel, the limits of all guards, and the last trial.

use super::{
    Page,
    io::Limit,
    requests::{ApiError, run, to_json, with},
    task_list::PAGE_ROWS,
};
use axum::{
    Json,
    extract::{Extension, Query, State},
};
use headroom_allocator_service::{
    access::rights::Rights,
    convert::guard::guard_for,
    state::{history::now_ms, view::View},
};
use headroom_proto::v1::{self, operator_server::Operator as _};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::sync::Arc;

/// Of nodes, users and the guard's actions.
const MAX_REPORT_ROWS: usize = 10;

#[derive(Debug, Deserialize)]
pub(super) struct Period {
    days: u16,
}

pub(super) async fn report(
    State(page): State<Arc<Page>>,
    Extension(rights): Extension<Rights>,
    Query(Period { days }): Query<Period>,
) -> Result<Json<Value>, ApiError> {
    let since_ms = now_ms().saturating_sub(u64::from(days) * 24 * 3_600_000);
    let request = v1::GetLendingReportRequest { since_ms, ..Default::default() };
    let mut report = page.operator.get_lending_report(with(&rights, request)).await?.into_inner();
    report.nodes.truncate(MAX_REPORT_ROWS);
    report.users.truncate(MAX_REPORT_ROWS);
    report.guard.truncate(MAX_REPORT_ROWS);
    Ok(Json(to_json(&report)))
}

#[derive(Debug, Serialize)]
struct OnNode<T> {
    node: String,
    host: String,
    #[serde(flatten)]
    row: T,
}

/// The first rows of a list.
#[derive(Debug, Serialize)]
struct Rows<T> {
    total: usize,
    rows: Vec<OnNode<T>>,
}

impl<T> Rows<T> {
    fn of<U>(all: Vec<OnNode<U>>, convert: impl Fn(U) -> T) -> Self {
        let convert = |OnNode { node, host, row }| OnNode { node, host, row: convert(row) };
        Self { total: all.len(), rows: all.into_iter().take(PAGE_ROWS).map(convert).collect() }
    }
}

#[derive(Debug, Serialize)]
pub(super) struct Protection {
    /// Those nearest to their budget first.
    harms: Rows<Value>,
    /// Those that an owner's harm has caused first.
    limits: Rows<Limit>,
    trial: Option<Value>,
}

fn guards(view: &View, sees_owners: bool, trial: Option<Value>) -> Protection {
    let (mut harms, mut limits) = (Vec::new(), Vec::new());
    for agent in view.state.agents.iter() {
        let Some(guard) = guard_for(agent, sees_owners) else { continue };
        let (node, host) = (|| agent.id.to_string(), || agent.node.hostname.clone());
        harms.extend(guard.harms.into_iter().map(|row| OnNode { node: node(), host: host(), row }));
        limits.extend(guard.limits.into_iter().map(|row| OnNode {
            node: node(),
            host: host(),
            row,
        }));
    }
    harms.sort_by(|a, b| (b.row.value / b.row.budget).total_cmp(&(a.row.value / a.row.budget)));
    limits.sort_by_key(|limit| limit.row.owner.is_empty());
    let harms = Rows::of(harms, |harm| to_json(&harm));
    Protection { harms, limits: Rows::of(limits, Limit::of), trial }
}

pub(super) async fn protection(
    State(page): State<Arc<Page>>,
    Extension(rights): Extension<Rights>,
) -> Result<Json<Protection>, ApiError> {
    let (view, sees_owners) = (page.snapshots.shared().await?, rights.see_others());
    let trial = page.operator.last_trial().await.filter(|_| sees_owners);
    run(move || guards(&view, sees_owners, trial)).await
}
