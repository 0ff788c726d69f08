//! Task status updates: sent to the framework in order, one at a time, until it acknowledges them.
//!
//! A task's newest state does not wait for that: what an ended task held is free as soon as its agent
//! reports the end.

use crate::{
    machine::Machine,
    model::{
        agent_status::Standing,
        command::{Caller, ExpectedAgent},
        effect::{AgentOrder, Effect, Fact, FrameworkEvent},
        pending_reconciliation::Request,
        reply::{Refusal, Reply},
        tasks::{EndedTask, Kill, Task, whole_seconds},
    },
};
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    task_status::{Reason, TaskState, TaskStatus},
    time::Time,
};
use std::{sync::Arc, time::Duration};

impl Machine {
    pub(crate) fn status(
        &mut self,
        now: Time,
        agent: AgentId,
        handle: TaskHandle,
        mut status: TaskStatus,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        let slot = self.state.agents.slot(agent).ok_or(Refusal::UnknownAgent(agent))?;
        self.read_agent(slot);
        let Some(task) = self.reported_task(agent, handle, effects) else {
            // Its framework is gone, or got TASK_LOST: nobody waits for this.
            let acknowledge = |uuid| AgentOrder::Acknowledge { task: handle, uuid };
            effects.extend(status.uuid.map(acknowledge).map(|order| Effect::Agent(agent, order)));
            return Ok(Reply::Done);
        };
        task.name.as_ref().clone_into(&mut status.name);
        status.agent = Some(agent);
        status.handle = Some(handle);
        self.note_drain(agent, &mut status);
        self.settle(now, handle, status, effects);
        Ok(Reply::Done)
    }

    /// An agent reports a task's newest state without an update: updates about it wait behind older
    /// ones, or it has only begun to end.
    pub(crate) fn newest_state(
        &mut self,
        now: Time,
        agent: AgentId,
        handle: TaskHandle,
        state: TaskState,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        self.state.agents.get(agent).ok_or(Refusal::UnknownAgent(agent))?;
        let Some(task) = self.reported_task(agent, handle, effects) else { return Ok(Reply::Done) };
        let is_news = state == TaskState::Killing
            && task.state.holds_resources()
            && !task.kind.is_executor()
            && !task.is_orphan;
        let (framework, name) = (task.framework, Arc::clone(&task.name));
        let owner = self.state.frameworks.get(&framework).filter(|_| is_news);
        let is_told = owner.is_some_and(|owner| owner.info.capabilities.task_killing);
        let freed = self.enter_state(handle, state);
        if is_told {
            let mut status = TaskStatus::of(&name, Some(agent), state, Reason::None);
            status.handle = Some(handle);
            self.note_drain(agent, &mut status);
            effects.push(Effect::Framework(framework, FrameworkEvent::Update(status)));
        }
        if let Some(slot) = freed {
            self.lending_changed(now, slot, effects);
        }
        Ok(Reply::Done)
    }

    /// The task that an agent reports on. With that it has confirmed the launch.
    fn reported_task(
        &mut self,
        agent: AgentId,
        handle: TaskHandle,
        effects: &mut Vec<Effect>,
    ) -> Option<&Task> {
        let task = self.state.tasks.by_handle.get(&handle).filter(|task| task.agent == agent)?;
        if task.unconfirmed.is_some() {
            self.confirm_launch(handle, effects);
        }
        self.state.tasks.by_handle.get(&handle).map(|task| &**task)
    }

    /// Whatever an agent or executor says of it, a task that ends while its agent drains ends for that.
    fn note_drain(&self, agent: AgentId, status: &mut TaskStatus) {
        if matches!(status.state, TaskState::Killing | TaskState::Killed)
            && let Some(drain) =
                self.state.agents.get(agent).and_then(|agent| agent.standing.drain())
        {
            let gone = drain.mark_gone;
            status.reason = if gone { Reason::AgentGone } else { Reason::AgentDraining };
        }
    }

    /// Enters a task's newest state. If the task holds nothing any more, this frees its resources and
    /// returns the slot of its agent.
    pub(crate) fn enter_state(&mut self, handle: TaskHandle, state: TaskState) -> Option<usize> {
        let task = self.state.tasks.by_handle.get_mut(&handle)?;
        let stays_killing = task.state == TaskState::Killing && state.holds_resources();
        if !task.state.holds_resources() || stays_killing {
            return None;
        }
        task.state = state;
        if state.holds_resources() {
            return None;
        }
        let (agent, used, held) = (task.agent, task.used(), task.without_update());
        task.usage = Default::default();
        let slot = self.state.agents.slot(agent)?;
        if !used.is_zero() {
            self.state.agents.update_at(slot, |agent| agent.used = agent.used.minus(used));
        }
        self.charge(&held);
        self.release_of_task(&held);
        self.check_inverse_offers(agent);
        if self.state.agents.at(slot).is_some_and(|of| of.standing.drain().is_some()) {
            self.draining_check.insert(agent);
        }
        Some(slot)
    }

    /// Enters a status update, sends it to the task's framework, and forgets the task once nobody
    /// needs it.
    pub(crate) fn settle(
        &mut self,
        now: Time,
        handle: TaskHandle,
        status: TaskStatus,
        effects: &mut Vec<Effect>,
    ) {
        let freed = self.enter_state(handle, status.latest.unwrap_or(status.state));
        let status = &Arc::new(status);
        let Some(task) = self.state.tasks.by_handle.get_mut(&handle) else { return };
        let is_over = !status.state.holds_resources();
        // Also of a task that had ended before this allocator knew it.
        let end_is_news =
            is_over && !task.unacknowledged.as_ref().is_some_and(|told| told.state.is_terminal());
        task.unacknowledged = status.uuid.map(|_| Arc::clone(status));
        let (framework, is_orphan) = (task.framework, task.is_orphan);
        if task.kind.is_executor() {
            self.settle_executor(handle, status, effects);
        } else {
            let owner = self.state.frameworks.get(&framework);
            let is_heard = !is_orphan && owner.is_some_and(|owner| !owner.is_unattended());
            let owner = owner.filter(|_| end_is_news).map(|owner| owner.info.ownership());
            if is_heard {
                let update = FrameworkEvent::Update(TaskStatus::clone(status));
                effects.push(Effect::Framework(framework, update));
            } else {
                self.settle_unheard(handle, status, effects);
            }
            if end_is_news {
                let owner = owner.unwrap_or_else(|| (["?", "", ""].map(str::to_owned), None));
                self.remember(handle, owner, status, effects);
            }
            if is_over && (status.uuid.is_none() || !is_heard) {
                self.forget(handle, effects);
            }
        }
        if let Some(slot) = freed {
            self.lending_changed(now, slot, effects);
        }
    }

    fn remember(
        &mut self,
        handle: TaskHandle,
        ([framework_name, framework_user, framework_principal], parent_job): (
            [String; 3],
            Option<u64>,
        ),
        status: &Arc<TaskStatus>,
        effects: &mut Vec<Effect>,
    ) {
        if let Some(task) = self.state.tasks.by_handle.get(&handle) {
            // The history keeps the task, and an order or an executor's data would be too large for it.
            let is_small = task.unconfirmed.is_none() && status.payload.is_empty();
            let task = if is_small { Arc::clone(task) } else { Arc::new(task.without_update()) };
            let status = Arc::clone(status);
            let role = Arc::clone(&self.state.roles.get(task.role).name);
            let agent = self.state.agents.get(task.agent);
            let ended = EndedTask {
                hostname: agent.map(|agent| agent.node.hostname.clone()).unwrap_or_default(),
                task,
                framework_name,
                framework_user,
                framework_principal,
                parent_job,
                role,
                status,
            };
            let ended = Arc::new(ended);
            self.count_lost_work(&ended);
            effects.push(Effect::Note(Fact::Ended(Arc::clone(&ended))));
            self.state.tasks.remember(ended);
        }
    }

    /// A task that the cluster has stopped starts over. A service that hands over has no work to lose.
    fn count_lost_work(&mut self, EndedTask { task, status, .. }: &EndedTask) {
        let is_displaced = status.state == TaskState::Lost
            || matches!(
                status.reason,
                Reason::Preempted | Reason::AgentDraining | Reason::AgentGone
            );
        if is_displaced
            && !self.state.frameworks.get(&task.framework).is_some_and(|it| it.info.hands_over)
        {
            let steps = self.state.ledger.steps.saturating_sub(task.unsaved_since_step);
            self.state.ledger.lost_cpus += task.request.amounts.cpus() * steps as f64;
        }
    }

    pub(crate) fn work_saved(&mut self, handle: TaskHandle) -> Reply {
        if let Some(task) = self.state.tasks.by_handle.get_mut(&handle) {
            task.unsaved_since_step = self.state.ledger.steps;
            task.saved_s = whole_seconds(task.run_time(self.state.now));
        }
        Reply::Done
    }

    pub(crate) fn restore_progress(
        &mut self,
        handle: TaskHandle,
        ran: Duration,
        unsaved: Duration,
    ) -> Reply {
        if let Some(task) = self.state.tasks.by_handle.get_mut(&handle) {
            task.earlier_s = whole_seconds(ran.saturating_sub(self.state.now.since(task.since)));
            task.saved_s = whole_seconds(ran.saturating_sub(unsaved));
        }
        Reply::Done
    }

    /// Takes an ended task out of all tables.
    pub(crate) fn forget(&mut self, handle: TaskHandle, effects: &mut Vec<Effect>) {
        let Some(task) = self.state.tasks.by_handle.remove(&handle) else { return };
        effects.push(Effect::Note(Fact::Forgotten(handle)));
        let at = self.state.agents.slot(task.agent);
        if let Some(agent) = at.and_then(|slot| self.state.agents.at_mut(slot)) {
            agent.tasks.remove(&handle);
            if matches!(agent.standing, Standing::Draining(_)) {
                self.draining_check.insert(task.agent);
            }
        }
        let owner = self.state.frameworks.get_mut(&task.framework);
        if let Some(framework) = owner.filter(|_| !task.is_orphan) {
            if task.kind.is_executor() {
                framework.executors.remove(&(task.agent, task.revocable, Arc::clone(&task.name)));
            } else {
                framework.tasks.remove(&task.name);
            }
        }
        self.end_unattended(task.framework, effects);
    }

    pub(crate) fn acknowledge(
        &mut self,
        caller: Caller,
        name: &str,
        uuid: [u8; 16],
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        let framework = self.caller(caller)?;
        // A second acknowledgement of the same update finds nothing, and that is well.
        let Some(handle) = framework.tasks.get(name).copied() else { return Ok(Reply::Done) };
        let Some(task) = self.state.tasks.by_handle.get(&handle) else { return Ok(Reply::Done) };
        if let Some(status) = task.unacknowledged.as_ref().filter(|it| it.uuid == Some(uuid)) {
            effects.push(Effect::Agent(task.agent, AgentOrder::Acknowledge { task: handle, uuid }));
            // An ended task is shared with the history, so a change would copy it.
            if status.state.is_terminal() {
                self.forget(handle, effects);
            } else if let Some(task) = self.state.tasks.by_handle.get_mut(&handle) {
                task.unacknowledged = None;
            }
        }
        Ok(Reply::Done)
    }

    pub(crate) fn kill(
        &mut self,
        caller: Caller,
        name: &str,
        agent: ExpectedAgent,
        grace: Option<Duration>,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        let framework = self.caller(caller)?;
        match framework.tasks.get(name).copied() {
            Some(handle) => self.end_task(handle, grace, Reason::KilledByFramework, effects),
            None => {
                let request = Request::Kill(grace);
                let event = self.answer_about_unknown(caller.framework, name, agent, request);
                effects.extend(event.map(|event| Effect::Framework(caller.framework, event)));
            }
        }
        Ok(Reply::Done)
    }

    /// Orders the end of a task; ordered again, the newer grace counts.
    pub(crate) fn end_task(
        &mut self,
        handle: TaskHandle,
        grace: Option<Duration>,
        reason: Reason,
        effects: &mut Vec<Effect>,
    ) {
        let task = self.state.tasks.by_handle.get_mut(&handle);
        if let Some(task) = task.filter(|task| !task.state.is_terminal()) {
            let kill = Kill { grace, reason, at: self.state.now, is_for_memory: false };
            task.state = TaskState::Killing;
            task.kill = Some(kill.into());
            effects.push(Effect::Agent(task.agent, kill.order(handle)));
        }
    }

    pub(crate) fn operator_kill(
        &mut self,
        handle: TaskHandle,
        grace: Option<Duration>,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        let task = self.state.tasks.by_handle.get(&handle);
        let task = task.ok_or_else(|| Refusal::UnknownTask(handle.to_string()))?;
        // Its framework can kill a task that it has handed over only by the handle.
        let owner = self.state.frameworks.get(&task.framework);
        let is_replaced = owner.is_some_and(|owner| owner.handed_over.contains(&handle));
        let reason = if is_replaced { Reason::KilledByFramework } else { Reason::KilledByOperator };
        self.end_task(handle, grace, reason, effects);
        Ok(Reply::Done)
    }

    pub(crate) fn reconcile(
        &mut self,
        caller: Caller,
        named: Vec<(String, ExpectedAgent)>,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        let framework = self.caller(caller)?;
        let any = |(name, _): (&Arc<str>, _)| (name.to_string(), ExpectedAgent::Any);
        let all = || framework.tasks.in_order().map(any).collect();
        let named = if named.is_empty() { all() } else { named };
        for (name, agent) in named {
            let known = self.state.frameworks.get(&caller.framework);
            let event = if known.is_some_and(|known| known.tasks.contains_key(&name)) {
                self.reconciled(caller.framework, &name, None).map(FrameworkEvent::Update)
            } else {
                self.answer_about_unknown(caller.framework, &name, agent, Request::State)
            };
            effects.extend(event.map(|event| Effect::Framework(caller.framework, event)));
        }
        Ok(Reply::Done)
    }

    /// The state of a framework's task, as far as it may be told. Of a task that has ended this is
    /// the update that its framework has not acknowledged, with its exit code; nothing, while that is
    /// on its way. `agent` is where the framework expects the task.
    pub(crate) fn reconciled(
        &mut self,
        framework: FrameworkId,
        name: &str,
        agent: Option<AgentId>,
    ) -> Option<TaskStatus> {
        let owner = self.state.frameworks.get(&framework);
        let handle = owner.and_then(|owner| owner.tasks.get(name));
        match handle.and_then(|handle| self.state.tasks.by_handle.get(handle)) {
            Some(task) if task.state.is_terminal() => task.unacknowledged.as_deref().cloned(),
            Some(task) => {
                // Also while its agent does not answer: nothing newer is known of it.
                let reason = Reason::Reconciliation;
                let status = TaskStatus::of(name, Some(task.agent), task.state, reason);
                Some(TaskStatus { handle: Some(task.handle), ..status })
            }
            None => self.unknown_task(framework, name, agent, Request::State),
        }
    }
}
