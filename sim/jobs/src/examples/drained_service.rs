//! A service leaves a drained node, and its job kills the old instance itself.

use super::{job, pass, submit, world};
use crate::descriptions;
use headroom_proto::v1::ContainerStatus;
use headroom_types::task_status::{Reason, TaskState};

/// The node reports the reason of the last kill that it has got, and a new leader knows nothing of an earlier one.
#[test]
fn a_kill_that_no_user_has_asked_for_cancels_no_service() {
    let mut world = world(1);
    submit(&mut world, "web", descriptions::instance(0, 0, "hang"), None);
    pass(&mut world, 5);
    let task = world.agents[0].tasks.values_mut().find(|task| task.serves()).expect("an instance");
    task.end_with(TaskState::Killed, Reason::KilledByFramework, None, &ContainerStatus::default());
    pass(&mut world, 30);
    assert!(job(&world, 1).is_live());
    assert!(world.agents[0].tasks.values().any(|task| task.serves()));
}
