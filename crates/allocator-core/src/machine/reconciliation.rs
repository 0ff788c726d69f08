//! Reconciliation and kills of tasks that this allocator does not know.
//!
//! After a restart, tasks are known again as their agents return. Until then an unknown task is not
//! lost: it may run. As in Mesos, its framework gets no answer. The allocator remembers the
//! request. It answers when the agent is back, or removed.
//!
//! A lost registry may have known agents that this one does not. They get the agent timeout to
//! return. Until then, tasks of frameworks from that time are not lost either. After that they are,
//! and an agent that still brings one has to kill it.

use crate::{
    machine::Machine,
    model::{
        agents::Agent,
        command::ExpectedAgent,
        effect::{Effect, FrameworkEvent},
        pending_reconciliation::{Request, Subject},
    },
};
use headroom_types::{
    ids::{AgentId, FrameworkId},
    task_status::{Reason, TaskState, TaskStatus},
};

impl Machine {
    /// The answer about a task that nobody here knows; none: there will be one later.
    pub(super) fn unknown_task(
        &mut self,
        framework: FrameworkId,
        name: &str,
        agent: Option<AgentId>,
        request: Request,
    ) -> Option<TaskStatus> {
        let kills = matches!(request, Request::Kill(_));
        if let Some(agent) = self.unreachable.find(framework, name, kills) {
            let state = TaskState::Unreachable;
            let status = TaskStatus::of(name, Some(agent), state, Reason::Reconciliation);
            return Some(status.saying("its agent does not answer; it may still run"));
        }
        if self.may_run(framework, agent) {
            self.pending_reconciliation.remember((agent, framework, name.to_owned()), request);
            return None;
        }
        // As in Mesos: a registered agent has named all its tasks, so this one is gone for ever.
        let is_registered = agent.is_some_and(|agent| self.state.agents.get(agent).is_some());
        if !is_registered && self.may_be_older(framework) {
            self.pending_reconciliation.note_lost(framework, name);
        }
        let reason = if is_registered { Reason::NotOnAgent } else { Reason::Reconciliation };
        Some(TaskStatus::of(name, agent, TaskState::Lost, reason).saying("no such task"))
    }

    /// The answer about a task that nobody here knows; none: there will be one later. No agent that
    /// returns can bring a task from another cluster.
    pub(crate) fn answer_about_unknown(
        &mut self,
        framework: FrameworkId,
        name: &str,
        agent: ExpectedAgent,
        request: Request,
    ) -> Option<FrameworkEvent> {
        let agent = match agent {
            ExpectedAgent::Any => None,
            ExpectedAgent::Own(agent) => Some(agent),
            ExpectedAgent::Foreign(agent) => {
                return Some(FrameworkEvent::LostElsewhere { task: name.to_owned(), agent });
            }
        };
        self.unknown_task(framework, name, agent, request).map(FrameworkEvent::Update)
    }

    /// A task is known again: answers what its framework asked about it.
    pub(crate) fn answer(
        &mut self,
        agent: AgentId,
        framework: FrameworkId,
        name: &str,
        effects: &mut Vec<Effect>,
    ) {
        for expected in [Some(agent), None] {
            let subject = (expected, framework, name.to_owned());
            if let Some(request) = self.pending_reconciliation.requests.remove(&subject) {
                self.answer_now(subject, request, effects);
            }
        }
    }

    /// Whether what a framework expects on `agent`, or on any, may be on an agent that has not
    /// returned yet.
    pub(crate) fn may_run(&self, framework: FrameworkId, agent: Option<AgentId>) -> bool {
        let pending = &self.pending_reconciliation;
        // Frameworks of this registry use only agents that it knows.
        let is_older = pending.awaits_unknown_agents && self.may_be_older(framework);
        let Some(agent) = agent else { return is_older || !pending.missing_agents.is_empty() };
        let is_known = self.state.agents.get(agent).is_some() || self.was_removed(agent.number());
        pending.missing_agents.contains(&agent) || is_older && !is_known
    }

    /// Whether an agent may still bring a task of this name that the core does not have.
    #[must_use]
    pub fn may_still_run(&self, framework: FrameworkId, name: &str) -> bool {
        self.may_run(framework, None) || self.unreachable.contains(framework, name)
    }

    /// The agents of earlier leaders that may still return. Their resources are not known until then.
    pub fn missing_agents(&self) -> impl Iterator<Item = &Agent> {
        let missing = self.pending_reconciliation.missing_agents.iter();
        missing.filter_map(|id| self.state.agents.get(*id))
    }

    /// An agent has returned or is removed. Unknown tasks that were expected on it are lost. After
    /// the last agent, so are all unknown tasks.
    pub(crate) fn agent_is_accounted_for(&mut self, agent: AgentId, effects: &mut Vec<Effect>) {
        let was_missing = self.pending_reconciliation.missing_agents.remove(&agent);
        for (subject, request) in self.pending_reconciliation.take_all_of(agent) {
            self.answer_now(subject, request, effects);
        }
        if was_missing && self.pending_reconciliation.missing_agents.is_empty() {
            self.limits_count_all_tasks();
            self.answer_settled(effects);
        }
    }

    /// All agents have had the agent timeout to return.
    pub(crate) fn unknown_agents_overdue(&mut self, effects: &mut Vec<Effect>) {
        self.pending_reconciliation.awaits_unknown_agents = false;
        self.limits_count_all_tasks();
        self.answer_settled(effects);
    }

    /// Answers all requests that wait for no agent any more.
    fn answer_settled(&mut self, effects: &mut Vec<Effect>) {
        for (subject, request) in std::mem::take(&mut self.pending_reconciliation.requests) {
            if self.may_run(subject.1, subject.0) {
                self.pending_reconciliation.requests.insert(subject, request);
            } else {
                self.answer_now(subject, request, effects);
            }
        }
        self.end_all_unattended(effects);
    }

    fn answer_now(
        &mut self,
        (agent, id, name): Subject,
        request: Request,
        effects: &mut Vec<Effect>,
    ) {
        let Some(framework) = self.state.frameworks.get(&id) else { return };
        match (framework.tasks.get(&name).copied(), request) {
            (Some(handle), Request::Kill(grace)) => {
                self.end_task(handle, grace, Reason::KilledByFramework, effects);
            }
            _ => {
                let status = self.reconciled(id, &name, agent);
                let event = status.map(FrameworkEvent::Update);
                effects.extend(event.map(|event| Effect::Framework(id, event)));
            }
        }
    }
}
