//! Which nodes may talk to a registry for a task, and which of them get its login. It does no I/O.

use headroom_allocator_core::{
    agent_status::Standing, agents::Agent, command::FrameworkInfo, constraint::Constraints,
    machine::State,
};
use headroom_proto::v1;
use headroom_types::{allowed_users::exclusion, ids::AgentId};
use std::collections::BTreeMap;

/// The nodes on which a task may run.
#[derive(Clone, Debug)]
pub(crate) struct Audience {
    user: String,
    /// One for each of its roles. `None`: that has none.
    constraints: Vec<Option<Constraints>>,
    /// Empty: all.
    hostnames: Vec<String>,
    accepts_lent: bool,
    pub(super) is_lent: bool,
    /// A node on which it has started.
    caller: Option<AgentId>,
}

#[derive(Clone, Debug)]
pub(super) struct Candidate {
    pub(super) agent: AgentId,
    pub(super) hostname: String,
    /// Empty: it only resolves tags.
    pub(super) architecture: String,
    /// The task may run there. Other nodes are asked last, and can only get public images.
    pub(super) gets_login: bool,
}

impl Candidate {
    /// What it is told of an image.
    pub(super) fn view_of(&self, image: &v1::SandboxImage) -> v1::SandboxImage {
        let login = if self.gets_login { image.login.clone() } else { String::new() };
        v1::SandboxImage { reference: image.reference.clone(), login, ..Default::default() }
    }
}

impl Audience {
    /// An empty `user` is that of the framework.
    pub(super) fn new(info: &FrameworkInfo, user: &str, hostnames: Vec<String>) -> Self {
        Self {
            user: if user.is_empty() { &info.user } else { user }.to_owned(),
            constraints: info.roles.iter().map(|it| info.constraints.get(it).cloned()).collect(),
            hostnames,
            accepts_lent: info.accepts_revocable,
            is_lent: info.only_revocable,
            caller: None,
        }
    }

    pub(crate) fn of_task(info: &FrameworkInfo, one: &v1::JobTask) -> Self {
        let command = one.task.as_ref().and_then(|task| task.command.as_ref());
        Self::new(info, command.map_or("", |it| &it.user), one.hostnames.clone())
    }

    pub(super) fn with_caller(self, agent: AgentId) -> Self {
        Self { caller: Some(agent), ..self }
    }

    fn includes(&self, agent: &Agent) -> bool {
        let holds = |constraints: &Option<Constraints>| {
            constraints.as_ref().is_none_or(|it| it.fault(agent.subject()).is_none())
        };
        self.caller == Some(agent.id)
            || self.constraints.iter().any(holds)
                && (self.hostnames.is_empty() || self.hostnames.contains(&agent.node.hostname))
                && (self.accepts_lent || !agent.lends_only)
    }

    /// The best first. `able`: the agents that run images. `route`: one that has reached the registry. `turn` spreads
    /// the work over equal ones.
    pub(super) fn candidates(
        &self,
        state: &State,
        able: &BTreeMap<AgentId, String>,
        route: Option<AgentId>,
        turn: usize,
    ) -> Vec<Candidate> {
        let mut agents: Vec<_> = able.keys().filter_map(|id| state.agents.get(*id)).collect();
        agents.retain(|agent| {
            self.caller == Some(agent.id) || exclusion(&agent.node.attributes, &self.user).is_none()
        });
        let first = turn % agents.len().max(1);
        agents.rotate_left(first);
        agents.sort_by_cached_key(|agent| {
            let is_closed =
                agent.standing != Standing::Active || agent.lends_only && !agent.report.lending;
            let is = |other| other == Some(agent.id);
            (!self.includes(agent), is_closed, !is(route), !is(self.caller))
        });
        let candidate = |agent: &Agent| Candidate {
            agent: agent.id,
            hostname: agent.node.hostname.clone(),
            architecture: able[&agent.id].clone(),
            gets_login: self.includes(agent),
        };
        agents.into_iter().map(candidate).collect()
    }
}
