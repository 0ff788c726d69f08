//! What records are about, and whether an order, an event or a command names it.

use crate::model::{
    command::Command,
    effect::{AgentOrder, Effect, FrameworkEvent, LaunchOrder, OfferMade},
    lending::LendingScope,
    record::Record,
};
use headroom_types::ids::{AgentId, FrameworkId};
use std::{collections::BTreeSet, sync::Arc};

/// Agents, frameworks and roles.
#[derive(Debug, Default)]
pub(super) struct Subjects {
    agents: BTreeSet<AgentId>,
    frameworks: BTreeSet<FrameworkId>,
    roles: BTreeSet<String>,
    maintenance: bool,
    /// The cluster's switch for lending.
    lending: bool,
    limits: bool,
    /// Members and rights.
    access: bool,
}

impl Subjects {
    pub(super) fn add(&mut self, record: &Record) {
        match record {
            Record::Framework(id, _) | Record::FrameworkRemoved(id) => {
                self.frameworks.insert(*id);
            }
            Record::Agent(id, _)
            | Record::AgentRemoved(id)
            | Record::Reservations(id, _)
            | Record::LostAgent(id, _)
            | Record::Removing(id, _)
            | Record::Standing(id, _)
            | Record::Lending(LendingScope::Agent(id), _) => {
                self.agents.insert(*id);
            }
            Record::Role { name, .. }
            | Record::RoleReset(name)
            | Record::Quota(name, _)
            | Record::QuotaRemoved(name)
            | Record::Lending(LendingScope::Role(name), _) => {
                self.roles.insert(name.clone());
            }
            Record::Limit { .. } => self.limits = true,
            Record::Maintenance(..) => self.maintenance = true,
            Record::Lending(LendingScope::Cluster, _) => self.lending = true,
            Record::Closing(..)
            | Record::Credential(..)
            | Record::Grant(..)
            | Record::PersonUid(..)
            | Record::Revocation(..)
            | Record::Secret(..) => self.access = true,
            // It comes with a record about the agent or the framework.
            Record::Removed(_) => {}
            // Only the effects of its own command rest on it, and readers, who wait for all records.
            Record::Job(..) => {}
        }
    }

    pub(super) fn add_receiver(&mut self, effect: &Effect) {
        match effect {
            Effect::Agent(id, _) => _ = self.agents.insert(*id),
            Effect::Framework(id, _) => _ = self.frameworks.insert(*id),
            Effect::Persist(_) | Effect::Note(_) => {}
        }
    }

    pub(super) fn has_agent(&self, id: AgentId) -> bool {
        self.agents.contains(&id)
    }

    pub(super) fn has_framework(&self, id: FrameworkId) -> bool {
        self.frameworks.contains(&id)
    }

    /// A role's record is also about the roles below it.
    fn has_role(&self, name: &str) -> bool {
        if self.roles.is_empty() {
            return false;
        }
        let above = name.match_indices('/').map(|(end, _)| &name[..end]);
        above.chain([name]).any(|role| self.roles.contains(role))
    }

    pub(super) fn are_in_order(&self, order: &AgentOrder) -> bool {
        let launch =
            |order: &LaunchOrder| self.has_framework(order.framework) || self.has_role(&order.role);
        match order {
            AgentOrder::Launch(order) => launch(order),
            AgentOrder::LaunchGroup(orders) => orders.iter().any(launch),
            AgentOrder::DestroyVolume { role, .. } => self.has_role(role),
            AgentOrder::Welcome
            | AgentOrder::Heartbeat(_)
            | AgentOrder::Promote { .. }
            | AgentOrder::Kill { .. }
            | AgentOrder::ToExecutor { .. }
            | AgentOrder::Acknowledge { .. }
            | AgentOrder::Dismiss(_) => false,
        }
    }

    pub(super) fn are_in_event(&self, event: &FrameworkEvent) -> bool {
        match event {
            FrameworkEvent::Offers(offers) => {
                let is_in =
                    |made: &Arc<OfferMade>| self.has_agent(made.agent) || self.has_role(&made.role);
                self.lending || self.limits || offers.iter().any(is_in)
            }
            FrameworkEvent::InverseOffers(made) => {
                self.maintenance || made.iter().any(|made| self.has_agent(made.agent))
            }
            FrameworkEvent::Update(status) => status.agent.is_some_and(|id| self.has_agent(id)),
            FrameworkEvent::Operation(status) => status.agent.is_some_and(|id| self.has_agent(id)),
            FrameworkEvent::AgentLost { agent, .. }
            | FrameworkEvent::ExecutorEnded { agent, .. }
            | FrameworkEvent::FromExecutor { agent, .. } => self.has_agent(*agent),
            FrameworkEvent::Subscribed { .. }
            | FrameworkEvent::EndStream { .. }
            | FrameworkEvent::Rescind { .. }
            | FrameworkEvent::LostElsewhere { .. }
            | FrameworkEvent::RescindInverse(_) => false,
        }
    }

    /// Whether an agent brings a task of one of the frameworks. It is killed, and its updates are
    /// acknowledged, if the framework is gone.
    pub(super) fn are_in_inventory(&self, command: &Command) -> bool {
        let Command::AgentHello(hello) = command else { return false };
        hello.tasks.iter().any(|held| self.has_framework(held.framework))
    }

    pub(super) fn are_in_command(&self, command: &Command) -> bool {
        match command {
            Command::AgentHello(hello) => hello.agent.is_some_and(|id| self.has_agent(id)),
            Command::AgentReport(agent, _)
            | Command::AgentHeartbeat(agent, _)
            | Command::AgentGone(agent)
            | Command::AgentLending { agent, .. }
            | Command::LaunchesStored(agent, _)
            | Command::VolumeRemoved(agent, _)
            | Command::Status { agent, .. }
            | Command::NewestState { agent, .. }
            | Command::FromExecutor { agent, .. }
            | Command::Reserve(agent, _)
            | Command::Deactivate(agent)
            | Command::Drain(agent, _)
            | Command::Reactivate(agent)
            | Command::MarkGone(agent) => self.has_agent(*agent),
            Command::Subscribe { framework, .. } => {
                framework.is_some_and(|id| self.has_framework(id))
            }
            Command::Teardown(framework) => self.has_framework(*framework),
            Command::FrameworkGone(caller)
            | Command::Unregister(caller)
            | Command::Want(caller, _)
            | Command::Resize(caller, ..)
            | Command::HandOver(caller, _)
            | Command::Revive(caller, _)
            | Command::Suppress(caller, _)
            | Command::Reconcile(caller, _)
            | Command::ReconcileOperations(caller, _)
            | Command::UpdateFramework { caller, .. }
            | Command::WantGang { caller, .. }
            | Command::Accept { caller, .. }
            | Command::Promote { caller, .. }
            | Command::Decline { caller, .. }
            | Command::Kill { caller, .. }
            | Command::Acknowledge { caller, .. }
            | Command::AcknowledgeOperation { caller, .. }
            | Command::ToExecutor { caller, .. }
            | Command::EndExecutor { caller, .. }
            | Command::AnswerInverse { caller, .. } => self.has_framework(caller.framework),
            Command::SetRole { role, .. }
            | Command::ResetRole(role)
            | Command::SetQuota(role, _) => self.has_role(role),
            Command::SetLending(LendingScope::Cluster, _) => self.lending,
            Command::SetLending(LendingScope::Agent(agent), _) => self.has_agent(*agent),
            Command::SetLending(LendingScope::Role(role), _) => self.has_role(role),
            Command::SetQuotas { quotas, .. } => quotas.iter().any(|(role, _)| self.has_role(role)),
            Command::SetWeights(weights) => weights.iter().any(|(role, _)| self.has_role(role)),
            Command::SetSchedule(_)
            | Command::StartMaintenance(_)
            | Command::StopMaintenance(_) => self.maintenance,
            Command::SetLimit(..) => self.limits,
            Command::Access(_) => self.access,
            Command::OperatorKill(..)
            | Command::Move(_)
            | Command::ResizeLent { .. }
            | Command::WorkSaved(_)
            | Command::RestoreProgress { .. }
            | Command::Uploading(..)
            | Command::HasOnlyCopy(..)
            | Command::RegistryWritable(_)
            | Command::Step
            | Command::Wake => false,
        }
    }
}
