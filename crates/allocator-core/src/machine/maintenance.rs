//! Operators schedule maintenance, and take machines down and up.
//!
//! A machine in the schedule works on; its offers say when it will not, and frameworks are asked to
//! leave by then ([`super::inverse_offers`]). Once it is down its agent is dismissed and refused until
//! an operator takes it up, which takes it out of the schedule. Times are the operators' own: nothing
//! here happens by itself when they come.

use crate::{
    amounts::{ids::AgentId, time::Time},
    machine::Machine,
    model::{
        agents::Node,
        command::AgentHello,
        effect::{AgentOrder, Dismissal, Effect},
        maintenance::{MAX_MACHINES, MachineId, Maintenance, Window},
        record::Record,
        reply::{Refusal, Reply},
        tasks::Reason,
    },
};
use std::sync::Arc;

impl Machine {
    /// An agent's node, with the unavailability of its machine.
    pub(crate) fn node(&self, hello: &AgentHello) -> Node {
        let node = Node {
            hostname: hello.hostname.clone(),
            ip: hello.ip.clone(),
            attributes: hello.attributes.clone(),
            domain: hello.domain.clone(),
            unavailability: None,
        };
        Node { unavailability: self.state.maintenance.unavailability(&node), ..node }
    }

    /// Refuses the agent of a machine that is down.
    pub(crate) fn check_is_up(&self, hello: &AgentHello) -> Result<(), Refusal> {
        let node = self.node(hello);
        match self.state.maintenance.machine(&node) {
            Some(machine) if self.state.maintenance.down.contains(machine) => {
                Err(Refusal::MachineDown(machine.to_string()))
            }
            _ => Ok(()),
        }
    }

    /// Makes all nodes say what the schedule does.
    pub(crate) fn settle_nodes(&mut self) {
        for id in self.unsettled() {
            self.settle_node(id);
        }
    }

    /// The agents whose nodes say otherwise than the schedule.
    fn unsettled(&self) -> Vec<AgentId> {
        let maintenance = &self.state.maintenance;
        let changed =
            self.state.agents.iter().filter(|agent| {
                agent.node.unavailability != maintenance.unavailability(&agent.node)
            });
        changed.map(|agent| agent.id).collect()
    }

    fn settle_node(&mut self, id: AgentId) {
        let Some(agent) = self.state.agents.get(id) else { return };
        let unavailability = self.state.maintenance.unavailability(&agent.node);
        let node = Arc::new(Node { unavailability, ..(*agent.node).clone() });
        self.state.agents.update(id, |agent| agent.node = node);
    }

    /// Takes a new schedule for valid, and tells whom it concerns.
    fn schedule_changed(&mut self, maintenance: Maintenance, effects: &mut Vec<Effect>) {
        let parts = maintenance.parts();
        // Empty records remove the old ones.
        let removed = parts.len()..self.state.maintenance.part_count();
        let parts = parts.into_iter().chain(removed.map(|_| Maintenance::default()));
        let records = (0..).zip(parts).map(|(at, part)| Record::Maintenance(at, part));
        self.state.maintenance = maintenance;
        effects.extend(records.map(Effect::Persist));
        for id in self.unsettled() {
            // What was answered was about another time.
            self.forget_inverse_offers(id, effects);
            self.rescind_all(id, "the maintenance of this agent has changed", effects);
            self.settle_node(id);
            self.inverse_offer_check.insert(id);
            self.state.agents.mark_dirty(id);
        }
    }

    pub(crate) fn set_schedule(
        &mut self,
        windows: Vec<Window>,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        let machines: usize = windows.iter().map(|window| window.machines.len()).sum();
        if machines > MAX_MACHINES {
            let hint = "schedule fewer at a time";
            let what = "machines in a schedule";
            return Err(Refusal::Bound { what, bound: MAX_MACHINES, hint });
        }
        let maintenance = Maintenance::new(windows, self.state.maintenance.down.clone());
        if let Some(fault) = maintenance.schedule_fault() {
            return Err(Refusal::Invalid(fault));
        }
        self.schedule_changed(maintenance, effects);
        Ok(Reply::Done)
    }

    pub(crate) fn start_maintenance(
        &mut self,
        now: Time,
        machines: &[MachineId],
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        if let Some(fault) = self.state.maintenance.machines_fault(machines, false) {
            return Err(Refusal::Invalid(fault));
        }
        let mut maintenance = self.state.maintenance.clone();
        maintenance.down.extend(machines.iter().cloned());
        self.schedule_changed(maintenance, effects);
        let maintenance = &self.state.maintenance;
        let down = self.state.agents.iter().filter_map(|agent| {
            let machine = maintenance.machine(&agent.node)?;
            maintenance.down.contains(machine).then_some(agent.id)
        });
        for id in down.collect::<Vec<_>>() {
            let why = format!("an operator has taken the machine of agent {id} down");
            self.give_up(now, id, Reason::AgentLost, false, &why, effects);
            effects.push(Effect::Agent(id, AgentOrder::Dismiss(Dismissal::MachineDown)));
        }
        Ok(Reply::Done)
    }

    pub(crate) fn stop_maintenance(
        &mut self,
        machines: &[MachineId],
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        if let Some(fault) = self.state.maintenance.machines_fault(machines, true) {
            return Err(Refusal::Invalid(fault));
        }
        let Maintenance { mut windows, mut down, .. } = self.state.maintenance.clone();
        for window in &mut windows {
            window.machines.retain(|machine| !machines.contains(machine));
        }
        windows.retain(|window| !window.machines.is_empty());
        down.retain(|machine| !machines.contains(machine));
        self.schedule_changed(Maintenance::new(windows, down), effects);
        Ok(Reply::Done)
    }
}
