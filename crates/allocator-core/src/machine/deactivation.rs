//! Operators deactivate agents, reactivate them, or declare them gone.
//!
//! A decision is durable. It outlives the agent's silence and the allocator's restart, and ends only
//! by another one.

use crate::{
    amounts::{ids::AgentId, time::Time},
    machine::Machine,
    model::{
        agent_status::Standing,
        agents::Agent,
        effect::{AgentOrder, Dismissal, Effect},
        record::Record,
        reply::{Refusal, Reply},
        reservation::Parts,
        tasks::Reason,
    },
};

/// The bound on stored decisions about absent agents; then the oldest go.
pub const MAX_ABSENT: usize = 100_000;

impl Machine {
    pub(crate) fn restore_standing(
        &mut self,
        id: AgentId,
        standing: Standing,
    ) -> Result<(), Refusal> {
        let known = self.state.agents.update(id, |agent| {
            agent.standing = standing;
            agent.derive();
        });
        if known.is_none() {
            if self.state.absent.len() >= MAX_ABSENT {
                let what = "decisions about absent agents";
                let hint = "reactivate some";
                return Err(Refusal::Bound { what, bound: MAX_ABSENT, hint });
            }
            self.state.absent.insert(id, standing);
        }
        Ok(())
    }

    /// The decision about an agent, registered or removed.
    pub(super) fn standing_of(&self, id: AgentId) -> Result<Standing, Refusal> {
        let known = self.state.agents.get(id).map(|agent| agent.standing);
        let known = known.or_else(|| self.state.absent.get(&id).copied());
        known.filter(|standing| *standing != Standing::Gone).ok_or(Refusal::UnknownAgent(id))
    }

    pub(super) fn set_standing(
        &mut self,
        now: Time,
        id: AgentId,
        standing: Standing,
        effects: &mut Vec<Effect>,
    ) {
        let slot = self.state.agents.slot(id);
        let Some(slot) = slot.filter(|_| standing != Standing::Gone) else {
            return self.note_absent(id, standing, effects);
        };
        effects.push(Effect::Persist(Record::Standing(id, standing)));
        self.state.agents.update_at(slot, |agent| {
            agent.standing = standing;
            agent.derive();
        });
        if !standing.is_active() {
            self.rescind_all(id, "an operator lets this agent have no new work", effects);
        }
        self.lending_changed(now, slot, effects);
        self.state.agents.mark_dirty(id);
    }

    fn note_absent(&mut self, id: AgentId, standing: Standing, effects: &mut Vec<Effect>) {
        let absent = &mut self.state.absent;
        effects.push(Effect::Persist(Record::Standing(id, standing)));
        if standing.is_active() {
            absent.remove(&id);
            return;
        }
        if absent.len() >= MAX_ABSENT
            && !absent.contains_key(&id)
            && let Some((oldest, _)) = absent.pop_first()
        {
            effects.push(Effect::Persist(Record::Standing(oldest, Standing::Active)));
        }
        absent.insert(id, standing);
    }

    /// Stores the decision about a removed agent, in case it returns.
    pub(crate) fn keep_standing(&mut self, agent: &Agent, effects: &mut Vec<Effect>) {
        if !agent.standing.is_active() {
            self.note_absent(agent.id, agent.standing, effects);
        }
    }

    pub(crate) fn deactivate(
        &mut self,
        now: Time,
        id: AgentId,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        if self.standing_of(id)?.is_active() {
            self.set_standing(now, id, Standing::Deactivated, effects);
        }
        Ok(Reply::Done)
    }

    pub(crate) fn reactivate(
        &mut self,
        now: Time,
        id: AgentId,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        match self.standing_of(id)? {
            Standing::Active => {
                Err(Refusal::Invalid(format!("agent {id} is active: it was not deactivated")))
            }
            Standing::Draining(_) => Err(Refusal::Invalid(format!(
                "agent {id} is still draining; it can be reactivated once it is drained"
            ))),
            _ => {
                self.set_standing(now, id, Standing::Active, effects);
                Ok(Reply::Done)
            }
        }
    }

    pub(crate) fn mark_gone(
        &mut self,
        now: Time,
        id: AgentId,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        if self.state.absent.get(&id) == Some(&Standing::Gone) {
            return Ok(Reply::Done);
        }
        // A removed agent may have unreachable tasks and stored reservations.
        if !self.unreachable.any_on(id) && !self.state.abandoned.contains_key(&id) {
            self.standing_of(id)?;
        }
        self.make_gone(now, id, effects);
        Ok(Reply::Done)
    }

    pub(super) fn make_gone(&mut self, now: Time, id: AgentId, effects: &mut Vec<Effect>) {
        let why = format!("an operator has declared agent {id} gone");
        self.give_up(now, id, Reason::AgentGone, false, &why, effects);
        self.lose_unreachable(id, Reason::AgentGone, &why, effects);
        effects.push(Effect::Agent(id, AgentOrder::Dismiss(Dismissal::DeclaredGone)));
        // Nobody will ever ask for its volumes.
        if self.state.abandoned.remove(&id).is_some() {
            effects.push(Effect::Persist(Record::Reservations(id, Parts::default())));
        }
        self.forget_removals(id, effects);
        self.forget_lending_switch(id, effects);
        self.retire_key(id, effects);
        self.set_standing(now, id, Standing::Gone, effects);
    }
}
