//! Operators deactivate, drain, reactivate or remove agents. Draining kills the tasks, and their executors after them.
//!
//! The agent gets the kill orders again and again until nothing is left and all is acknowledged.
//! Tasks of jobs are spared for a while, so that their successors can start first. The next allocator spares none.

use crate::{
    machine::{Machine, deadline::Deadline},
    model::{
        agent_status::{Drain, Standing},
        agents::Agent,
        command::Caller,
        effect::{AgentOrder, Dismissal, Effect},
        record::Record,
        reply::{Refusal, Reply},
        tasks::Task,
    },
};
use headroom_types::{
    ids::{AgentId, TaskHandle},
    reservation::Parts,
    task_status::{Reason, TaskState},
    time::Time,
};
use std::time::Duration;

/// The interval at which a draining agent gets its kill orders again.
pub const DRAIN_RETRY: Duration = Duration::from_secs(30);
/// How long a drain spares the tasks of jobs.
pub const MAX_HANDOVER: Duration = Duration::from_secs(120);

impl Machine {
    pub(crate) fn drain(
        &mut self,
        now: Time,
        id: AgentId,
        drain: Drain,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        self.standing_of(id)?;
        let node = self.state.agents.get(id).map(|agent| &agent.node);
        if let Some(machine) = node.and_then(|node| self.state.maintenance.machine(node)) {
            return Err(Refusal::Invalid(format!(
                "agent {id} is part of a maintenance schedule, as machine {machine}"
            )));
        }
        // Who names a grace has promised the node for a time.
        let is_other = |agent: &Agent| agent.id != id && agent.promises();
        let spares = drain.max_grace.is_none() && self.state.agents.iter().any(is_other);
        self.state.agents.update(id, |agent| {
            let is_new = !matches!(agent.standing, Standing::Draining(_));
            let until = if is_new { Some(now + MAX_HANDOVER) } else { agent.spares_until };
            agent.spares_until = until.filter(|_| spares);
        });
        self.set_standing(now, id, Standing::Draining(drain), effects);
        self.go_on_draining(now, id, effects);
        Ok(Reply::Done)
    }

    /// The kill order for a task on a draining agent; `None`: the agent is not draining.
    pub(crate) fn drain_order(&self, id: AgentId, handle: TaskHandle) -> Option<Effect> {
        let Standing::Draining(drain) = self.state.agents.get(id)?.standing else { return None };
        Some(Effect::Agent(
            id,
            AgentOrder::Kill {
                task: handle,
                grace: drain.max_grace,
                reason: Reason::AgentDraining,
            },
        ))
    }

    /// Tells all that is left on a draining agent to end, and again after [`DRAIN_RETRY`].
    pub(crate) fn go_on_draining(&mut self, now: Time, id: AgentId, effects: &mut Vec<Effect>) {
        let Some(agent) = self.state.agents.get(id) else { return };
        let Standing::Draining(drain) = agent.standing else { return };
        let spares = agent.spares_until.is_some_and(|until| now < until);
        let again = now + DRAIN_RETRY;
        let before = self.state.agents.update(id, |agent| agent.drain_again.replace(again));
        if let Some(before) = before.flatten() {
            self.deadlines.remove(before, Deadline::Drain(id));
        }
        self.deadlines.add(again, Deadline::Drain(id));
        for handle in self.to_end(id) {
            if !(spares && self.is_ended_by_its_job(handle)) {
                self.end_task(handle, drain.max_grace, Reason::AgentDraining, effects);
            }
        }
        self.draining_check.insert(id);
        self.end_drains(now, effects);
    }

    fn is_ended_by_its_job(&self, handle: TaskHandle) -> bool {
        let task = self.state.tasks.by_handle.get(&handle).filter(|task| task.kill.is_none());
        let owner = task.and_then(|task| self.state.frameworks.get(&task.framework));
        owner.is_some_and(|owner| owner.info.hands_over)
    }

    /// Frees the name of a running task. It counts as being killed, but the order waits until somebody kills
    /// it by its handle, until its framework is removed, or until a drain spares it no more.
    pub(crate) fn hand_over(
        &mut self,
        caller: Caller,
        name: &str,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        let owner = self.caller(caller)?;
        let handle = owner.tasks.get(name).copied();
        let mut handed_over = owner.handed_over.clone();
        let tasks = &self.state.tasks.by_handle;
        let task = handle.and_then(|handle| tasks.get(&handle));
        let Some(task) = task.filter(|task| task.state == TaskState::Running).cloned() else {
            return Err(Refusal::Invalid(format!("task {name:?} is not running")));
        };
        handed_over.retain(|handle| tasks.contains_key(handle));
        handed_over.push(task.handle);
        self.caller(caller)?.handed_over = handed_over;
        if let Some(uuid) = task.unacknowledged.as_ref().and_then(|status| status.uuid) {
            let order = AgentOrder::Acknowledge { task: task.handle, uuid };
            effects.push(Effect::Agent(task.agent, order));
        }
        self.caller(caller)?.tasks.remove(name);
        self.release_of_task(&task);
        let left = Task { is_orphan: true, state: TaskState::Killing, ..task.without_update() };
        self.hold_for_task(&left);
        self.state.tasks.by_handle.insert(left.handle, left);
        self.check_inverse_offers(task.agent);
        self.refresh_demand(caller.framework);
        Ok(Reply::Done)
    }

    /// What has to end next on an agent: its tasks, or, when they have, its executors.
    fn to_end(&self, id: AgentId) -> Vec<TaskHandle> {
        let Some(agent) = self.state.agents.get(id) else { return Vec::new() };
        let tasks = agent.tasks.iter().filter_map(|handle| self.state.tasks.by_handle.get(handle));
        let left = tasks.filter(|task| !task.state.is_terminal());
        let (executors, proper): (Vec<_>, Vec<_>) = left.partition(|task| task.kind.is_executor());
        let next = if proper.is_empty() { executors } else { proper };
        next.into_iter().map(|task| task.handle).collect()
    }

    /// Goes on with the draining agents on which something has ended.
    pub(crate) fn end_drains(&mut self, now: Time, effects: &mut Vec<Effect>) {
        if self.draining_check.is_empty() {
            return;
        }
        let mut postponed = Vec::new();
        while let Some(id) = self.draining_check.pop_first() {
            let Some(agent) = self.state.agents.get(id).filter(|agent| agent.connected) else {
                continue;
            };
            let Standing::Draining(drain) = agent.standing else { continue };
            // With an agent that is gone for good, unacknowledged updates would be lost.
            let is_idle =
                agent.tasks.is_empty() || !drain.mark_gone && !self.has_active_tasks(agent);
            let would_lose_files = drain.mark_gone && self.state.with_only_copy.contains(&id);
            if is_idle && !self.may_upload(agent) && !would_lose_files {
                match self.postponed.is_some() {
                    true => postponed.push(id),
                    false => self.drained(now, id, drain, effects),
                }
            } else if self.has_only_executors(agent) {
                for handle in self.to_end(id) {
                    self.end_task(handle, drain.max_grace, Reason::AgentDraining, effects);
                }
            }
        }
        self.draining_check.extend(postponed);
    }

    /// Whether an exit leaves files to upload is known only once its job has acknowledged it.
    fn may_upload(&self, agent: &Agent) -> bool {
        let tasks = agent.tasks.iter().filter_map(|handle| self.state.tasks.by_handle.get(handle));
        let mut owners = tasks.filter_map(|task| self.state.frameworks.get(&task.framework));
        self.state.uploading.contains(&agent.id) || owners.any(|it| it.info.is_job && it.connected)
    }

    pub(crate) fn set_uploading(&mut self, id: AgentId, is_uploading: bool) -> Reply {
        if is_uploading {
            self.state.uploading.insert(id);
        } else if self.state.uploading.remove(&id) {
            self.draining_check.insert(id);
        }
        Reply::Done
    }

    pub(crate) fn set_only_copy(&mut self, id: AgentId, has_one: bool) -> Reply {
        if has_one {
            self.state.with_only_copy.insert(id);
        } else if self.state.with_only_copy.remove(&id) {
            self.draining_check.insert(id);
        }
        Reply::Done
    }

    fn active_tasks<'a>(&'a self, agent: &'a Agent) -> impl Iterator<Item = &'a Task> {
        let tasks = agent.tasks.iter().filter_map(|handle| self.state.tasks.by_handle.get(handle));
        tasks.map(|task| &**task).filter(|task| task.state.holds_resources())
    }

    fn has_active_tasks(&self, agent: &Agent) -> bool {
        self.active_tasks(agent).next().is_some()
    }

    /// Whether only executors are active there, and none of them is being killed.
    fn has_only_executors(&self, agent: &Agent) -> bool {
        self.active_tasks(agent)
            .all(|task| task.kind.is_executor() && task.state != TaskState::Killing)
    }

    fn drained(&mut self, now: Time, id: AgentId, drain: Drain, effects: &mut Vec<Effect>) {
        if drain.mark_gone {
            self.make_gone(now, id, effects);
        } else {
            self.set_standing(now, id, Standing::Drained(drain), effects);
        }
    }
}

// Operators deactivate agents, reactivate them, or declare them gone.
//
// A decision is durable. It outlives the agent's silence and the allocator's restart, and ends only
// by another one.

/// The bound on stored decisions about absent agents; then the oldest go.
pub const MAX_ABSENT: usize = 100_000;

impl Machine {
    pub(crate) fn restore_standing(
        &mut self,
        id: AgentId,
        standing: Standing,
    ) -> Result<(), Refusal> {
        let known = self.state.agents.update(id, |agent| {
            agent.standing = standing;
            agent.derive();
        });
        if known.is_none() {
            if self.state.absent.len() >= MAX_ABSENT {
                let what = "decisions about absent agents";
                let hint = "reactivate some";
                return Err(Refusal::Bound { what, bound: MAX_ABSENT, hint });
            }
            self.state.absent.insert(id, standing);
        }
        Ok(())
    }

    /// The decision about an agent, registered or removed.
    pub(super) fn standing_of(&self, id: AgentId) -> Result<Standing, Refusal> {
        let known = self.state.agents.get(id).map(|agent| agent.standing);
        let known = known.or_else(|| self.state.absent.get(&id).copied());
        known.filter(|standing| *standing != Standing::Gone).ok_or(Refusal::UnknownAgent(id))
    }

    pub(super) fn set_standing(
        &mut self,
        now: Time,
        id: AgentId,
        standing: Standing,
        effects: &mut Vec<Effect>,
    ) {
        let slot = self.state.agents.slot(id);
        let Some(slot) = slot.filter(|_| standing != Standing::Gone) else {
            return self.note_absent(id, standing, effects);
        };
        effects.push(Effect::Persist(Record::Standing(id, standing)));
        self.state.agents.update_at(slot, |agent| {
            agent.standing = standing;
            agent.derive();
        });
        if !standing.is_active() {
            self.rescind_all(id, "an operator lets this agent have no new work", effects);
        }
        self.lending_changed(now, slot, effects);
        self.state.agents.mark_dirty(id);
    }

    fn note_absent(&mut self, id: AgentId, standing: Standing, effects: &mut Vec<Effect>) {
        let absent = &mut self.state.absent;
        effects.push(Effect::Persist(Record::Standing(id, standing)));
        if standing.is_active() {
            absent.remove(&id);
            return;
        }
        if absent.len() >= MAX_ABSENT
            && !absent.contains_key(&id)
            && let Some((oldest, _)) = absent.pop_first()
        {
            effects.push(Effect::Persist(Record::Standing(oldest, Standing::Active)));
        }
        absent.insert(id, standing);
    }

    /// Stores the decision about a removed agent, in case it returns.
    pub(crate) fn keep_standing(&mut self, agent: &Agent, effects: &mut Vec<Effect>) {
        if !agent.standing.is_active() {
            self.note_absent(agent.id, agent.standing, effects);
        }
    }

    pub(crate) fn deactivate(
        &mut self,
        now: Time,
        id: AgentId,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        if self.standing_of(id)?.is_active() {
            self.set_standing(now, id, Standing::Deactivated, effects);
        }
        Ok(Reply::Done)
    }

    pub(crate) fn reactivate(
        &mut self,
        now: Time,
        id: AgentId,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        match self.standing_of(id)? {
            Standing::Active => {
                Err(Refusal::Invalid(format!("agent {id} is active: it was not deactivated")))
            }
            Standing::Draining(_) => Err(Refusal::Invalid(format!(
                "agent {id} is still draining; it can be reactivated once it is drained"
            ))),
            _ => {
                self.set_standing(now, id, Standing::Active, effects);
                Ok(Reply::Done)
            }
        }
    }

    pub(crate) fn mark_gone(
        &mut self,
        now: Time,
        id: AgentId,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        if self.state.absent.get(&id) == Some(&Standing::Gone) {
            return Ok(Reply::Done);
        }
        // A removed agent may have unreachable tasks and stored reservations.
        if !self.unreachable.any_on(id)
            && !self.state.abandoned.contains_key(&id)
            && !self.state.lost.contains_key(&id)
        {
            self.standing_of(id)?;
        }
        self.make_gone(now, id, effects);
        Ok(Reply::Done)
    }

    pub(super) fn make_gone(&mut self, now: Time, id: AgentId, effects: &mut Vec<Effect>) {
        let why = format!("an operator has declared agent {id} gone");
        self.give_up(now, id, Reason::AgentGone, false, &why, effects);
        self.lose_unreachable(id, Reason::AgentGone, &why, effects);
        effects.push(Effect::Agent(id, AgentOrder::Dismiss(Dismissal::DeclaredGone)));
        // Nobody will ever ask for its volumes.
        if self.state.abandoned.remove(&id).is_some() {
            effects.push(Effect::Persist(Record::Reservations(id, Parts::default())));
        }
        self.forget_lost(id, None, effects);
        self.forget_removals(id, effects);
        self.forget_lending_switch(id, effects);
        self.retire_key(id, effects);
        self.set_standing(now, id, Standing::Gone, effects);
    }
}
