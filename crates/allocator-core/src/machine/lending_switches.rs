//! Operators switch lending on and off. Their switches are durable.
//!
//! Switching off gives everything back to the owners at once: offers of lent resources are
//! rescinded, and lent tasks are killed without a grace period. An agent that is away gets these
//! orders when it returns.

use crate::{
    amounts::{
        ids::{AgentId, OfferId, TaskHandle},
        time::Time,
    },
    machine::Machine,
    model::{
        agents::MAX_AGENTS,
        effect::Effect,
        executor::Kind,
        lending::{LendingMode, LendingScope},
        record::Record,
        reply::{Refusal, Reply},
        roles::{MAX_ROLES, RoleSlot},
        tasks::Reason,
    },
};
use std::time::Duration;

/// Why lent offers are rescinded. Frameworks see it.
const SWITCHED_OFF: &str = "an operator has switched lending off";

impl Machine {
    pub(crate) fn set_lending(
        &mut self,
        now: Time,
        scope: LendingScope,
        mode: LendingMode,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        self.check_switch(&scope, mode)?;
        effects.push(Effect::Persist(Record::Lending(scope.clone(), mode)));
        self.state.lending.set(scope.clone(), mode);
        let agents: Vec<_> = match scope {
            LendingScope::Agent(id) => self.state.agents.slot(id).into_iter().collect(),
            LendingScope::Cluster | LendingScope::Role(_) => self.state.agents.taken().collect(),
        };
        for agent in agents {
            self.end_lending(agent, effects);
            // The agent's report may have become too old since the last step.
            self.lending_changed(now, agent, effects);
        }
        if let LendingScope::Role(name) = scope {
            self.refresh_demand_of_role(&name);
        }
        Ok(Reply::Done)
    }

    fn check_switch(&mut self, scope: &LendingScope, mode: LendingMode) -> Result<(), Refusal> {
        let bound = |what, bound| {
            let hint = "switch it on for some of them, or off for the whole cluster";
            Err(Refusal::Bound { what, bound, hint })
        };
        let switches = &self.state.lending;
        match scope {
            LendingScope::Cluster => Ok(()),
            LendingScope::Agent(id) => {
                let is_switched = switches.agents.contains_key(id);
                if !is_switched && self.state.agents.get(*id).is_none() {
                    return Err(Refusal::UnknownAgent(*id));
                }
                if !is_switched && switches.agents.len() >= MAX_AGENTS {
                    return bound("agents that do not lend", MAX_AGENTS);
                }
                Ok(())
            }
            LendingScope::Role(name) => {
                if mode == LendingMode::Shadow {
                    let fault = format!("role {name}: shadow mode is for nodes or the cluster");
                    return Err(Refusal::Invalid(fault));
                }
                if !switches.roles.contains(name) && switches.roles.len() >= MAX_ROLES {
                    return bound("roles that are lent nothing", MAX_ROLES);
                }
                self.named_role(name).map(|_| ())
            }
        }
    }

    fn refresh_demand_of_role(&mut self, name: &str) {
        let Some(top) = self.state.roles.find(name) else { return };
        for role in self.state.roles.subtree(top) {
            let frameworks = &self.state.roles.get(role).frameworks;
            for id in frameworks.iter().copied().collect::<Vec<_>>() {
                self.refresh_demand(id);
            }
        }
    }

    /// Takes back what an agent has lent against a switch: rescinds offers and kills tasks.
    pub(crate) fn end_lending(&mut self, agent: usize, effects: &mut Vec<Effect>) {
        let (offers, tasks) = self.lent_against_switches(agent);
        self.rescind(&offers, SWITCHED_OFF, effects);
        for task in tasks {
            self.end_task(task, Some(Duration::ZERO), Reason::Preempted, effects);
        }
    }

    /// Tasks in an executor are not named: they end with it.
    fn lent_against_switches(&self, agent: usize) -> (Vec<OfferId>, Vec<TaskHandle>) {
        let Some(agent) = self.state.agents.at(agent) else { return Default::default() };
        let lends = self.state.lending_mode_of(agent.id) == LendingMode::On;
        let is_against = |role: RoleSlot| !lends || !self.state.may_lend_to(role);
        let offers = agent.offers.iter().copied().filter(|id| {
            let offer = self.state.offers.get(*id).filter(|offer| offer.revocable);
            let seat = offer.and_then(|offer| self.state.seats.at(offer.seat));
            seat.is_some_and(|seat| is_against(seat.role))
        });
        let tasks = agent.tasks.iter().copied().filter(|handle| {
            let task = self.state.tasks.by_handle.get(handle);
            task.is_some_and(|task| {
                let is_inside = matches!(task.kind, Kind::In(_));
                task.revocable && !is_inside && !task.state.is_terminal() && is_against(task.role)
            })
        });
        (offers.collect(), tasks.collect())
    }

    /// An agent that is gone for good needs no switch.
    pub(crate) fn forget_lending_switch(&mut self, id: AgentId, effects: &mut Vec<Effect>) {
        if self.state.lending.agents.remove(&id).is_some() {
            let record = Record::Lending(LendingScope::Agent(id), LendingMode::On);
            effects.push(Effect::Persist(record));
        }
    }
}
