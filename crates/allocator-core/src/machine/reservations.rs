//! Reservations and volumes change: by a framework on what it is offered, by an operator on what is
//! free.

use crate::{
    machine::{Machine, deadline::Deadline},
    model::{
        accept::MAX_OPERATIONS,
        agent_status::Standing,
        allocations::Kept,
        command::{AgentHello, Caller, HeldTask},
        effect::{AgentOrder, Effect, FrameworkEvent},
        feedback::{
            FEEDBACK_RETRY, MAX_UNACKNOWLEDGED, OperationId, OperationState, OperationStatus, Told,
        },
        offer::Offer,
        offered_resources::{OfferedResources, whole},
        record::Record,
        reply::{Refusal, Reply},
        volume::VolumeName,
    },
};
use headroom_types::{
    ids::{AgentId, FrameworkId, OfferId},
    reservation::{Fault, Operation, Parts},
    resources::Resources,
    time::Time,
};
use std::collections::BTreeSet;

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
            let wrong = |error| Refusal::Reservation(first.made.agent, error);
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
        let wrong = |error: Fault| Refusal::Reservation(id, error);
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

// Results of operations are sent again until the framework acknowledges them.
//
// Operations take effect at once, so there are only results. A new allocator does not know them: a
// framework that asks gets OPERATION_UNKNOWN and reads its offers.

fn status(
    id: &str,
    agent: Option<AgentId>,
    state: OperationState,
    message: &str,
) -> OperationStatus {
    let (id, message) = (id.to_owned(), message.to_owned());
    OperationStatus { id, agent, state, message, uuid: None }
}

impl Machine {
    /// Refuses ids that could not be told apart.
    pub(crate) fn check_operation_ids(
        &self,
        id: FrameworkId,
        operation_ids: &[OperationId],
    ) -> Result<(), Refusal> {
        let framework = self.state.frameworks.get(&id).ok_or(Refusal::UnknownFramework(id))?;
        let mut seen = BTreeSet::new();
        for OperationId { id, .. } in operation_ids {
            if !seen.insert(id) || framework.operations.contains_key(id) {
                return Err(Refusal::Invalid(format!("operation id {id:?} is in use already")));
            }
        }
        Ok(())
    }

    /// Operations could not be done: told once, as there is nothing to forget.
    pub(crate) fn tell_undone(
        id: FrameworkId,
        operation_ids: &[OperationId],
        why: &str,
        effects: &mut Vec<Effect>,
    ) {
        let reported = operation_ids.iter().map(|operation| {
            Effect::Framework(
                id,
                FrameworkEvent::Operation(status(&operation.id, None, OperationState::Error, why)),
            )
        });
        effects.extend(reported);
    }

    /// Operations were done on an agent.
    pub(crate) fn tell_done(
        &mut self,
        now: Time,
        id: FrameworkId,
        agent: AgentId,
        operation_ids: Vec<OperationId>,
        effects: &mut Vec<Effect>,
    ) {
        if operation_ids.is_empty() {
            return;
        }
        for operation in operation_ids {
            let mut status = status(&operation.id, Some(agent), OperationState::Finished, "");
            let number = self.ids.give();
            let Some(framework) = self.state.frameworks.get_mut(&id) else { return };
            if framework.operations.len() < MAX_UNACKNOWLEDGED {
                status.uuid = Some(uuid(number));
                let reported = Told { payload: operation.payload, status: status.clone() };
                framework.operations.insert(operation.id, reported);
            }
            effects.push(Effect::Framework(id, FrameworkEvent::Operation(status)));
        }
        self.tell_again_later(now, id);
    }

    fn tell_again_later(&mut self, now: Time, id: FrameworkId) {
        let Some(framework) = self.state.frameworks.get_mut(&id) else { return };
        if framework.operations.is_empty() || framework.tells_again {
            return;
        }
        framework.tells_again = true;
        self.deadlines.add(now + FEEDBACK_RETRY, Deadline::Feedback(id));
    }

    /// Sends unacknowledged results again.
    pub(crate) fn feedback_due(&mut self, now: Time, id: FrameworkId, effects: &mut Vec<Effect>) {
        let Some(framework) = self.state.frameworks.get_mut(&id) else { return };
        framework.tells_again = false;
        if framework.connected {
            self.repeat_operations(id, effects);
        }
        self.tell_again_later(now, id);
    }

    /// Tells a framework all that it has not acknowledged.
    pub(crate) fn repeat_operations(&self, id: FrameworkId, effects: &mut Vec<Effect>) {
        let framework = self.state.frameworks.get(&id);
        let reported = framework.into_iter().flat_map(|framework| framework.operations.values());
        effects.extend(reported.map(|reported| {
            Effect::Framework(id, FrameworkEvent::Operation(reported.status.clone()))
        }));
    }

    pub(crate) fn acknowledge_operation(
        &mut self,
        caller: Caller,
        id: &str,
        uuid: [u8; 16],
    ) -> Result<Reply, Refusal> {
        let operations = &mut self.caller(caller)?.operations;
        // A second acknowledgement finds nothing, and that is well.
        if operations.get(id).is_some_and(|told| told.status.uuid == Some(uuid)) {
            operations.remove(id);
        }
        Ok(Reply::Done)
    }

    /// Tells how operations are; none named: all that are known.
    pub(crate) fn reconcile_operations(
        &mut self,
        caller: Caller,
        named: &[(String, Option<AgentId>)],
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        let operations = self.caller(caller)?.operations.clone();
        // Not told again: answers have no uuid.
        let known = |told: &Told| OperationStatus { uuid: None, ..told.status.clone() };
        let answers: Vec<_> = if named.is_empty() {
            operations.values().map(known).collect()
        } else {
            let answer = |(id, agent): &(String, Option<AgentId>)| {
                operations
                    .get(id)
                    .map(known)
                    .unwrap_or_else(|| self.unknown_operation(caller.framework, id, *agent))
            };
            named.iter().map(answer).collect()
        };
        effects.extend(
            answers
                .into_iter()
                .map(|one| Effect::Framework(caller.framework, FrameworkEvent::Operation(one))),
        );
        Ok(Reply::Done)
    }

    fn unknown_operation(
        &self,
        framework: FrameworkId,
        id: &str,
        agent: Option<AgentId>,
    ) -> OperationStatus {
        let gone = |id| self.state.absent.get(&id) == Some(&Standing::Gone);
        let (state, message) = match agent {
            Some(_) if self.may_run(framework, agent) => {
                (OperationState::Recovering, "its agent has not come back to this allocator yet")
            }
            Some(agent) if gone(agent) => (OperationState::GoneByOperator, "its agent is gone"),
            _ => (OperationState::Unknown, "no such operation is known"),
        };
        status(id, agent, state, message)
    }
}

/// Sixteen bytes that no other operation has: a number that is given once, and letters.
fn uuid(number: u64) -> [u8; 16] {
    let mut bytes = *b"operatio________";
    bytes[8..].copy_from_slice(&number.to_be_bytes());
    bytes
}

// Destroyed volumes, until their agents have deleted them.
//
// The order to delete a volume is lost if the link breaks. So the allocator stores it and repeats it
// when the agent returns. Until the agent confirms, no new volume may have the same name: it would
// show the old content, or a repeated order would delete it.

/// The bound on volumes that one agent has not deleted yet. No further one can be destroyed there.
pub const MAX_PENDING_REMOVALS: usize = 1_000;

fn volumes(parts: &Parts) -> impl Iterator<Item = VolumeName> {
    parts.keys().filter_map(|tag| {
        let (role, id) = (tag.role()?.to_owned(), tag.volume.as_ref()?.id.clone());
        Some(VolumeName { role, id })
    })
}

impl Machine {
    /// Checks that no operation creates a volume under a name whose old content is not deleted yet.
    pub(crate) fn check_volume_names(
        &self,
        agent: AgentId,
        operations: &[Operation],
    ) -> Result<(), Refusal> {
        let pending = self.state.removing.get(&agent);
        let mut destroyed = BTreeSet::new();
        for operation in operations {
            match operation {
                Operation::Destroy(parts) => destroyed.extend(volumes(parts)),
                Operation::Create(parts) => {
                    let is_pending = |name: &VolumeName| {
                        destroyed.contains(name) || pending.is_some_and(|all| all.contains(name))
                    };
                    if let Some(VolumeName { role, id }) = volumes(parts).find(is_pending) {
                        return Err(Refusal::Invalid(format!(
                            "agent {agent} still has to delete the destroyed volume {id} of role {role}; try again in a few seconds, or use another id"
                        )));
                    }
                }
                Operation::Reserve(_) | Operation::Unreserve(_) => {}
            }
        }
        if destroyed.is_empty() {
            return Ok(());
        }
        destroyed.extend(pending.into_iter().flatten().cloned());
        if destroyed.len() > MAX_PENDING_REMOVALS {
            let hint = "see the agent's log why it does not delete them";
            let what = "destroyed volumes that an agent has not deleted";
            return Err(Refusal::Bound { what, bound: MAX_PENDING_REMOVALS, hint });
        }
        Record::Removing(agent, destroyed).check_size()
    }

    /// Orders an agent to delete the volumes that are in `before` and not in `after`.
    pub(crate) fn remove_volumes(
        &mut self,
        agent: AgentId,
        before: &Parts,
        after: &Parts,
        effects: &mut Vec<Effect>,
    ) {
        let ends = |name: &VolumeName| after.volume(&name.role, &name.id).is_none();
        let ended: Vec<_> = volumes(before).filter(ends).collect();
        if ended.is_empty() {
            return;
        }
        let removing = self.state.removing.entry(agent).or_default();
        removing.extend(ended.iter().cloned());
        effects.push(Effect::Persist(Record::Removing(agent, removing.clone())));
        effects.extend(ended.into_iter().map(|name| order(agent, name)));
        if self.state.removing.len() > MAX_ABANDONED
            && let Some((oldest, _)) = self.state.removing.pop_first()
        {
            effects.push(Effect::Persist(Record::Removing(oldest, BTreeSet::new())));
        }
    }

    /// An agent has returned: it may have missed orders.
    pub(crate) fn repeat_removals(&self, agent: AgentId, effects: &mut Vec<Effect>) {
        let names = self.state.removing.get(&agent).into_iter().flatten().cloned();
        effects.extend(names.map(|name| order(agent, name)));
    }

    /// An agent has deleted a volume.
    pub(crate) fn volume_removed(
        &mut self,
        agent: AgentId,
        name: &VolumeName,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        if let Some(removing) = self.state.removing.get_mut(&agent)
            && removing.remove(name)
        {
            effects.push(Effect::Persist(Record::Removing(agent, removing.clone())));
            if removing.is_empty() {
                self.state.removing.remove(&agent);
            }
        }
        Ok(Reply::Done)
    }

    /// The agent never returns.
    pub(crate) fn forget_removals(&mut self, agent: AgentId, effects: &mut Vec<Effect>) {
        if self.state.removing.remove(&agent).is_some() {
            effects.push(Effect::Persist(Record::Removing(agent, BTreeSet::new())));
        }
    }
}

fn order(agent: AgentId, VolumeName { role, id }: VolumeName) -> Effect {
    Effect::Agent(agent, AgentOrder::DestroyVolume { role, volume: id })
}
