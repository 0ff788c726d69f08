//! Gives a running task another size.

use super::TaskManager;
use crate::{meter, order};
use headroom_agent_core::tasks::Input;
use tracing::warn;

impl TaskManager {
    /// If it fails or the agent dies first, the next hello has the earlier size, and the allocator repeats the order.
    pub(super) fn resize_task(&mut self, handle: u64) -> Option<Input> {
        let task = self.tasks.get(handle)?;
        let (size, container) = (task.promotion.as_ref()?, self.containers.get_mut(&handle)?);
        let resized =
            self.containerizer.resize(container, size.amounts.cpus(), order::document(size));
        if let Err(fault) = &resized {
            warn!(task = task.name, "cannot resize the task yet: {fault}");
        } else if self.outputs.meter.try_send(meter::Message::Follow(handle, size.amounts)).is_err()
        {
            warn!(task = task.name, "the meter is overloaded: it keeps the task's earlier size");
        }
        let memory_bytes = resized.is_ok().then_some(task.memory_bytes);
        Some(Input::Promoted { handle, memory_bytes, is_done: resized.is_ok() })
    }
}
