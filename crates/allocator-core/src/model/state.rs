//! All tables together.

use crate::model::record::KnownAgent;
use crate::model::{
    access::Access,
    accounts::Accounts,
    agent_status::Standing,
    agents::{Agent, Agents},
    backfill::Reservations,
    frameworks::Frameworks,
    inverse::InverseOffers,
    ledger::Ledger,
    lending::{LendingMode, LendingSwitches},
    limits::Limits,
    losses::Losses,
    maintenance::Maintenance,
    offer::Offers,
    roles::Roles,
    seat::Seats,
    settings::Settings,
    slot::RoleSlot,
    tasks::Tasks,
    volume::VolumeName,
};
use headroom_types::{ids::AgentId, reservation::Parts, time::Time};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// All that the allocator knows. Read it freely; only [`crate::machine::Machine::apply`] changes it.
/// A copy shares tasks. The rest is copied: sharing it too made placements a tenth slower.
#[derive(Clone, Debug, Default)]
pub struct State {
    /// What the operator set.
    pub settings: Settings,
    /// The date at [`Time::ZERO`], in milliseconds since 1970. Only a date means the same to the next leader.
    pub(crate) start_unix_ms: u64,
    /// Nodes.
    pub agents: Agents,
    /// Frameworks.
    pub frameworks: Frameworks,
    /// One seat for each role of each framework.
    pub seats: Seats,
    /// Roles.
    pub roles: Roles,
    /// Tasks.
    pub tasks: Tasks,
    /// Outstanding offers.
    pub offers: Offers,
    /// The time-step sums.
    pub ledger: Ledger,
    /// Reservations of removed agents, should they come back.
    pub abandoned: BTreeMap<AgentId, Parts>,
    /// The nodes that were declared lost, until they return or an operator declares them gone.
    pub lost: BTreeMap<AgentId, KnownAgent>,
    /// Destroyed volumes that agents have not deleted yet.
    pub removing: BTreeMap<AgentId, BTreeSet<VolumeName>>,
    /// Agents from which files of jobs are on their way to the store.
    pub uploading: BTreeSet<AgentId>,
    /// The agents that have the only copy of a result or checkpoint.
    pub with_only_copy: BTreeSet<AgentId>,
    /// Agents that are declared lost, now or when that may be.
    pub losses: Losses,
    /// Decisions of operators about removed agents.
    pub absent: BTreeMap<AgentId, Standing>,
    /// The switches for lending that operators have set.
    pub lending: LendingSwitches,
    /// When which machines are to be unavailable.
    pub maintenance: Maintenance,
    /// What frameworks are asked for that.
    pub inverse: InverseOffers,
    /// What operators allow roles and users.
    pub limits: Limits,
    pub(crate) accounts: Accounts,
    pub(crate) backfill: Reservations,
    /// The time of the last command.
    pub(crate) now: Time,
    /// Whom the allocator lets in.
    pub access: Arc<Access>,
}

impl State {
    /// The cluster's switch.
    #[must_use]
    pub fn lending_mode(&self) -> LendingMode {
        self.lending.cluster.unwrap_or(self.settings.lending)
    }

    /// Whether an agent lends, by the cluster's switch and its own.
    #[must_use]
    pub fn lending_mode_of(&self, agent: AgentId) -> LendingMode {
        self.lending_mode().min(self.lending.agent(agent))
    }

    /// Why an agent lends nothing now. `None`: it lends, or has not reported yet.
    #[must_use]
    pub fn why_not_lending(&self, agent: &Agent) -> Option<String> {
        let switches = &self.lending;
        let by = if switches.agent(agent.id) < self.lending_mode() {
            "an operator, for this node"
        } else if switches.cluster.is_some() {
            "an operator, for the cluster"
        } else {
            "the allocator's settings"
        };
        match self.lending_mode_of(agent.id) {
            LendingMode::Off => Some(format!("switched off by {by}")),
            LendingMode::Shadow => Some(format!("set to shadow mode by {by}")),
            LendingMode::On if agent.report.lending || agent.reported.is_none() => None,
            LendingMode::On => Some(agent.report.lending_reason.clone()),
        }
    }

    /// Whether no switch of a role, or of one above it, keeps lent resources from it.
    #[must_use]
    pub fn may_lend_to(&self, role: RoleSlot) -> bool {
        let off = &self.lending.roles;
        off.is_empty() || !self.roles.upwards(role).any(|(_, role)| off.contains(&*role.name))
    }
}
