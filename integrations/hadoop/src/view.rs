//! Joins what the allocator and the ResourceManager say about YARN's daemons.

use std::time::Duration;

use headroom_proto::v1::{Cluster, Reason, TaskInstance, TaskState, TaskStatus};

use crate::daemon::Daemon;
use crate::manager::{Manager, Metrics, YarnNode};
use crate::size::Size;

/// A NodeManager's task.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Node {
    pub(crate) task_id: String,
    pub(crate) agent_id: String,
    pub(crate) hostname: String,
    pub(crate) size: Size,
    /// Whether it runs on lent resources.
    pub(crate) revocable: bool,
    pub(crate) is_running: bool,
    pub(crate) is_ending: bool,
    /// What the ResourceManager says of it; none before it has registered.
    pub(crate) yarn: Option<YarnNode>,
}

/// The state of YARN at one moment.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct View {
    /// Whether the ResourceManager has a task.
    pub(crate) has_manager: bool,
    /// None until the ResourceManager answers.
    pub(crate) metrics: Option<Metrics>,
    /// Why it does not.
    pub(crate) problem: Option<String>,
    /// Sorted by age, the oldest first.
    pub(crate) nodes: Vec<Node>,
    /// Ports of NodeManagers that have died, as long as the ResourceManager counts on them. Only on one machine.
    pub(crate) dead: Vec<u16>,
    /// The memory for containers of the largest NodeManager that the ResourceManager uses and that has no task.
    pub(crate) largest_other_mib: u64,
    /// How long containers have been pending without a break.
    pub(crate) pending_for: Duration,
    /// How long there has been no application.
    pub(crate) idle_for: Duration,
}

/// Asks the ResourceManager for its part.
pub(crate) async fn ask(cluster: &Cluster, framework_id: &str, manager: &Manager) -> View {
    let answers = match manager.metrics().await {
        Ok(metrics) => manager.nodes().await.map(|nodes| (metrics, nodes)),
        Err(error) => Err(error),
    };
    match answers {
        Ok((metrics, nodes)) => of(cluster, framework_id, Some(metrics), &nodes),
        Err(error) => {
            View { problem: Some(error.to_string()), ..of(cluster, framework_id, None, &[]) }
        }
    }
}

fn of(cluster: &Cluster, framework_id: &str, metrics: Option<Metrics>, yarn: &[YarnNode]) -> View {
    let is_ours = |task: &&TaskInstance| task.framework_id == framework_id && is_live(task.state());
    let mut tasks: Vec<_> = cluster.tasks.iter().filter(is_ours).collect();
    tasks.sort_by(|a, b| b.age_ms.cmp(&a.age_ms).then(a.task_id.cmp(&b.task_id)));
    let daemons = tasks.into_iter().filter_map(|task| Some((Daemon::of(&task.task_id)?, task)));
    let (managers, nodes): (Vec<_>, Vec<_>) =
        daemons.partition(|(daemon, _)| *daemon == Daemon::Manager);
    let find = |daemon: Daemon| yarn.iter().find(|listed| daemon.is(listed)).cloned();
    let others = yarn.iter().filter(|listed| !nodes.iter().any(|(daemon, _)| daemon.is(listed)));
    let running = others.clone().filter(|listed| listed.is_running());
    let ours = yarn.iter().filter(|listed| nodes.iter().any(|(daemon, _)| daemon.is(listed)));
    View {
        has_manager: !managers.is_empty(),
        metrics: metrics.map(|metrics| ours.fold(metrics, Metrics::with)),
        nodes: nodes.iter().map(|(daemon, task)| node(task, find(*daemon))).collect(),
        dead: others.filter(|listed| !listed.is_gone()).filter_map(YarnNode::port).collect(),
        largest_other_mib: running.map(|listed| listed.capacity().memory_mib).max().unwrap_or(0),
        ..View::default()
    }
}

fn node(task: &TaskInstance, yarn: Option<YarnNode>) -> Node {
    Node {
        task_id: task.task_id.clone(),
        agent_id: task.agent_id.clone(),
        hostname: task.hostname.clone(),
        size: Size::of(task.resources.as_ref()),
        revocable: task.revocable,
        is_running: task.state() == TaskState::Running,
        is_ending: task.state() == TaskState::Killing,
        yarn,
    }
}

/// Whether a task in this state runs, or may still run.
pub(crate) fn is_live(state: TaskState) -> bool {
    matches!(
        state,
        TaskState::Unspecified
            | TaskState::Staging
            | TaskState::Running
            | TaskState::Killing
            | TaskState::Unreachable
    )
}

/// Whether a task has exited or could not start, as opposed to being killed, preempted or lost.
pub(crate) fn is_own_failure(status: &TaskStatus) -> bool {
    let is_own =
        matches!(status.state(), TaskState::Failed | TaskState::Finished | TaskState::Error);
    is_own && !matches!(status.reason(), Reason::Preempted | Reason::InvalidOffers)
}

/// Why a task has ended.
pub(crate) fn why(status: &TaskStatus) -> String {
    let reason = match status.reason() {
        Reason::Unspecified => "without a reason".to_owned(),
        reason => {
            let name = reason.as_str_name().trim_start_matches("REASON_");
            name.to_lowercase().replace('_', " ")
        }
    };
    let detail = match (status.exit_code, status.signal) {
        _ if !status.message.is_empty() => format!(" ({})", status.message),
        (_, Some(signal)) => format!(" (signal {signal})"),
        (Some(code), None) => format!(" (exit code {code})"),
        (None, None) => String::new(),
    };
    reason + &detail
}

#[cfg(test)]
mod tests {
    use headroom_proto::v1::Resources;

    use super::*;

    fn task(framework: &str, task_id: &str, state: TaskState, age_ms: u64) -> TaskInstance {
        TaskInstance {
            framework_id: framework.into(),
            task_id: task_id.into(),
            state: state.into(),
            age_ms,
            resources: Some(Resources { cpus: 1.0, memory_mib: 2048.0, ..Resources::default() }),
            ..TaskInstance::default()
        }
    }

    #[test]
    fn daemons_are_found_by_their_names_and_ports() {
        let tasks = vec![
            task("f", "resourcemanager-1", TaskState::Failed, 9),
            task("other", "resourcemanager-2", TaskState::Running, 9),
            task("f", "nodemanager-20001-a", TaskState::Running, 1),
            task("f", "nodemanager-20002-b", TaskState::Staging, 3),
        ];
        let yarn = |id: &str, state: &str| YarnNode {
            id: id.into(),
            state: state.into(),
            available_mib: if id.ends_with('3') { 1024 } else { 4096 },
            ..YarnNode::default()
        };
        let yarn = [
            yarn("localhost:20001", "RUNNING"),
            yarn("localhost:20002", "LOST"),
            yarn("localhost:20003", "RUNNING"),
            yarn("localhost:20004", "SHUTDOWN"),
        ];
        let cluster = Cluster { tasks, ..Cluster::default() };
        let view = of(&cluster, "f", None, &yarn);
        assert!(!view.has_manager);
        let nodes = view.nodes.iter().map(|node| (&*node.task_id, node.yarn.is_some()));
        let nodes: Vec<_> = nodes.collect();
        assert_eq!(nodes, [("nodemanager-20002-b", false), ("nodemanager-20001-a", true)]);
        assert_eq!(view.dead, [20_003]);
        assert_eq!(view.largest_other_mib, 1024);
    }

    #[test]
    fn an_end_has_its_reason() {
        let reason = Reason::CommandFailed.into();
        let status = TaskStatus { reason, exit_code: Some(3), ..TaskStatus::default() };
        assert_eq!(why(&status), "command failed (exit code 3)");
    }
}
