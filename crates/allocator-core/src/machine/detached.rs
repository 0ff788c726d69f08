//! Detached frameworks: somebody started tasks and left (`headroom run --detach`).
//!
//! While such a framework is disconnected, the allocator acknowledges its updates, so that ended
//! tasks hold nothing up. The framework ends with its last task.

use crate::{
    amounts::ids::{FrameworkId, TaskHandle},
    machine::Machine,
    model::{
        effect::{AgentOrder, Effect, Fact},
        tasks::TaskStatus,
    },
};

impl Machine {
    /// A detached framework has disconnected: acknowledges its outstanding updates.
    pub(crate) fn leave_unattended(&mut self, id: FrameworkId, effects: &mut Vec<Effect>) {
        let framework =
            self.state.frameworks.get(&id).filter(|framework| framework.is_unattended());
        let tasks: Vec<TaskHandle> =
            framework.into_iter().flat_map(|framework| framework.tasks.values().copied()).collect();
        for handle in tasks {
            let Some(task) = self.state.tasks.by_handle.get_mut(&handle) else { continue };
            let Some(update) = task.unacknowledged.take() else { continue };
            let acknowledge = |uuid| AgentOrder::Acknowledge { task: handle, uuid };
            let order = update.uuid.map(acknowledge);
            effects.extend(order.map(|order| Effect::Agent(task.agent, order)));
            if update.state.is_terminal() {
                self.forget(handle, effects);
            }
        }
        self.end_unattended(id, effects);
    }

    /// Acknowledges an update that the task's framework does not receive. Operators see it.
    pub(crate) fn settle_unheard(
        &self,
        handle: TaskHandle,
        status: &TaskStatus,
        effects: &mut Vec<Effect>,
    ) {
        let Some(task) = self.state.tasks.by_handle.get(&handle) else { return };
        let acknowledge = |uuid| AgentOrder::Acknowledge { task: handle, uuid };
        let order = status.uuid.map(acknowledge);
        effects.extend(order.map(|order| Effect::Agent(task.agent, order)));
        // A framework that is there got TASK_LOST, and may have another task of this name by now.
        if !task.is_orphan || !self.state.frameworks.contains_key(&task.framework) {
            effects.push(Effect::Note(Fact::Updated(task.framework, status.clone())));
        }
    }

    /// Ends a detached framework without tasks, unless agents may still return with some.
    pub(crate) fn end_unattended(&mut self, id: FrameworkId, effects: &mut Vec<Effect>) {
        let framework = self.state.frameworks.get(&id);
        let has_ended = framework.is_some_and(|of| of.is_unattended() && of.tasks.is_empty());
        if has_ended && !self.may_run(id, None) {
            self.end_framework(id, effects);
        }
    }

    /// All agents have returned to a new allocator, or are removed.
    pub(crate) fn end_all_unattended(&mut self, effects: &mut Vec<Effect>) {
        let detached = self.state.frameworks.values().filter(|framework| framework.is_unattended());
        for id in detached.map(|framework| framework.id).collect::<Vec<_>>() {
            self.end_unattended(id, effects);
        }
    }
}
