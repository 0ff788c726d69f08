//! Task groups as the agent runs them for the default executor, without an allocator.

use crate::support::{
    Bench,
    agent::{Agent, launch},
    can_run,
};
use headroom_agent::tasks::Message;
use headroom_agent_core::{status_update::Kill, tasks::Input};
use headroom_proto::v1::{LaunchGroup, Reason, TaskState, TaskStatus, launch::Kind};
use std::collections::BTreeMap;

const EXECUTOR: u64 = 1;

/// Two tasks on lent resources, with their executor.
fn lent_group() -> LaunchGroup {
    let lent = |handle, name, kind| {
        let launch = launch(handle, name, "exec sleep 1000");
        headroom_proto::v1::Launch { revocable: true, kind: Some(kind), ..launch }
    };
    let inside = |handle, name| lent(handle, name, Kind::ExecutorHandle(EXECUTOR));
    let executor = lent(EXECUTOR, "lent", Kind::IsDefaultExecutor(true));
    LaunchGroup { launches: vec![executor, inside(2, "l0"), inside(3, "l1")] }
}

/// Acknowledges updates until `done` of the newest status of each task.
async fn until(
    agent: &mut Agent,
    done: impl Fn(&BTreeMap<u64, TaskStatus>) -> bool,
) -> BTreeMap<u64, TaskStatus> {
    let mut last = BTreeMap::new();
    while !done(&last) {
        let (handle, status) = agent.status().await;
        agent.acknowledge(handle, &status).await;
        last.insert(handle, status);
    }
    last
}

#[tokio::test]
async fn a_lent_group_is_preempted_as_a_whole() {
    if !can_run() {
        return;
    }
    let bench = Bench::new();
    let mut agent = Agent::start(&bench).await;
    agent.order(Message::LaunchGroup(lent_group())).await;
    let running = |last: &BTreeMap<u64, TaskStatus>| {
        last.len() == 3 && last.values().all(|status| status.state() == TaskState::Running)
    };
    until(&mut agent, running).await;
    // Only one of them is named.
    let kill = Kill::new(headroom_types::task_status::Reason::Preempted, "its owner needs it");
    agent.order(Message::Input(Input::Preempt(3, kill))).await;
    let ended = |last: &BTreeMap<u64, TaskStatus>| {
        last.get(&EXECUTOR).is_some_and(|status| status.state() == TaskState::Finished)
    };
    let last = until(&mut agent, ended).await;
    let outer = last[&EXECUTOR].container.clone().expect("a container").container_id;
    for handle in [2, 3] {
        let status = &last[&handle];
        let how = (status.state(), status.reason(), status.message.as_str());
        assert_eq!(how, (TaskState::Killed, Reason::Preempted, "its owner needs it"), "{last:?}");
        let container = status.container.as_ref().expect("a container");
        let place = (container.executor_id.as_str(), container.parent_id.as_str());
        assert_eq!(place, ("lent", outer.as_str()));
    }
}
