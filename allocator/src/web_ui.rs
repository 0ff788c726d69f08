//! the web UI, at `/`, and the calls that it makes, below `/page/`.
//!
//! Only the web UI of the same build uses these calls, so they change from one release to the next.
//! Programs have gRPC and Mesos' API. Whole lists never leave the allocator: it searches, sorts and
//! cuts them here. Everybody sees what they may see on the command line too.

mod agent_list;
mod bars;
mod bundle;
mod cluster;
mod history;
mod io;
mod live;
mod metric;
mod node;
mod output;
mod owners;
mod requests;
mod snapshots;
mod strip;
mod task;
mod task_list;
mod task_row;
mod top_k;
mod unhealthy;

use crate::{agents::Directory, driver::Driver, operator::OperatorService};
use axum::{
    Router,
    routing::{get, post},
};
use snapshots::Snapshots;
use std::{sync::Arc, time::Duration};

pub(crate) use bundle::{answer, is_wanted};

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

/// The calls of the web UI. They are no promise to anybody else, so the list of all paths leaves them
/// out.
const CLUSTER: &str = "/page/cluster";
const LIVE: &str = "/page/live";
const TASKS: &str = "/page/tasks";
const TASK: &str = "/page/task";
const OUTPUT: &str = "/page/output";
const NODES: &str = "/page/nodes";
const NODE: &str = "/page/node";
/// Needs an operator, as `rights/methods.rs` says.
pub(crate) const LENDING: &str = "/page/lending";

/// `step`: how often agents report.
pub(crate) fn routes(
    driver: Driver,
    directory: Directory,
    operator: OperatorService,
    step: Duration,
) -> Router {
    let page = Arc::new(Page {
        snapshots: Snapshots::new(driver.clone(), step),
        live: live::Live::default(),
        history: history::Shared::default(),
        driver,
        directory,
        operator,
    });
    tokio::spawn(live::run(Arc::clone(&page)));
    tokio::spawn(history::run(page.driver.clone(), page.history.clone(), step));
    Router::new()
        .route(CLUSTER, get(live::once_only))
        .route(LIVE, get(live::stream))
        .route(TASKS, get(task_list::answer))
        .route(TASK, get(task::answer))
        .route(OUTPUT, get(output::answer))
        .route(NODES, get(agent_list::answer))
        .route(NODE, get(node::answer))
        .route(LENDING, post(requests::set_lending))
        .with_state(page)
}
