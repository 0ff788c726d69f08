//! Copies of an agent's state directory on other machines, as images of virtual machines leave them.
//!
//! Each start of an agent has a random name, and the state directory keeps those of the newest
//! starts. So the agent's next start knows the last one that the allocator has heard of. Most copies
//! do not, and are refused while the agent is there or may return.
//!
//! A copy that was made while the agent ran knows that start too. It is told apart because the agent
//! goes on reporting.
//!
//! Copies are remembered, or one would take the agent's place while its machine restarts.

use crate::{
    machine::Machine,
    model::{
        agents::Agent,
        command::AgentHello,
        effect::Effect,
        record::{KnownAgent, Record},
        reply::Refusal,
    },
};
use headroom_types::{ids::AgentId, time::Time};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// Maximum number of copies that are remembered of an agent. Further ones are refused while it is
/// connected.
const MAX_COPIES: usize = 64;
/// An agent that has not reported for so many steps may have lost its machine, though its connection
/// still stands. If it still reports so many steps after a refusal, it was not refused itself.
const SILENT_STEPS: u32 = 5;

/// Agents of which a copy was refused.
pub(crate) type Copied = BTreeMap<AgentId, Copies>;

/// What tells an agent from its copies.
#[derive(Clone, Debug, Default)]
pub(crate) struct Copies {
    /// The agent's start in its record; empty: none yet.
    recorded: Arc<str>,
    /// Starts of copies.
    known: Vec<Arc<str>>,
    /// Starts that may still be the agent's own, with the time of their refusal.
    suspects: Vec<(Arc<str>, Time)>,
}

impl Copies {
    pub(crate) fn restored(known: &KnownAgent) -> Self {
        let copies = known.copies.iter().map(|start| start.as_str().into()).collect();
        Self { recorded: known.start.as_str().into(), known: copies, suspects: Vec::new() }
    }

    fn suspect(&mut self, now: Time, start: &str) {
        let has_room = self.known.len() + self.suspects.len() < MAX_COPIES;
        let mut named = self.known.iter().chain(self.suspects.iter().map(|(suspect, _)| suspect));
        if has_room && named.all(|other| **other != *start) {
            self.suspects.push((start.into(), now));
        }
    }

    /// The agent reports. So what was refused `timeout` ago is not its next start. Returns whether there
    /// is a new copy.
    fn convict(&mut self, now: Time, timeout: Duration) -> bool {
        let before = self.known.len();
        let known = &mut self.known;
        self.suspects.retain(|(start, refused)| {
            let is_copy = now.since(*refused) >= timeout;
            if is_copy {
                known.push(start.clone());
            }
            !is_copy
        });
        self.known.len() > before
    }

    fn forget(&mut self, is_own: impl Fn(&str) -> bool) {
        self.known.retain(|start| !is_own(start));
        self.suspects.retain(|(start, _)| !is_own(start));
    }
}

impl Machine {
    pub(crate) fn check_is_no_copy(
        &mut self,
        now: Time,
        id: AgentId,
        hello: &AgentHello,
    ) -> Result<(), Refusal> {
        let Some(agent) = self.state.agents.get(id) else { return Ok(()) };
        // Everybody can learn an agent's id, and only the agent knows its instance. One that has proved a
        // key is known by that.
        let is_foreign = !agent.instance.is_empty() && *agent.instance != *hello.instance;
        if is_foreign && hello.key.is_some() && !self.state.access.has_key(id) {
            return Err(Refusal::Invalid(format!(
                "agent {id} is another member's; start this one with a new state directory"
            )));
        }
        if !self.is_copy(now, agent, hello) {
            let is_own = |start: &str| hello.starts.iter().any(|own| own == start);
            self.copied.get_mut(&id).into_iter().for_each(|copies| copies.forget(is_own));
            return Ok(());
        }
        let (host, ip) = (&agent.node.hostname, &agent.node.ip);
        let place = if ip.is_empty() { host.clone() } else { format!("{host} ({ip})") };
        if let Some(start) = hello.starts.first().filter(|_| !agent.start.is_empty()) {
            self.copied.entry(id).or_default().suspect(now, start);
        }
        Err(Refusal::AgentElsewhere(id, place))
    }

    fn is_copy(&self, now: Time, agent: &Agent, hello: &AgentHello) -> bool {
        let start = hello.starts.first().map_or("", String::as_str);
        if agent.start.is_empty() || start.is_empty() {
            // Without the names of both starts, only the names of the nodes can differ.
            return agent.connected && agent.node.hostname != hello.hostname;
        }
        if *start == *agent.start {
            return false;
        }
        let has = |start: &Arc<str>| hello.starts.iter().any(|own| **own == **start);
        let copies = self.copied.get(&agent.id);
        if copies.is_some_and(|copies| copies.known.iter().any(has)) {
            return true;
        }
        match has(&agent.start) {
            true => agent.connected && !self.is_silent(agent, now),
            false => agent.connected || self.may_return(agent, now),
        }
    }

    /// After this, an unknown start may be the agent's own: its disk was full, or an old copy of it was
    /// restored.
    fn may_return(&self, agent: &Agent, now: Time) -> bool {
        let timeout = self.state.settings.agent_timeout / 2;
        agent.gone_since.is_some_and(|since| now.since(since) < timeout)
    }

    fn is_silent(&self, agent: &Agent, now: Time) -> bool {
        let timeout = self.state.settings.step * SILENT_STEPS;
        agent.reported.is_some_and(|last| now.since(last) >= timeout)
    }

    /// Records which of several copies is the agent, so that the next allocator knows it too. Most
    /// agents have no copy, and their restarts need no record.
    pub(crate) fn record_start(&mut self, now: Time, id: AgentId, effects: &mut Vec<Effect>) {
        let Some(agent) = self.state.agents.get(id).filter(|_| self.postponed.is_none()) else {
            return;
        };
        let Some(copies) = self.copied.get_mut(&id) else { return };
        let has_new_copy = copies.convict(now, self.state.settings.step * SILENT_STEPS);
        if !has_new_copy && copies.recorded == agent.start {
            return;
        }
        copies.recorded.clone_from(&agent.start);
        self.record_agent(id, effects);
    }

    pub(super) fn record_agent(&self, id: AgentId, effects: &mut Vec<Effect>) {
        let Some(agent) = self.state.agents.get(id) else { return };
        let copies = self.copied.get(&id);
        let known = KnownAgent {
            hostname: agent.node.hostname.clone(),
            instance: agent.instance.to_string(),
            start: copies.map(|copies| copies.recorded.to_string()).unwrap_or_default(),
            copies: copies
                .iter()
                .flat_map(|copies| &copies.known)
                .map(ToString::to_string)
                .collect(),
            lends_only: agent.lends_only,
        };
        effects.push(Effect::Persist(Record::Agent(id, known)));
    }
}
