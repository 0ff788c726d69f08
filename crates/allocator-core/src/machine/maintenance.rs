//! The maintenance schedule, and the inverse offers that follow from it.
//!
//! A machine in the schedule works on; its offers say when it will not, and frameworks are asked to
//! leave by then. Once it is down its agent is dismissed and refused until
//! an operator takes it up, which takes it out of the schedule. Times are the operators' own: nothing
//! here happens by itself when they come.

use crate::{
    machine::{Machine, deadline::Deadline, invariants::Violation},
    model::{
        agents::Node,
        command::{AgentHello, Caller},
        effect::{AgentOrder, Dismissal, Effect, FrameworkEvent},
        filter::MAX_REFUSAL,
        inverse::{Answer, InverseOffer, InverseOfferState, MAX_KEPT_ANSWERS},
        maintenance::{MAX_MACHINES, MachineId, Maintenance, Window},
        record::Record,
        reply::{Refusal, Reply},
    },
};
use headroom_types::{
    ids::{AgentId, FrameworkId, InverseOfferId},
    task_status::Reason,
    time::Time,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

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

// Makes inverse offers: a framework with tasks on an agent that will be unavailable gets one, and
// another one when the time in its answer has elapsed.

impl Machine {
    /// Checks the inverse offers of an agent at the end of this command.
    pub(crate) fn check_inverse_offers(&mut self, id: AgentId) {
        if !self.state.maintenance.windows().is_empty()
            && self.state.agents.get(id).is_some_and(|agent| agent.node.unavailability.is_some())
        {
            self.inverse_offer_check.insert(id);
        }
    }

    /// Checks the inverse offers of all agents with tasks of a framework.
    pub(crate) fn check_inverse_offers_of(&mut self, id: FrameworkId) {
        if self.state.maintenance.windows().is_empty() {
            return;
        }
        let framework = self.state.frameworks.get(&id);
        let handles = framework.into_iter().flat_map(|framework| framework.launches());
        let tasks = handles.filter_map(|handle| self.state.tasks.by_handle.get(handle));
        for agent in tasks.map(|task| task.agent).collect::<BTreeSet<_>>() {
            self.check_inverse_offers(agent);
        }
    }

    /// Makes missing inverse offers and rescinds obsolete ones.
    pub(crate) fn make_inverse_offers(&mut self, now: Time, effects: &mut Vec<Effect>) {
        if self.inverse_offer_check.is_empty() {
            return;
        }
        let mut made: BTreeMap<FrameworkId, Vec<InverseOffer>> = BTreeMap::new();
        while let Some(id) = self.inverse_offer_check.pop_first() {
            self.make_inverse_offers_at(now, id, &mut made, effects);
        }
        effects.extend(
            made.into_iter()
                .map(|(id, made)| Effect::Framework(id, FrameworkEvent::InverseOffers(made))),
        );
    }

    fn make_inverse_offers_at(
        &mut self,
        now: Time,
        id: AgentId,
        made: &mut BTreeMap<FrameworkId, Vec<InverseOffer>>,
        effects: &mut Vec<Effect>,
    ) {
        let there = self.to_be_asked(id);
        let node = self.state.agents.get(id).map(|agent| Arc::clone(&agent.node));
        let inverse = &mut self.state.inverse;
        let known: Vec<_> =
            inverse.of(id).map(|(framework, inverse_offer)| (framework, *inverse_offer)).collect();
        for (framework, inverse_offer) in known {
            if there.contains(&framework) {
                continue;
            }
            if let Some(asked) = inverse.remove((id, framework)) {
                effects.push(Effect::Framework(framework, FrameworkEvent::RescindInverse(asked)));
            }
            let is_there = self.state.frameworks.contains_key(&framework)
                && node.as_ref().is_some_and(|node| node.unavailability.is_some());
            if inverse_offer.answer.is_some() && is_there && inverse.pairs.len() < MAX_KEPT_ANSWERS
            {
                inverse
                    .pairs
                    .insert((id, framework), InverseOfferState { asked: None, ..inverse_offer });
            }
        }
        let Some(node) = node else { return };
        for framework in there {
            let inverse_offer = inverse.pairs.entry((id, framework)).or_default();
            let is_quiet = inverse_offer.quiet_until.is_some_and(|until| until > now);
            if inverse_offer.asked.is_some() || is_quiet {
                continue;
            }
            let asked = InverseOfferId::from_number(self.ids.give());
            inverse_offer.asked = Some(asked);
            inverse.asked.insert(asked, (id, framework));
            let offer = InverseOffer { id: asked, agent: id, node: Arc::clone(&node) };
            made.entry(framework).or_default().push(offer);
        }
    }

    /// Connected frameworks with tasks on an agent that will be unavailable.
    fn to_be_asked(&self, id: AgentId) -> BTreeSet<FrameworkId> {
        let agent = self.state.agents.get(id);
        let agent = agent.filter(|agent| agent.connected && agent.node.unavailability.is_some());
        let handles = agent.into_iter().flat_map(|agent| &agent.tasks);
        let tasks = handles.filter_map(|handle| self.state.tasks.by_handle.get(handle));
        let held = tasks.filter(|task| !task.state.is_terminal() && !task.is_orphan);
        let held = held.map(|task| task.framework);
        let connected =
            |id: &FrameworkId| self.state.frameworks.get(id).is_some_and(|of| of.connected);
        held.filter(connected).collect()
    }

    /// Withdraws the inverse offers of a framework's old stream; the new stream gets new ones.
    pub(crate) fn unask(&mut self, id: FrameworkId, effects: &mut Vec<Effect>) {
        let inverse = &mut self.state.inverse;
        let asked = inverse.asked.iter().filter(|(_, pair)| pair.1 == id);
        for (asked, pair) in asked.map(|(asked, pair)| (*asked, *pair)).collect::<Vec<_>>() {
            inverse.asked.remove(&asked);
            if let Some(inverse_offer) = inverse.pairs.get_mut(&pair) {
                inverse_offer.asked = None;
            }
            effects.push(Effect::Framework(id, FrameworkEvent::RescindInverse(asked)));
        }
    }

    /// A framework has ended, and all that it answered with it.
    pub(crate) fn forget_answers(&mut self, id: FrameworkId) {
        let inverse = &mut self.state.inverse;
        inverse.pairs.retain(|pair, _| pair.1 != id);
        inverse.asked.retain(|_, pair| pair.1 != id);
    }

    /// All about an agent is void.
    pub(crate) fn forget_inverse_offers(&mut self, id: AgentId, effects: &mut Vec<Effect>) {
        let known: Vec<_> = self.state.inverse.of(id).map(|(framework, _)| framework).collect();
        for framework in known {
            if let Some(asked) = self.state.inverse.remove((id, framework)) {
                effects.push(Effect::Framework(framework, FrameworkEvent::RescindInverse(asked)));
            }
        }
    }

    /// A framework answers. One that stands no more is passed over, as in Mesos.
    pub(crate) fn answer_inverse(
        &mut self,
        now: Time,
        caller: Caller,
        ids: &[InverseOfferId],
        answer: Answer,
        refusal: Duration,
    ) -> Result<Reply, Refusal> {
        self.caller(caller)?;
        // Not at once: who answers by itself would be asked without end.
        let until = now + refusal.clamp(self.state.settings.step, MAX_REFUSAL);
        for id in ids {
            let Some(pair) = self.state.inverse.get(*id).filter(|pair| pair.1 == caller.framework)
            else {
                continue;
            };
            let inverse = &mut self.state.inverse;
            inverse.asked.remove(id);
            if let Some(inverse_offer) = inverse.pairs.get_mut(&pair) {
                let quiet_until = Some(until);
                *inverse_offer =
                    InverseOfferState { asked: None, answer: Some((answer, now)), quiet_until };
                self.deadlines.add(until, Deadline::InverseOffers(pair.0));
            }
        }
        Ok(Reply::Done)
    }

    /// Who is to be asked has been, and nobody else; both tables agree.
    pub(crate) fn check_inverse(&self, now: Time) -> Result<(), Violation> {
        let inverse = &self.state.inverse;
        let asked = inverse.pairs.iter().filter_map(|(pair, of)| Some((of.asked?, *pair)));
        if inverse.asked != asked.collect() {
            return Err(Violation::Derived("the table of inverse offers"));
        }
        if !self.inverse_offer_check.is_empty() {
            return Ok(());
        }
        let maintained =
            self.state.agents.iter().filter(|agent| agent.node.unavailability.is_some());
        let mut asked = 0;
        for agent in maintained {
            for framework in self.to_be_asked(agent.id) {
                let inverse_offer = inverse.pairs.get(&(agent.id, framework));
                let is_quiet = |inverse_offer: &InverseOfferState| {
                    inverse_offer.quiet_until.is_some_and(|at| at > now)
                };
                if !inverse_offer.is_some_and(|of| of.asked.is_some() || is_quiet(of)) {
                    return Err(Violation::Unasked(agent.id, framework));
                }
                asked += usize::from(
                    inverse_offer.is_some_and(|inverse_offer| inverse_offer.asked.is_some()),
                );
            }
        }
        if asked == inverse.asked.len() {
            Ok(())
        } else {
            Err(Violation::Derived("the number of inverse offers"))
        }
    }
}
