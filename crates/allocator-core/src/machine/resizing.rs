//! A running task gets another size.
//!
//! It takes only what would be offered to its role, and nothing of an outstanding offer. A lost order is repeated when
//! the agent returns. After a restart of the allocator, the size that the agent knows counts.

use crate::{
    amounts::{resources::Amounts, time::Time},
    machine::Machine,
    model::{
        command::{Caller, Usage},
        effect::{AgentOrder, Effect},
        executor::Kind,
        reply::{Refusal, Reply},
        tasks::{Task, TaskState},
    },
};
use std::sync::Arc;

impl Machine {
    /// Changes nothing of a task that has ended meanwhile, or that holds lent or reserved resources.
    pub(crate) fn resize(
        &mut self,
        now: Time,
        caller: Caller,
        name: &str,
        size: Usage,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        let handle = self.caller(caller)?.tasks.get(name).copied();
        let task = handle.and_then(|handle| self.state.tasks.by_handle.get(&handle));
        let is_plain = |task: &&Arc<Task>| {
            let is_promised = !task.revocable && task.reserved.is_empty();
            is_promised && task.kind == Kind::Alone && task.state == TaskState::Running
        };
        let Some(before) = task.filter(is_plain).cloned() else { return Ok(Reply::Done) };
        let Some(slot) = self.state.agents.slot(before.agent) else { return Ok(Reply::Done) };
        let mut after = Task::clone(&before);
        after.request.amounts = self.granted(&before, slot, size);
        if after.request == before.request || after.request.amounts.is_zero() {
            return Ok(Reply::Done);
        }
        self.release_of_task(&before);
        self.hold_for_task(&after);
        let (request, reserved) = (after.request.clone(), after.reserved.clone());
        let order = AgentOrder::Promote { task: after.handle, request, reserved };
        effects.push(Effect::Agent(after.agent, order));
        self.state.tasks.by_handle.insert(after.handle, after);
        self.lending_changed(now, slot, effects);
        Ok(Reply::Done)
    }

    /// As much of `size` as the agent and the role have room for.
    fn granted(&self, task: &Task, slot: usize, size: Usage) -> Amounts {
        let held = task.request.amounts;
        let others = held.minus(Usage::default().or(held));
        let free = self.state.agents.at(slot).map_or(Amounts::ZERO, |agent| agent.free_amounts());
        let (room, _) = self.state.roles.room(task.role, free, self.state.spare());
        size.or(held).plus(others).min(held.plus(room))
    }
}
