//! One task: its attempts, what it uses of what it requested, why it waits, and who runs on what it leaves idle.

use super::{
    Page,
    io::Io,
    requests::{ApiError, run, to_json},
    series::Series,
    task_row::{Entry, Row, all_wanted},
    top_k::Top,
};
use axum::{
    Json,
    extract::{Extension, Query, State},
};
use headroom_allocator_service::{
    access::rights::{Rights, visibility::ViewScope},
    convert::{amounts::resources_out, io::task_io_out, task::status_out, task_metadata},
    jobs::records::{describe, resolve},
    state::view::View,
};
use headroom_proto::v1;
use headroom_types::{
    ids::{FrameworkId, TaskHandle},
    task_status::TaskStatus,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::sync::Arc;

/// Lent tasks beside it that are named: at most.
const MAX_BESIDE: usize = 5;
/// Nodes whose reason is shown: at most.
const MAX_NODES: usize = 10;

#[derive(Clone, Debug, Deserialize)]
pub(super) struct Params {
    id: String,
    framework: String,
    /// The attempt whose use is wanted. Empty: the latest.
    #[serde(default)]
    start: String,
}

#[derive(Debug, Serialize)]
pub(super) struct Answer {
    /// `None`: it has not been requested yet, or only its job's record is left.
    #[serde(flatten)]
    details: Option<Details>,
    /// If it belongs to a job.
    job: Option<Value>,
    record: Option<Value>,
    usage: Option<Series>,
}

#[derive(Debug, Serialize)]
struct Details {
    row: Row,
    #[serde(skip)]
    handle: Option<TaskHandle>,
    /// Empty unless the reader owns it, or is an operator.
    command: String,
    user: String,
    /// First and last of each range.
    ports: Vec<(u32, u32)>,
    /// Its status updates, the oldest first.
    updates: Vec<Value>,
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

pub(crate) async fn answer(
    State(page): State<Arc<Page>>,
    Extension(rights): Extension<Rights>,
    Query(params): Query<Params>,
) -> Result<Json<Answer>, ApiError> {
    let Params { id: task_id, framework: framework_id, start } = params.clone();
    let gone = ApiError::unknown(format!("there is no record of a task {task_id:?}"));
    let viewer = rights.viewer("");
    let of_job = page.driver.query_jobs(move |state, jobs, _| {
        let selector = v1::JobSelector { framework_id, task_id, ..Default::default() };
        describe(state, &jobs.engine, &viewer, &resolve(&jobs.engine, &viewer, &selector).ok()?)
    });
    let v1::GetJobResponse { job, task: record, .. } = of_job.await?.unwrap_or_default();
    let view = page.snapshots.shared().await?;
    let Json(details) =
        run(move || details(&view, &ViewScope::of(&rights.principal, &view.state), &params))
            .await?;
    if details.is_none() && record.is_none() {
        return Err(gone);
    }
    let attempts = record.iter().flat_map(|record| &record.attempts).rev();
    let mut attempts = attempts.filter(|attempt| start.is_empty() || attempt.start_id == start);
    let handle = attempts.next().and_then(|attempt| attempt.start_id.parse().ok());
    let usage = handle.or_else(|| details.as_ref()?.handle).and_then(|it| page.history.task(it));
    Ok(Json(Answer {
        details,
        job: job.as_ref().map(to_json),
        record: record.as_ref().map(to_json),
        usage,
    }))
}

fn details(view: &View, visibility: &ViewScope, params: &Params) -> Option<Details> {
    let framework = params.framework.parse().ok().filter(|id| visibility.lists(*id))?;
    let entry = find(view, framework, &params.id)?;
    let status = match entry {
        Entry::Ended(ended) => Some(&*ended.status),
        Entry::Placed(task) => task.unacknowledged.as_deref().filter(|_| task.state.is_terminal()),
        Entry::Wanted(_) => None,
    };
    let (handle, is_whole) = (entry.task().map(|task| task.handle), visibility.is_whole(framework));
    let history = handle.and_then(|handle| view.history.find_task_history(handle));
    let shown = task_metadata::shown(history.and_then(|history| history.about.as_deref()));
    let update = |status: &TaskStatus| {
        let v1::TaskStatus { state, reason, message, timestamp_ms, .. } =
            status_out(status.clone());
        let message = if is_whole { message } else { String::new() };
        to_json(&v1::TaskStatus { state, reason, message, timestamp_ms, ..Default::default() })
    };
    let ports = entry.task().map(|task| resources_out(&task.request).ports).unwrap_or_default();
    let of_framework = || Some(view.state.frameworks.get(&framework)?.info.user.clone());
    Some(Details {
        row: entry.row(view),
        handle,
        command: if is_whole { shown.command } else { String::new() },
        user: Some(shown.user)
            .filter(|user| !user.is_empty())
            .or_else(of_framework)
            .unwrap_or_default(),
        ports: ports.iter().map(|range| (range.first, range.last)).collect(),
        updates: history.iter().flat_map(|history| &history.statuses).map(update).collect(),
        why: matches!(entry, Entry::Wanted(_)).then(|| why(view, &params.id)).flatten(),
        outcome: status.map(|status| outcome(status, is_whole)),
        beside: beside(view, visibility, &entry),
        io: Io::of(entry.task().and_then(|task| task_io_out(&view.state, task))),
    })
}

/// The one that runs, or else waits, or else has ended last.
fn find<'a>(view: &'a View, framework: FrameworkId, name: &str) -> Option<Entry<'a>> {
    let state = &view.state;
    let launches = state.frameworks.get(&framework).map(|known| &known.tasks);
    let task = |handle| state.tasks.by_handle.get(handle);
    let in_batch =
        || launches?.values().filter_map(task).find(|it| view.history.task_id(it) == name);
    let placed = launches.and_then(|launches| task(launches.get(name)?)).or_else(in_batch);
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
