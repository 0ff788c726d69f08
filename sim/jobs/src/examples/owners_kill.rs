//! A node's owner kills a task.

use super::{job, pass, submit, world};
use crate::{descriptions, world::World};
use headroom_jobs::engine::Selected;
use headroom_proto::v1::ContainerStatus;
use headroom_types::task_status::{Reason, TaskState};

fn node_of_task(world: &World) -> Option<usize> {
    world.agents.iter().position(|agent| agent.tasks.values().any(|task| task.serves()))
}

/// Returns its node.
fn start_and_kill(world: &mut World) -> usize {
    submit(world, "work", descriptions::task("work", "hang"), None);
    pass(world, 5);
    let node = node_of_task(world).expect("a task");
    let facts = ContainerStatus { evicted_by_owner: true, ..ContainerStatus::default() };
    for task in world.agents[node].tasks.values_mut() {
        task.end_with(TaskState::Killed, Reason::Preempted, None, &facts);
    }
    node
}

#[test]
fn the_task_returns_only_after_ten_minutes_without_another_node() {
    let mut world = world(1);
    start_and_kill(&mut world);
    pass(&mut world, 590);
    assert_eq!(node_of_task(&world), None);
    let hints = world.leader.jobs.engine.file_hints(&Selected { number: 1, task_id: None });
    assert!(hints.iter().any(|hint| hint.ends_with("it returns there after 10m")), "{hints:?}");
    pass(&mut world, 30);
    assert_eq!(node_of_task(&world), Some(0));
    assert!(job(&world, 1).is_live());
}

#[test]
fn the_task_goes_to_another_node() {
    let mut world = world(2);
    let first = start_and_kill(&mut world);
    pass(&mut world, 20);
    assert_eq!(node_of_task(&world), Some(1 - first));
}
