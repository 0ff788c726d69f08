//! The web UI, at `/`, and the calls that it makes, below `/page/`.
//!
//! Only the web UI of the same build uses these calls, so they change from one release to the next.
//! Programs have gRPC and Mesos' API. Whole lists never leave the allocator: it searches, sorts and
//! cuts them here. Everybody sees what they may see on the command line too.
#![forbid(unsafe_code)]
// These macros panic if the write fails, as it does on a full disk.
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

mod actions;
mod agent_list;
mod bars;
mod bundle;
mod cluster;
mod day;
mod history;
mod io;
mod jobs;
mod lending;
mod live;
mod metric;
mod node;
mod output;
mod owners;
mod requests;
mod roles;
mod series;
mod snapshots;
mod strip;
mod task;
mod task_list;
mod task_row;
mod task_usage;
mod top_k;
mod unhealthy;

use axum::{
    Json, Router,
    extract::State,
    routing::{get, post},
};
use headroom_allocator_api::{agents::Directory, operator::OperatorService};
use headroom_allocator_service::{
    access::rights::methods::ACTIONS, config::Config, driver::Driver,
};
use snapshots::Snapshots;
use std::sync::Arc;

pub use bundle::{answer, is_wanted};

/// What the calls of the web UI share.
#[derive(Debug)]
struct Page {
    driver: Driver,
    directory: Directory,
    /// What the command line calls too.
    operator: OperatorService,
    snapshots: Snapshots,
    live: live::Live,
    history: history::Shared,
}

pub fn routes(
    driver: Driver,
    directory: Directory,
    operator: OperatorService,
    config: &Config,
) -> Router {
    let page = Arc::new(Page {
        snapshots: Snapshots::new(driver.clone(), config.step),
        live: live::Live::default(),
        history: history::Shared::start(driver.clone(), config),
        driver,
        directory,
        operator,
    });
    tokio::spawn(live::run(Arc::clone(&page)));
    let reads = [
        ("/page/cluster", get(live::once_only)),
        ("/page/live", get(live::stream)),
        ("/page/day", get(async |State(page): State<Arc<Page>>| Json(page.history.day()))),
        ("/page/failures", get(jobs::failures)),
        ("/page/job", get(jobs::one)),
        ("/page/tasks", get(task_list::answer)),
        ("/page/task", get(task::answer)),
        ("/page/output", get(output::piece)),
        ("/page/search", get(output::search)),
        ("/page/download", get(output::download)),
        ("/page/result", get(output::result)),
        ("/page/files", get(output::list)),
        ("/page/nodes", get(agent_list::answer)),
        ("/page/node", get(node::answer)),
        ("/page/report", get(lending::report)),
        ("/page/protection", get(lending::protection)),
        ("/page/roles", get(roles::answer)),
    ];
    let actions = [post(actions::set_lending), post(actions::drain), post(actions::reactivate)];
    let all = reads.into_iter().chain(ACTIONS.map(|(path, _)| path).into_iter().zip(actions));
    all.fold(Router::new(), |router, (path, call)| router.route(path, call)).with_state(page)
}
