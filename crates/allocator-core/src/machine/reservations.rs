//! Reservations and volumes change: by a framework on what it is offered, by an operator on what is
//! free.

use crate::{
    amounts::{
        ids::{AgentId, OfferId},
        resources::Resources,
    },
    machine::Machine,
    model::{
        accept::MAX_OPERATIONS,
        allocations::Kept,
        command::{AgentHello, HeldTask},
        effect::Effect,
        offer::Offer,
        offered_resources::{OfferedResources, whole},
        record::Record,
        reply::{Refusal, Reply},
        reservation::{Fault, Operation, Parts},
    },
};

/// The bound on removed agents with stored reservations; then the oldest go.
pub const MAX_ABANDONED: usize = 10_000;

impl Machine {
    /// Computes the effect of `operations` on the agent's reservations and on the offered
    /// resources. Changes nothing.
    pub(crate) fn operated(
        &self,
        offers: &[&Offer],
        operations: &[Operation],
    ) -> Result<(Parts, OfferedResources), Refusal> {
        let mut offered = OfferedResources::of(offers.iter().copied());
        let agent = offers.first().and_then(|offer| self.state.agents.get(offer.made.agent));
        let (Some(first), Some(agent), false) = (offers.first(), agent, operations.is_empty())
        else {
            return Ok((Parts::default(), offered));
        };
        if operations.len() > MAX_OPERATIONS {
            let hint = "use several calls";
            return Err(Refusal::Bound { what: "operations", bound: MAX_OPERATIONS, hint });
        }
        if first.revocable {
            return Err(Refusal::Invalid("lent resources can't be reserved".to_owned()));
        }
        if first.shared_gpu.is_some() {
            return Err(Refusal::Invalid("a share of a GPU can't be reserved".to_owned()));
        }
        self.check_volume_names(agent.id, operations)?;
        let mut all = whole(&agent.total, agent.kept.all());
        let mut free = whole(&offered.resources, &offered.reserved);
        let role = self.state.seats.at(first.seat).map(|seat| self.state.roles.get(seat.role));
        let role = role.map(|role| &*role.name);
        for operation in operations {
            if let Some(other) = operation.roles().find(|named| Some(*named) != role) {
                return Err(Refusal::Invalid(format!(
                    "on an offer a framework can {} only for the role that was offered it, not for {other}",
                    operation.name()
                )));
            }
            let wrong = |fault| Refusal::Reservation(first.made.agent, fault);
            operation.apply(&mut all, &mut free).map_err(wrong)?;
        }
        check_size(agent.id, operations, &all)?;
        offered.reserved = free.reserved();
        Ok((all, offered))
    }

    /// The reservations of a new or returning agent: static ones by its configuration, and stored
    /// dynamic ones.
    pub(crate) fn kept_of(&mut self, id: AgentId, hello: &AgentHello) -> Kept {
        let mut kept = Kept::default();
        let since = self.state.abandoned.remove(&id).unwrap_or_default();
        kept.remember(&hello.reserved, &since);
        kept
    }

    pub(crate) fn restore_reservations(
        &mut self,
        id: AgentId,
        parts: Parts,
    ) -> Result<(), Refusal> {
        let known = self.change_kept(id, |kept| kept.remember(&Parts::default(), &parts));
        if known.is_none() {
            if self.state.abandoned.len() >= MAX_ABANDONED {
                let what = "reservations of absent agents";
                let hint = "declare some of these agents gone";
                return Err(Refusal::Bound { what, bound: MAX_ABANDONED, hint });
            }
            self.state.abandoned.insert(id, parts);
        }
        Ok(())
    }

    /// Stores the reservations of a removed agent in case it returns: its volumes may have data.
    pub(crate) fn abandon(&mut self, kept: &Kept, id: AgentId, effects: &mut Vec<Effect>) {
        let dynamic = kept.dynamic();
        if dynamic.is_empty() {
            return;
        }
        if self.state.abandoned.len() >= MAX_ABANDONED
            && let Some((oldest, _)) = self.state.abandoned.pop_first()
        {
            effects.push(Effect::Persist(Record::Reservations(oldest, Parts::default())));
        }
        self.state.abandoned.insert(id, dynamic);
    }

    /// The reserved resources of a task on a returning agent; none if the reservation has ended.
    pub(crate) fn reserved_of(&self, id: AgentId, held: &HeldTask) -> Parts {
        let agent = self.state.agents.get(id);
        let there = agent.is_some_and(|agent| agent.kept.idle().contains(&held.reserved));
        let fits = held.reserved.sum().fits_in(&held.request) && !held.revocable;
        if there && fits { held.reserved.clone() } else { Parts::default() }
    }

    /// Changes what an agent keeps, and with it what roles consume; gives back what it kept before.
    pub(crate) fn change_kept(
        &mut self,
        id: AgentId,
        change: impl FnOnce(&mut Kept),
    ) -> Option<Parts> {
        let (before, after) = self.state.agents.update(id, |agent| {
            let before = agent.kept.all().clone();
            change(&mut agent.kept);
            (before, agent.kept.all().clone())
        })?;
        self.kept_changed(&before, &after);
        if before != after {
            self.clear_filters_on_reserved(id);
        }
        Some(before)
    }

    /// Makes what operations have left the agent's own, durable, and tells it which volumes end.
    pub(crate) fn rearrange(&mut self, id: AgentId, all: &Parts, effects: &mut Vec<Effect>) {
        let Some(before) = self.change_kept(id, |kept| kept.replace(all)) else { return };
        let dynamic = self.state.agents.get(id).map(|agent| agent.kept.dynamic());
        effects.push(Effect::Persist(Record::Reservations(id, dynamic.unwrap_or_default())));
        self.remove_volumes(id, &before, all, effects);
    }

    /// An operator changes what an agent keeps; its offers are taken back first.
    pub(crate) fn reserve(
        &mut self,
        id: AgentId,
        operation: &Operation,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        let agent = self.state.agents.get(id).ok_or(Refusal::UnknownAgent(id))?;
        if !agent.connected {
            return Err(Refusal::Invalid(format!("agent {id} is not connected")));
        }
        self.check_volume_names(id, std::slice::from_ref(operation))?;
        let wrong = |fault: Fault| Refusal::Reservation(id, fault);
        let mut all = whole(&agent.total, agent.kept.all());
        // Tasks keep their resources. Offers are rescinded only if that helps.
        let amounts = self.state.held_with_rests(agent);
        let held = Resources { amounts, ports: agent.held.ports.clone() };
        let held = whole(&held, agent.kept.held());
        let mut free = all.minus(&held);
        operation.apply(&mut all, &mut free).map_err(wrong)?;
        check_size(id, std::slice::from_ref(operation), &all)?;
        let promised =
            |offer: &OfferId| self.state.offers.get(*offer).is_some_and(|o| !o.revocable);
        let offers: Vec<_> = agent.offers.iter().copied().filter(promised).collect();
        self.rescind(&offers, "an operator changes the agent's reservations", effects);
        self.rearrange(id, &all, effects);
        self.state.agents.mark_dirty(id);
        Ok(Reply::Done)
    }
}

/// Checks that what operations leave fits into a record. To give back is always possible.
fn check_size(agent: AgentId, operations: &[Operation], all: &Parts) -> Result<(), Refusal> {
    if operations.iter().any(|one| matches!(one, Operation::Reserve(_) | Operation::Create(_))) {
        return Record::Reservations(agent, all.clone()).check_size();
    }
    Ok(())
}
