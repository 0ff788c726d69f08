//! The agent's tasks in its hello.

use super::TaskManager;
use crate::tasks::order;
use headroom_agent_core::task::Place;
use headroom_agent_runtime::containerizer::Container;
use headroom_proto::v1::{self as wire, held_task::Kind};
use prost::Message as _;

/// The descriptions and updates of tasks take at most this part of a hello. The tasks after that go
/// without.
const MAX_ABOUT_BYTES: usize = 1 << 20;

impl TaskManager {
    pub(super) fn inventory(&self) -> Vec<wire::HeldTask> {
        let mut room = MAX_ABOUT_BYTES;
        let held = self.tasks.iter().map(|task| {
            let container = self.containers.get(&task.handle());
            let mut fits = |size: usize| {
                let left = room.checked_sub(size);
                room = left.unwrap_or(room);
                left.is_some()
            };
            let newest_status = self.newest_status(task).filter(|it| fits(it.encoded_len()));
            let about = Some(task.order.about_bytes()).filter(|about| fits(about.len()));
            let since_unix_ms = container.and_then(Container::created_unix_ms);
            wire::HeldTask {
                handle: task.handle(),
                framework_id: task.framework.clone(),
                framework_given_id: task.order.framework_given_id.clone(),
                task_id: task.name.clone(),
                resources: Some(order::resources(&task.order)),
                revocable: task.revocable,
                state: task.state.into(),
                role: task.order.role.clone(),
                reserved: headroom_server::wire::parts_out(&task.order.reserved),
                shared_gpu: task.order.shared_gpu,
                gpus: container.map(|it| it.spec().gpus.clone()).unwrap_or_default(),
                since_unix_ms: since_unix_ms.unwrap_or_default(),
                age_ms: container.and_then(Container::age).map_or(0, headroom_types::time::millis),
                kind: match task.place {
                    Place::Alone => None,
                    Place::Executor => Some(Kind::IsExecutor(true)),
                    Place::DefaultExecutor => Some(Kind::IsDefaultExecutor(true)),
                    Place::InExecutor(executor) | Place::InDefaultExecutor(executor) => {
                        Some(Kind::ExecutorHandle(executor))
                    }
                },
                about: about.unwrap_or_default(),
                newest_status,
            }
        });
        held.collect()
    }
}
