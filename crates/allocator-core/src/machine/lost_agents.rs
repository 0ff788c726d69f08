//! Silent agents are declared lost, but never many at once.
//!
//! When many agents fall silent together, a switch has failed, or this allocator was cut off. Their
//! tasks run on, and frameworks would replace them all. So at most
//! [`crate::model::losses::LossLimit`] are declared lost. The others wait with their tasks, as with
//! Mesos' `agent_removal_rate_limit`. Their frameworks hear nothing until an agent returns, or its turn
//! comes.
//!
//! A lost agent is removed with all holdings of its tasks. A framework without the capability
//! PARTITION_AWARE gets TASK_LOST, and its tasks are killed if the agent returns. A partition-aware
//! framework gets TASK_UNREACHABLE, and its tasks run on.

use crate::{
    machine::{Machine, deadline::Deadline},
    model::{
        effect::{AgentOrder, Effect, FrameworkEvent},
        record::{KnownAgent, Record},
        reply::{Refusal, Reply},
    },
};
use headroom_types::{
    ids::AgentId,
    task_status::{Reason, TaskState, TaskStatus},
    time::Time,
};
use std::time::Duration;

/// How many lost nodes are listed. Those with the oldest IDs are forgotten first.
const MAX_LOST_AGENTS: usize = 1_000;
/// An agent has at least so long to connect again after its stream has broken. The allocator itself may have stalled.
const RECONNECT_TIME: Duration = Duration::from_secs(5);

impl Machine {
    /// The answer promises that the agent is not declared lost within the agent timeout.
    pub(crate) fn agent_heartbeat(
        &mut self,
        now: Time,
        id: AgentId,
        number: u64,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        let is_connected = self.state.agents.update(id, |agent| {
            agent.last_heartbeat = Some(now);
            agent.connected
        });
        if is_connected.ok_or(Refusal::UnknownAgent(id))? {
            effects.push(Effect::Agent(id, AgentOrder::Heartbeat(number)));
        }
        Ok(Reply::Done)
    }

    /// When the timeout of an agent begins whose stream breaks now: at the last contact with it.
    pub(super) fn silent_since(&self, now: Time, id: AgentId) -> Time {
        let agent = self.state.agents.get(id).filter(|agent| agent.last_heartbeat.is_some());
        let Some(last_contact) = agent.and_then(|agent| agent.last_heartbeat.max(agent.reported))
        else {
            return now;
        };
        let max_silence = self.state.settings.agent_timeout.saturating_sub(RECONNECT_TIME);
        last_contact + now.since(last_contact).saturating_sub(max_silence)
    }

    fn note_lost(&mut self, id: AgentId, effects: &mut Vec<Effect>) {
        let Some(agent) = self.state.agents.get(id) else { return };
        let hostname = agent.node.hostname.clone();
        // The node was installed anew.
        if self.state.agents.iter().any(|it| it.id != id && it.node.hostname == hostname) {
            return;
        }
        let known = KnownAgent { hostname, lends_only: agent.lends_only, ..KnownAgent::default() };
        if self.state.lost.len() >= MAX_LOST_AGENTS
            && let Some((oldest, _)) = self.state.lost.pop_first()
        {
            effects.push(Effect::Persist(Record::LostAgent(oldest, None)));
        }
        self.state.lost.insert(id, known.clone());
        effects.push(Effect::Persist(Record::LostAgent(id, Some(known))));
    }

    /// Stops listing an agent as lost, and any other of that `hostname`.
    pub(super) fn forget_lost(
        &mut self,
        id: AgentId,
        hostname: Option<&str>,
        effects: &mut Vec<Effect>,
    ) {
        let found = self
            .state
            .lost
            .extract_if(.., |lost, known| *lost == id || hostname == Some(&known.hostname));
        effects.extend(found.map(|(lost, _)| Effect::Persist(Record::LostAgent(lost, None))));
    }

    /// An agent has been silent for the agent timeout, unless it returned meanwhile.
    pub(crate) fn agent_overdue(&mut self, now: Time, id: AgentId, effects: &mut Vec<Effect>) {
        let Some(agent) = self.state.agents.get(id) else { return };
        let since =
            agent.gone_since.filter(|at| now.since(*at) >= self.state.settings.agent_timeout);
        if let Some(since) = since.filter(|_| !agent.connected) {
            self.state.losses.overdue.insert((since, id));
            self.declare_lost(now, effects);
        }
    }

    /// Declares as many overdue agents lost as may be.
    pub(crate) fn declare_lost(&mut self, now: Time, effects: &mut Vec<Effect>) {
        // Each loss needs a record.
        while self.postponed.is_none() {
            let (agents, limit) = (self.state.agents.len(), self.state.settings.agent_losses);
            match self.state.losses.take(now, agents, limit) {
                None => return,
                Some(Err(again)) => return self.deadlines.add(again, Deadline::Losses),
                Some(Ok(id)) => {
                    let host = self.state.agents.get(id).map(|agent| &*agent.node.hostname);
                    let host = host.unwrap_or_default();
                    let why = format!("agent {id} on {host} has not answered for too long");
                    self.note_lost(id, effects);
                    self.give_up(now, id, Reason::AgentLost, true, &why, effects);
                }
            }
        }
    }
}

impl Machine {
    /// An agent has returned, or never will: its remaining unreachable tasks are lost.
    pub(crate) fn lose_unreachable(
        &mut self,
        agent: AgentId,
        reason: Reason,
        why: &str,
        effects: &mut Vec<Effect>,
    ) {
        while let Some((framework, name)) = self.unreachable.take_first_of(agent) {
            let status = TaskStatus::of(&name, Some(agent), TaskState::Lost, reason).saying(why);
            effects.push(Effect::Framework(framework, FrameworkEvent::Update(status)));
        }
    }
}
