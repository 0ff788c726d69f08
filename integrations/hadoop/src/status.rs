//! Shows a running YARN, and ends it.

use std::time::{Duration, Instant};

use headroom_client::Client;
use headroom_proto::v1::TeardownFrameworkRequest;
use serde::Serialize;
use tokio::time::sleep;
use tonic::Code;

use crate::daemon::Daemon;
use crate::directory::Directory;
use crate::error::YarnError;
use crate::manager::{Manager, Metrics};
use crate::view::{self, Node};

/// Daemons end within their grace period; after this time something is wrong.
const LONGEST_END: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(200);

/// The state of YARN, for `headroom yarn status`.
#[derive(Debug, Serialize)]
pub struct Status {
    pub framework_id: String,
    pub url: String,
    /// Whether the ResourceManager is a team's own. `applications` are all of that team's then.
    pub joined: bool,
    /// Null while the ResourceManager does not answer.
    pub applications: Option<Applications>,
    pub nodes: Vec<NodeStatus>,
}

#[derive(Debug, Serialize)]
pub struct Applications {
    pub running: u64,
    pub pending: u64,
    pub containers_running: u64,
    pub containers_pending: u64,
}

/// A NodeManager.
#[derive(Debug, Serialize)]
pub struct NodeStatus {
    pub task_id: String,
    pub hostname: String,
    pub revocable: bool,
    pub cpus: f64,
    pub memory_mib: u64,
    /// Null until it has registered.
    pub yarn: Option<YarnStatus>,
}

/// What the ResourceManager says of a NodeManager.
#[derive(Debug, Serialize)]
pub struct YarnStatus {
    pub state: String,
    /// Why it gets no containers.
    pub problem: String,
    pub containers: u64,
    /// What it gives to containers.
    pub memory_mib: u64,
    pub virtual_cores: u64,
}

/// The state of the YARN that runs from a directory.
///
/// # Errors
/// None runs, or the allocator does not answer.
pub async fn status(client: &Client, directory: &Directory) -> Result<Status, YarnError> {
    let running = directory.running()?;
    let cluster = client.cluster(false).await?;
    let manager = running.manager();
    let view = view::ask(&cluster, &running.framework_id, &manager).await;
    Ok(Status {
        framework_id: running.framework_id,
        url: manager.url(),
        joined: running.team.is_some(),
        applications: view.metrics.map(Applications::from),
        nodes: view.nodes.into_iter().map(NodeStatus::from).collect(),
    })
}

/// Ends YARN with all its applications, and waits for the end of its tasks. Of a team's YARN it ends only our
/// NodeManagers, whose containers run again elsewhere.
///
/// # Errors
/// None runs, the allocator refuses, or a task does not end.
pub async fn down(client: &Client, directory: &Directory) -> Result<(), YarnError> {
    let running = directory.running()?;
    let framework_id = running.framework_id.clone();
    let tasks = client.cluster(false).await?.tasks;
    let ours = tasks.iter().filter(|task| task.framework_id == framework_id);
    let daemons: Vec<_> = ours.filter_map(|task| Daemon::of(&task.task_id)).collect();
    let request = TeardownFrameworkRequest { framework_id: framework_id.clone() };
    match client.operator().teardown_framework(request).await {
        // Without this process's knowledge, somebody else has ended it.
        Err(status) if status.code() != Code::NotFound => {
            return Err(client.error("cannot end YARN", &status).into());
        }
        _ => {}
    }
    let began = Instant::now();
    loop {
        let tasks = client.cluster(false).await?.tasks;
        let left = tasks.into_iter().find(|task| task.framework_id == framework_id);
        match left {
            None => break,
            Some(task) if began.elapsed() > LONGEST_END => {
                return Err(YarnError::StillRuns { task: task.task_id });
            }
            Some(_) => sleep(PAUSE).await,
        }
    }
    directory.clear(&running)?;
    if running.team.is_some() {
        sign_off(&running.manager(), &daemons).await?;
    }
    Ok(())
}

/// Signs off those NodeManagers that have not done so themselves. A ResourceManager that is away will not hear of them.
async fn sign_off(manager: &Manager, daemons: &[Daemon]) -> Result<(), YarnError> {
    for node in manager.nodes().await.unwrap_or_default() {
        if daemons.iter().any(|daemon| daemon.is(&node)) {
            manager.sign_off(&node).await?;
        }
    }
    Ok(())
}

impl From<Metrics> for Applications {
    fn from(metrics: Metrics) -> Self {
        Applications {
            running: metrics.apps_running,
            pending: metrics.apps_pending,
            containers_running: metrics.containers_allocated,
            containers_pending: metrics.containers_pending,
        }
    }
}

impl From<Node> for NodeStatus {
    fn from(node: Node) -> Self {
        let yarn = node.yarn.map(|yarn| YarnStatus {
            state: yarn.state.to_lowercase(),
            containers: yarn.num_containers,
            memory_mib: yarn.capacity().memory_mib,
            virtual_cores: yarn.capacity().virtual_cores,
            problem: yarn.health_report,
        });
        NodeStatus {
            task_id: node.task_id,
            hostname: node.hostname,
            revocable: node.revocable,
            cpus: node.size.cpus,
            memory_mib: node.size.memory_mib,
            yarn,
        }
    }
}
