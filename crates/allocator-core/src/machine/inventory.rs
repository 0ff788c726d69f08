//! An agent returns with its tasks: each is entered, and goes on or is killed.
//!
//! After TASK_LOST, a framework may have started the task elsewhere. So a lost task is killed when
//! its agent returns. It holds its resources until the agent reports its end.

use crate::{
    machine::Machine,
    model::{
        command::HeldTask,
        effect::{AgentOrder, Effect, Fact, FrameworkEvent},
        executor::Kind,
        roles::RoleSlot,
        tasks::{Kill, Task, whole_seconds},
    },
};
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    report::TaskUsage,
    role_names::is_role_name,
    task_status::{Reason, TaskState, TaskStatus},
    time::Time,
};
use std::sync::Arc;

impl Machine {
    /// Enters a task that an agent has. `was_given_up`: the allocator had removed the agent.
    pub(crate) fn enter_held(
        &mut self,
        now: Time,
        id: AgentId,
        held: &HeldTask,
        was_given_up: bool,
        effects: &mut Vec<Effect>,
    ) {
        if self.state.tasks.by_handle.contains_key(&held.handle) {
            return self.update_held(now, id, held, effects);
        }
        // After a lost registry, the allocator may not have known the agent, but reported the task.
        let was_lost = self.pending_reconciliation.was_lost(held.framework, &held.name);
        let was_given_up = was_given_up || was_lost;
        let has_ended = held.state.is_terminal();
        let framework = self.state.frameworks.get(&held.framework);
        // Another task may have its name by now. The newer one counts, whichever agent returns first.
        let is_newest = |other| !held.kind.is_executor() && other < held.handle;
        let owner = framework.filter(|owner| owner.namesake(id, held).is_none_or(is_newest));
        let is_aware = owner.is_some_and(|owner| owner.info.capabilities.partition_aware);
        if owner.is_some() && (!was_given_up || is_aware || has_ended) {
            self.adopt(now, id, held, effects);
            if was_given_up && !has_ended && !held.kind.is_executor() {
                let why = "its agent is back";
                Self::tell_held(id, held, held.state, Reason::AgentReturned, why, effects);
            }
        } else if !has_ended {
            self.unreachable.remove(held.framework, &held.name.as_str().into());
            if owner.is_some() && !held.kind.is_executor() {
                let why = "its agent had not answered for too long; the task is being killed";
                Self::tell_held(id, held, TaskState::Lost, Reason::AgentLost, why, effects);
            }
            let reason =
                if framework.is_some() { Reason::AgentLost } else { Reason::FrameworkRemoved };
            self.kill_as_orphan(now, id, held, reason, effects);
        }
    }

    fn tell_held(
        id: AgentId,
        held: &HeldTask,
        state: TaskState,
        reason: Reason,
        why: &str,
        effects: &mut Vec<Effect>,
    ) {
        let status = TaskStatus::of(&held.name, Some(id), state, reason).saying(why);
        let event = FrameworkEvent::Update(TaskStatus { handle: Some(held.handle), ..status });
        effects.push(Effect::Framework(held.framework, event));
    }

    /// Brings a known task up to date with what its agent says, and repeats orders that were lost with
    /// the stream.
    fn update_held(&mut self, now: Time, id: AgentId, held: &HeldTask, effects: &mut Vec<Effect>) {
        // No agent changes what runs on another one.
        if self.state.tasks.by_handle.get(&held.handle).is_none_or(|task| task.agent != id) {
            return;
        }
        self.confirm_launch(held.handle, effects);
        let Some(task) = self.state.tasks.by_handle.get(&held.handle) else { return };
        if let Some(kill) = &task.kill
            && held.state.holds_resources()
        {
            let repeated = Effect::Agent(id, kill.order(held.handle));
            return effects.push(self.drain_order(id, held.handle).unwrap_or(repeated));
        }
        let is_behind = held.revocable || held.request.amounts != task.request.amounts;
        if is_behind && !task.revocable && task.kind == Kind::Alone && held.state.holds_resources()
        {
            let (request, reserved) = (task.request.clone(), task.reserved.clone());
            let order = AgentOrder::Promote { task: held.handle, request, reserved };
            effects.push(Effect::Agent(id, order));
        }
        // The agent's own updates follow, and go to the framework.
        if let Some(slot) = self.enter_state(held.handle, held.state) {
            self.lending_changed(now, slot, effects);
        }
    }

    /// Enters a task for its framework.
    fn adopt(&mut self, now: Time, agent: AgentId, held: &HeldTask, effects: &mut Vec<Effect>) {
        let Some(task) = self.held_task(now, agent, held) else { return };
        let Some(owner) = self.state.frameworks.get_mut(&held.framework) else { return };
        let (handle, name) = (held.handle, Arc::clone(&task.name));
        if held.kind.is_executor() {
            owner.executors.insert((agent, held.revocable, name), handle);
            return self.enter_task(task);
        }
        let older = owner.tasks.insert(Arc::clone(&name), handle);
        self.enter_task(task);
        effects.push(Effect::Note(Fact::Returned(handle)));
        older.into_iter().for_each(|older| self.disown(older, effects));
        // Killed while its agent did not answer.
        if self.unreachable.remove(held.framework, &name) {
            self.end_task(handle, None, Reason::KilledByFramework, effects);
        }
    }

    /// Kills a task whose framework has launched another one of the same name since.
    fn disown(&mut self, handle: TaskHandle, effects: &mut Vec<Effect>) {
        let Some(task) = self.state.tasks.by_handle.remove(&handle) else { return };
        if task.state.holds_resources() {
            self.release_of_task(&task);
        }
        self.enter_task(Task { is_orphan: true, ..Arc::unwrap_or_clone(task) });
        self.orphan(handle, Reason::AgentLost, effects);
    }

    /// Enters a task that no framework owns, and kills it.
    fn kill_as_orphan(
        &mut self,
        now: Time,
        id: AgentId,
        held: &HeldTask,
        reason: Reason,
        effects: &mut Vec<Effect>,
    ) {
        let kill = Kill { grace: None, reason, at: now, is_for_memory: false };
        if let Some(task) = self.held_task(now, id, held) {
            let state = TaskState::Killing;
            self.enter_task(Task { is_orphan: true, state, kill: Some(kill.into()), ..task });
        }
        effects.push(Effect::Agent(id, kill.order(held.handle)));
    }

    /// None: the bound of roles is reached, and nothing is left that it could count for.
    fn held_task(&mut self, now: Time, agent: AgentId, held: &HeldTask) -> Option<Task> {
        let role = self.role_of_held(held.framework, &held.role)?;
        let owner = self.state.frameworks.get(&held.framework);
        let person = owner.map(|owner| owner.info.person().to_owned()).unwrap_or_default();
        Some(Task {
            handle: held.handle,
            framework: held.framework,
            name: held.name.as_str().into(),
            agent,
            role,
            account: self.account_for(role, &person),
            request: held.request.clone(),
            peak_memory_milli_mib: 0,
            promised_memory_milli_mib: held.request.amounts.memory_milli_mib(),
            reserved: self.reserved_of(agent, held),
            revocable: held.revocable,
            shared_gpu: held.shared_gpu,
            kind: held.kind,
            state: held.state,
            since: now,
            unsaved_since_step: self.state.ledger.steps,
            earlier_s: whole_seconds(held.age),
            saved_s: 0,
            usage: TaskUsage::default(),
            unacknowledged: None,
            is_orphan: false,
            unconfirmed: None,
            kill: None,
        })
    }

    pub(super) fn enter_task(&mut self, task: Task) {
        if task.state.holds_resources() {
            self.hold_for_task(&task);
        }
        let (handle, agent) = (task.handle, self.state.agents.slot(task.agent));
        self.state.tasks.by_handle.insert(handle, task);
        let agent = agent.and_then(|slot| self.state.agents.at_mut(slot));
        agent.into_iter().for_each(|agent| _ = agent.tasks.insert(handle));
    }

    /// The role that a task counts for: the one it was launched in, even if its framework has left it.
    /// If that role cannot be had, it is the framework's first.
    fn role_of_held(&mut self, framework: FrameworkId, name: &str) -> Option<RoleSlot> {
        let named = is_role_name(name).then(|| self.state.roles.entry(name)).flatten();
        named.or_else(|| {
            let first = self.state.frameworks.get(&framework)?.info.roles.first()?;
            self.state.roles.find(first)
        })
    }
}
