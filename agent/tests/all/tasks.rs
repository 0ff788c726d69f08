//! The task manager with real containers: what it reports, and what the next agent makes of an earlier one's
//! work.

use crate::support;

use crate::support::{
    Bench,
    agent::{Agent, launch},
    can_run, wait,
};
use headroom_agent::tasks::Message;
use headroom_agent_cgroups::Class;
use headroom_proto::v1::{
    DockerVolume, Launch, LaunchGroup, SharedDirectory, TaskInfo, TaskState, launch::Kind,
};
use prost::Message as _;
use std::fs;

fn order(handle: u64, line: &str) -> Message {
    Message::Launch(Box::new(launch(handle, &format!("t{handle}"), line)))
}

/// F24: launches were lost or, repeated, would have run twice.
#[tokio::test]
async fn the_same_order_twice_is_one_task() {
    if !can_run() {
        return;
    }
    let bench = Bench::new();
    let mut agent = Agent::start(&bench).await;
    agent.order(order(1, "exec sleep 1000")).await;
    agent.order(order(1, "exec sleep 1000")).await;
    let (handle, running) = agent.status().await;
    assert_eq!((handle, running.state()), (1, TaskState::Running));
    assert_eq!(bench.tree.ids(Class::Guaranteed).expect("groups").len(), 1);
    assert_eq!(agent.inventory().await.len(), 1);
}

/// F3: a task that had ended held its resources until its framework acknowledged TASK_RUNNING.
#[tokio::test]
async fn the_newest_state_does_not_wait_for_acknowledgements() {
    if !can_run() {
        return;
    }
    let bench = Bench::new();
    let mut agent = Agent::start(&bench).await;
    agent.order(order(1, "exit 3")).await;
    let (_, running) = agent.status().await;
    assert_eq!(running.state(), TaskState::Running);
    let mut update = agent.update().await;
    while update.latest_state() != TaskState::Failed {
        update = agent.update().await;
    }
    assert_eq!(update.status, None, "it waits behind TASK_RUNNING");
    assert_eq!(agent.inventory().await[0].state(), TaskState::Failed);
    agent.order(Message::Linked("A1".into())).await;
    let (_, again) = agent.status().await;
    assert_eq!(again.uuid, running.uuid, "a new stream brings the same update");
    agent.acknowledge(1, &running).await;
    let (_, failed) = agent.status().await;
    assert_eq!((failed.state(), failed.exit_code), (TaskState::Failed, Some(3)));
}

/// F20: the next agent reported the same end under another uuid.
#[tokio::test]
async fn one_end_is_one_update_across_restarts_and_an_acknowledged_one_is_none() {
    if !can_run() {
        return;
    }
    let bench = Bench::new();
    let mut agent = Agent::start(&bench).await;
    agent.order(order(1, "true")).await;
    let (_, running) = agent.status().await;
    agent.acknowledge(1, &running).await;
    let (_, first) = agent.status().await;
    drop(agent);
    // Its queue is lost: the end is reported from the exit status.
    let containers = bench.containers.layout().containers();
    let container = fs::read_dir(&containers).expect("documents").flatten().next();
    let queue = container.expect("a container").path().join("status_updates.json");
    fs::write(queue, "{").expect("damaged");
    let mut agent = Agent::start(&bench).await;
    let mut second = agent.status().await.1;
    while second.state() == TaskState::Running {
        agent.acknowledge(1, &second).await;
        second = agent.status().await.1;
    }
    assert_eq!((second.state(), &second.uuid), (TaskState::Finished, &first.uuid));
    agent.acknowledge(1, &second).await;
    assert_eq!(agent.inventory().await, []);
    drop(agent);
    assert_eq!(Agent::start(&bench).await.inventory().await, []);
}

/// A9, F10, F11: a damaged document left its task to nobody, or stopped the agent.
#[tokio::test]
async fn damaged_documents_cost_their_own_container_at_most() {
    if !can_run() {
        return;
    }
    let bench = Bench::new();
    let mut agent = Agent::start(&bench).await;
    for handle in [1, 2, 3] {
        agent.order(order(handle, "exec sleep 1000")).await;
    }
    let mut dirs = Vec::new();
    while dirs.len() < 3 {
        let (handle, running) = agent.status().await;
        agent.acknowledge(handle, &running).await;
        let container = running.container.expect("a container").container_id;
        dirs.push((handle, bench.containers.layout().container(&container)));
    }
    dirs.sort();
    // The inventory is made after the acknowledgements.
    agent.inventory().await;
    drop(agent);
    fs::write(dirs[0].1.join("spec.json"), "{").expect("damaged");
    fs::write(dirs[1].1.join("supervisor.json"), "{").expect("damaged");
    fs::create_dir(dirs[2].1.join("kill_reason.json")).expect("damaged");
    let mut agent = Agent::start(&bench).await;
    let (handle, lost) = agent.status().await;
    assert_eq!((handle, lost.state()), (2, TaskState::Lost));
    let here: Vec<_> = agent.inventory().await.iter().map(|task| task.handle).collect();
    assert_eq!(here, [2, 3], "the allocator reports the first one lost");
    let third = dirs[2].1.file_name().expect("an id").to_string_lossy().into_owned();
    assert!(wait(|| bench.tree.ids(Class::Guaranteed).is_ok_and(|ids| ids == [third.clone()])));
}

/// F24 for groups: all or none.
#[tokio::test]
async fn a_group_that_was_started_in_part_is_completed_by_the_next_agent() {
    if !can_run() {
        return;
    }
    let bench = Bench::new();
    let of = |handle, kind| {
        let launch = launch(handle, &format!("t{handle}"), "exec sleep 1000");
        Launch { kind: Some(kind), ..launch }
    };
    let launches = vec![
        of(1, Kind::IsDefaultExecutor(true)),
        of(2, Kind::ExecutorHandle(1)),
        of(3, Kind::ExecutorHandle(1)),
    ];
    let order = LaunchGroup { launches };
    let agent = Agent::start(&bench).await;
    agent.order(Message::LaunchGroup(order.clone())).await;
    assert_eq!(agent.inventory().await.len(), 3);
    drop(agent);
    // As if the agent had died before it started the third.
    let documents = bench.containers.layout().containers();
    let mut last = None;
    for entry in fs::read_dir(&documents).expect("documents").flatten() {
        let spec = fs::read_to_string(entry.path().join("spec.json")).expect("a description");
        if spec.contains("\"t3\"") {
            last = Some(entry.path());
        }
    }
    let last = last.expect("the third task");
    assert!(wait(|| last.join("supervisor.json").exists()), "it has no supervisor");
    let third = bench.containers.adopt(&last, None).expect("adopted");
    third.kill(Some(0)).expect("killed");
    support::wait_exit(&third);
    third.cleanup().expect("cleanup");
    fs::remove_dir_all(&last).expect("removed");
    // Below it a directory of this boot.
    let orders = bench.containers.layout().meta().join("orders");
    let journal = fs::read_dir(orders).expect("orders").flatten().next().expect("a boot").path();
    fs::write(journal.join("group-1"), prost::Message::encode_to_vec(&order)).expect("an order");

    let mut agent = Agent::unlinked(&bench);
    let mut here: Vec<_> = agent.inventory().await.iter().map(|task| task.handle).collect();
    here.sort_unstable();
    assert_eq!(here, [1, 2, 3]);
    assert_eq!(fs::read_dir(&journal).expect("the journal").count(), 0);
    agent.order(Message::Linked("A1".into())).await;
    let mut running = 0;
    while running != 3 {
        (running, _) = agent.status().await;
    }
}

#[tokio::test]
async fn a_task_without_an_image_sees_its_volumes() {
    if !can_run() {
        return;
    }
    let (bench, node) = (Bench::new(), tempfile::tempdir().expect("a directory"));
    fs::write(node.path().join("seen"), "").expect("a file");
    let volume = |container_path: &str, read_only| DockerVolume {
        host_path: node.path().display().to_string(),
        container_path: container_path.into(),
        read_only,
        ..DockerVolume::default()
    };
    let line = "test -f in/seen && touch in/sub/new && test -f /mnt/seen && ! touch /mnt/new";
    let order = launch(1, "t1", line);
    let volumes = vec![volume("in", false), volume("/mnt", true)];
    let info = TaskInfo { volumes, ..order.task_info().expect("a task") };
    fs::create_dir(node.path().join("sub")).expect("a directory");
    let mut agent = Agent::start(&bench).await;
    agent.order(Message::Launch(Box::new(Launch { task: info.encode_to_vec(), ..order }))).await;
    ends_well(&mut agent, 1).await;
    assert!(node.path().join("sub/new").is_file());
    assert!(!std::path::Path::new("/mnt/seen").exists(), "only the task sees it there");
}

/// Acknowledges the updates of a task until it has ended well.
async fn ends_well(agent: &mut Agent, task: u64) {
    loop {
        let (handle, status) = agent.status().await;
        agent.acknowledge(handle, &status).await;
        if handle == task && status.state() != TaskState::Running {
            assert_eq!(status.state(), TaskState::Finished, "{}", status.message);
            return;
        }
    }
}

#[tokio::test]
async fn tasks_of_a_group_share_directories_that_one_may_only_read() {
    if !can_run() {
        return;
    }
    let bench = Bench::new();
    let mut agent = Agent::start(&bench).await;
    let inside = |handle, line: &str, read_only| {
        let order = launch(handle, &format!("t{handle}"), line);
        let (name, container_path) = ("volumes/d".into(), "data".into());
        let shared_directories = vec![SharedDirectory { name, container_path, read_only }];
        let info = TaskInfo { shared_directories, ..order.task_info().expect("a task") };
        Launch { kind: Some(Kind::ExecutorHandle(1)), task: info.encode_to_vec(), ..order }
    };
    let executor = Launch { kind: Some(Kind::IsDefaultExecutor(true)), ..launch(1, "e", "") };
    let reads = "until test -f data/x; do sleep 0.1; done; ! touch data/y";
    let launches = vec![executor, inside(2, "touch data/x", false), inside(3, reads, true)];
    agent.order(Message::LaunchGroup(LaunchGroup { launches })).await;
    ends_well(&mut agent, 3).await;
}
