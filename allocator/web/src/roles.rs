//! Roles and frameworks, with their shares, quotas and use.

use super::{
    Page,
    requests::{ApiError, run, to_json},
    task_list::PAGE_ROWS,
};
use axum::{
    Json,
    extract::{Extension, Query, State},
};
use headroom_allocator_api::operator::cluster;
use headroom_allocator_core::{frameworks::Framework, tasks::Task};
use headroom_allocator_service::{
    access::rights::{Rights, visibility::ViewScope},
    state::view::View,
};
use headroom_proto::v1;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{collections::BTreeMap, sync::Arc};

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Params {
    /// `frameworks`, `jobs` for the frameworks of jobs too, or else roles.
    show: String,
    search: String,
    from: usize,
}

/// CPUs and MiB of memory.
#[derive(Clone, Copy, Debug, Default, Serialize)]
struct Use {
    guaranteed: [f64; 2],
    lent: [f64; 2],
    /// `None`: no task is measured.
    used: [Option<f64>; 2],
}

impl Use {
    fn with(mut self, task: &Task) -> Self {
        let (amounts, usage) = (task.request.amounts, task.usage.usage);
        let held = if task.revocable { &mut self.lent } else { &mut self.guaranteed };
        *held = [held[0] + amounts.cpus(), held[1] + amounts.memory_mib()];
        for (sum, milli) in self.used.iter_mut().zip([usage.cpus_milli, usage.memory_milli_mib]) {
            *sum = milli.map(|milli| sum.unwrap_or(0.0) + milli as f64 / 1e3).or(*sum);
        }
        self
    }
}

#[derive(Debug, Serialize)]
struct Row {
    /// A [`v1::Role`] or a [`v1::FrameworkState`].
    #[serde(flatten)]
    subject: Value,
    #[serde(flatten)]
    resources: Use,
}

#[derive(Debug, Serialize)]
pub(super) struct Answer {
    total: usize,
    from: usize,
    rows: Vec<Row>,
}

/// The largest share first.
fn page_of<T>(mut all: Vec<(f64, T)>, from: usize, row: impl Fn(T) -> Row) -> Answer {
    all.sort_by(|a, b| b.0.total_cmp(&a.0));
    let (total, from) = (all.len(), from.min(all.len().saturating_sub(1) / PAGE_ROWS * PAGE_ROWS));
    Answer {
        total,
        from,
        rows: all.into_iter().skip(from).take(PAGE_ROWS).map(|it| row(it.1)).collect(),
    }
}

fn roles(View { state, .. }: &View, scope: &ViewScope, search: &str, from: usize) -> Answer {
    let mut uses = BTreeMap::<&str, Use>::new();
    for task in state.tasks.by_handle.values().filter(|task| task.state.holds_resources()) {
        let sum = uses.entry(&state.roles.get(task.role).name).or_default();
        *sum = sum.with(task);
    }
    let roles = state.roles.iter().map(|(_, role)| role);
    let roles =
        roles.filter(|it| scope.lists_role(&it.name) && it.name.to_lowercase().contains(search));
    let roles =
        roles.map(|role| cluster::role(state, role)).map(|role| (role.dominant_share, role));
    page_of(roles.collect(), from, |role| {
        let resources = uses.get(role.name.as_str()).copied().unwrap_or_default();
        let role = match scope.lists_quota(&role.name) {
            true => role,
            false => v1::Role { guarantee: None, limit: None, ..role },
        };
        Row { subject: to_json(&role), resources }
    })
}

fn frameworks(
    View { state, .. }: &View,
    scope: &ViewScope,
    search: &str,
    params: &Params,
) -> Answer {
    let is_wanted = |Framework { id, info, .. }: &&Framework| {
        let mut names = info.roles.iter().chain([&info.name]);
        scope.lists(*id)
            && (!info.is_job || params.show == "jobs")
            && names.any(|name| name.to_lowercase().contains(search))
    };
    let all = state.frameworks.values().filter(is_wanted);
    let all = all
        .map(|known| (cluster::framework(state, known), known))
        .map(|it| (it.0.dominant_share, it));
    page_of(all.collect(), params.from, |(row, known)| {
        let tasks = known.tasks.values().filter_map(|handle| state.tasks.by_handle.get(handle));
        let tasks = tasks.filter(|task| task.state.holds_resources());
        Row {
            subject: to_json(&row),
            resources: tasks.fold(Use::default(), |sum, it| sum.with(it)),
        }
    })
}

pub(crate) async fn answer(
    State(page): State<Arc<Page>>,
    Extension(rights): Extension<Rights>,
    Query(params): Query<Params>,
) -> Result<Json<Answer>, ApiError> {
    let (view, search) = (page.snapshots.shared().await?, params.search.trim().to_lowercase());
    run(move || {
        let scope = ViewScope::of(&rights.principal, &view.state);
        match params.show.is_empty() {
            true => roles(&view, &scope, &search, params.from),
            false => frameworks(&view, &scope, &search, &params),
        }
    })
    .await
}
