//! Launch orders are repeated until the agent confirms them.
//!
//! An order is lost when its agent or the stream to it dies. The agent confirms an order with any
//! report on the task, or by naming the task when it returns. If it returns without the task, the
//! same order is sent again. Nothing runs twice: an agent ignores an order for a task that it has,
//! and forgets a task only after the end was acknowledged.
//!
//! Before that, an agent reports that it has stored an order. Then the framework gets its answer
//! ([`crate::gate`]). A reboot can still lose the order, so it stays repeatable.

use crate::{
    amounts::{
        ids::{AgentId, TaskHandle},
        time::Time,
    },
    machine::Machine,
    model::{
        effect::{Effect, Fact, LaunchOrder},
        reply::{Refusal, Reply},
        tasks::{Reason, TaskState},
        unconfirmed::{Sent, Unconfirmed},
    },
};
use std::{collections::BTreeSet, sync::Arc};

/// The bound on repeats of an order; then the task is lost. The launch itself may be what kills the
/// agent.
pub const MAX_REPEATS: u8 = 3;

impl Machine {
    /// Orders launches, those of a group together.
    pub(crate) fn order_launches(
        &mut self,
        agent: AgentId,
        orders: Vec<LaunchOrder>,
        is_group: bool,
        effects: &mut Vec<Effect>,
    ) {
        if is_group {
            self.send_launch(agent, &Unconfirmed::new(Sent::Group(orders.into())), effects);
            return;
        }
        for order in orders {
            self.send_launch(agent, &Unconfirmed::new(Sent::Single(Arc::new(order))), effects);
        }
    }

    fn send_launch(&mut self, agent: AgentId, order: &Unconfirmed, effects: &mut Vec<Effect>) {
        for launch in order.sent.launches() {
            if let Some(task) = self.state.tasks.by_handle.get_mut(&launch.handle) {
                task.unconfirmed = Some(order.clone());
            }
        }
        effects.push(Effect::Agent(agent, order.sent.order()));
    }

    /// An agent has stored launch orders.
    pub(crate) fn launches_stored(
        &mut self,
        agent: AgentId,
        tasks: &[TaskHandle],
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        self.state.agents.get(agent).ok_or(Refusal::UnknownAgent(agent))?;
        for handle in tasks {
            let task = self.state.tasks.by_handle.get_mut(handle);
            let order = task.filter(|task| task.agent == agent).map(|task| &mut task.unconfirmed);
            if let Some(Some(order)) = order {
                note_stored(order, *handle, effects);
            }
        }
        Ok(Reply::Done)
    }

    /// The agent has the task: its launch order need not be repeated.
    pub(crate) fn confirm_launch(&mut self, handle: TaskHandle, effects: &mut Vec<Effect>) {
        let task = self.state.tasks.by_handle.get_mut(&handle);
        if let Some(mut order) = task.and_then(|task| task.unconfirmed.take()) {
            note_stored(&mut order, handle, effects);
        }
    }

    /// An agent has returned without tasks that it should have: orders again what it never
    /// confirmed, and ends the rest.
    pub(crate) fn settle_missing(
        &mut self,
        now: Time,
        id: AgentId,
        has: &BTreeSet<TaskHandle>,
        effects: &mut Vec<Effect>,
    ) {
        let Some(agent) = self.state.agents.get(id) else { return };
        let missing: Vec<_> = agent.tasks.difference(has).copied().collect();
        let mut ordered = BTreeSet::new();
        for handle in missing {
            if ordered.contains(&handle) {
                continue;
            }
            if let Some(order) = self.repeatable(handle, has) {
                ordered.extend(order.sent.launches().iter().map(|launch| launch.handle));
                let repeats = order.repeats + 1;
                self.send_launch(id, &Unconfirmed { repeats, ..order }, effects);
                continue;
            }
            if self.end_is_reported(handle) {
                // The update stays until its framework acknowledges it.
                continue;
            }
            let (state, reason, why) = self.fate(id, handle);
            self.lose(now, handle, state, reason, why, effects);
        }
    }

    fn end_is_reported(&self, handle: TaskHandle) -> bool {
        let task = self.state.tasks.by_handle.get(&handle);
        let last = task.and_then(|task| task.unacknowledged.as_deref());
        last.is_some_and(|last| last.state.is_terminal())
    }

    /// The order of a task, if it is to be sent again: the agent knows nothing of it, and nobody has
    /// killed it or another task of its group.
    fn repeatable(&self, handle: TaskHandle, has: &BTreeSet<TaskHandle>) -> Option<Unconfirmed> {
        let unconfirmed = self.state.tasks.by_handle.get(&handle)?.unconfirmed.as_ref()?;
        let waits = |launch: &LaunchOrder| {
            let task = self.state.tasks.by_handle.get(&launch.handle);
            task.is_some_and(|task| task.state == TaskState::Staging)
                && !has.contains(&launch.handle)
        };
        let all_wait = unconfirmed.sent.launches().iter().all(waits);
        (all_wait && unconfirmed.repeats < MAX_REPEATS).then(|| unconfirmed.clone())
    }

    /// The state to report for a task that its agent lacks and that is not ordered again.
    fn fate(&self, agent: AgentId, handle: TaskHandle) -> (TaskState, Reason, &'static str) {
        let task = self.state.tasks.by_handle.get(&handle);
        let Some((task, unconfirmed)) =
            task.and_then(|task| Some((task, task.unconfirmed.as_ref()?)))
        else {
            let why = "the agent came back without this task";
            return (TaskState::Lost, Reason::AgentRestarted, why);
        };
        if task.state == TaskState::Killing {
            let drains = self.drain_order(agent, handle).is_some();
            let reason = if drains { Reason::AgentDraining } else { Reason::KilledByFramework };
            return (TaskState::Killed, reason, "it was killed before its agent started it");
        }
        if unconfirmed.repeats < MAX_REPEATS {
            let why = "a task of its group was killed before the agent started them";
            return (TaskState::Killed, Reason::GroupEnded, why);
        }
        let why = "its agent returned several times without having started it";
        (TaskState::Lost, Reason::AgentRestarted, why)
    }
}

fn note_stored(order: &mut Unconfirmed, task: TaskHandle, effects: &mut Vec<Effect>) {
    if !std::mem::replace(&mut order.is_stored, true) {
        effects.push(Effect::Note(Fact::Stored(task)));
    }
}
