//! Offers are accepted or declined.

use crate::{
    machine::{Machine, prefetch::TOGETHER},
    model::{
        accept::AcceptActions,
        command::Caller,
        effect::{Effect, Fact, FrameworkEvent, LaunchOrder},
        offer::Offer,
        offered_resources::OfferedResources,
        reply::{Refusal, Reply},
        seat::SeatSlot,
        unconfirmed::{Sent, Unconfirmed},
    },
};
use headroom_types::{
    ids::{AgentId, OfferId, TaskHandle},
    reservation::Parts,
    task_status::{Reason, TaskState, TaskStatus},
    time::Time,
};
use smallvec::SmallVec;
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// Mostly there is one.
type Few<T> = SmallVec<[T; 1]>;

impl Machine {
    pub(crate) fn accept(
        &mut self,
        now: Time,
        caller: Caller,
        offers: &[OfferId],
        mut actions: AcceptActions,
        refusal: Duration,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        self.caller(caller)?;
        let fault = self.offers_fault(caller, offers);
        let valid = if fault.is_none() { offers } else { &[] };
        let (mut operated, mut reply) = (self.operate(caller, valid, &actions), Reply::Done);
        if actions.goes_on
            && let Err(why) = operated
        {
            let ids = std::mem::take(&mut actions.operation_ids);
            Self::tell_undone(caller.framework, &ids, &why.to_string(), effects);
            actions.operations.clear();
            (operated, reply) = (self.operate(caller, valid, &actions), Reply::LeftOut(why.into()));
        }
        let (all, rests) = operated?;
        let own: Few<_> = offers.iter().filter(|id| self.is_own(caller, **id)).collect();
        let taken: Few<_> = own.into_iter().filter_map(|id| self.take_back(*id)).collect();
        if let Some(fault) = &fault {
            Self::tell_undone(caller.framework, &actions.operation_ids, fault, effects);
            self.drop_launches(caller, &actions, fault, effects);
        } else if let Some(first) = taken.first() {
            self.note_answer(first.seat);
            if !actions.operations.is_empty() {
                let (agent, ids) = (first.made.agent, std::mem::take(&mut actions.operation_ids));
                self.rearrange(agent, &all, effects);
                self.tell_done(now, caller.framework, agent, ids, effects);
            }
            let of_kind = |revocable| taken.iter().find(|offer| offer.revocable == revocable);
            let mut offered: Few<_> =
                of_kind(false).into_iter().chain(of_kind(true)).zip(rests).collect();
            self.launch_on(now, &mut offered, actions, refusal, effects);
            self.refresh_demand_at(first.seat);
            self.lending_changed(now, first.agent_slot as usize, effects);
        }
        taken.iter().for_each(|offer| self.wait_again(offer));
        Ok(reply)
    }

    /// What the agent keeps after the operations, and what the offers have then: first the promised
    /// ones, then the lent ones. Changes nothing.
    fn operate(
        &self,
        caller: Caller,
        offers: &[OfferId],
        actions: &AcceptActions,
    ) -> Result<(Parts, Few<OfferedResources>), Refusal> {
        if !actions.operations.is_empty() {
            self.check_writable()?;
            self.check_operation_ids(caller.framework, &actions.operation_ids)?;
        }
        let there = offers.iter().filter_map(|id| self.state.offers.get(*id));
        let (lent, promised): (Few<_>, Few<_>) = there.partition(|offer| offer.revocable);
        // What is lent can't be reserved: alone with operations it is refused.
        let operable = if promised.is_empty() { &lent } else { &promised };
        let (all, operated) = self.operated(operable, &actions.operations)?;
        let mut rests = Few::from([operated]);
        if !promised.is_empty() && !lent.is_empty() {
            rests.push(OfferedResources::of(lent));
        }
        Ok((all, rests))
    }

    /// Launches tasks, and keeps what they leave from their framework for a while.
    fn launch_on(
        &mut self,
        now: Time,
        offered: &mut [(&Offer, OfferedResources)],
        actions: AcceptActions,
        refusal: Duration,
        effects: &mut Vec<Effect>,
    ) {
        let is_changed = !actions.operations.is_empty();
        let mut is_of_use = is_changed;
        for launch in actions.launches {
            is_of_use |= self.launch_together(now, offered, &mut [launch], false, effects);
        }
        for mut group in actions.groups {
            is_of_use |= self.launch_together(now, offered, &mut group, true, effects);
        }
        let refusal = if is_of_use { refusal } else { self.least_refusal(refusal) };
        for (offer, OfferedResources { resources, reserved }) in offered {
            if self.says_wants(offer.seat) {
                return;
            } else if is_changed {
                // As in Mesos: what operations have made is offered again at once.
                let rest = resources.amounts.minus(reserved.sum().amounts);
                self.refuse(now, offer, rest, &Parts::default(), refusal);
            } else {
                self.refuse(now, offer, resources.amounts, reserved, refusal);
            }
        }
    }

    /// The offers are invalid: the tasks are lost, and never ran. If the framework has them already, it
    /// has sent the call twice, perhaps as the first answer got lost: it is told how they are.
    fn drop_launches(
        &mut self,
        caller: Caller,
        actions: &AcceptActions,
        fault: &str,
        effects: &mut Vec<Effect>,
    ) {
        for (launch, _) in actions.launches.iter().chain(actions.groups.iter().flatten()) {
            let framework = self.state.frameworks.get(&caller.framework);
            let is_known = framework.is_some_and(|known| known.tasks.contains_key(&launch.name));
            let status = if is_known {
                self.reconciled(caller.framework, &launch.name, None)
            } else {
                let (agent, reason) = (launch.agent, Reason::InvalidOffers);
                Some(TaskStatus::of(&launch.name, agent, TaskState::Lost, reason).saying(fault))
            };
            let event = status.map(FrameworkEvent::Update);
            effects.extend(event.map(|event| Effect::Framework(caller.framework, event)));
        }
    }

    /// What a framework did not use is kept from it for a step at least, or it would be offered the same
    /// again and again, and nobody else anything.
    fn least_refusal(&self, refusal: Duration) -> Duration {
        refusal.max(self.state.settings.step)
    }

    /// Whether what an offer leaves is of no further use to its framework, as that said what it wants.
    pub(crate) fn says_wants(&self, seat: SeatSlot) -> bool {
        self.state.seats.at(seat).is_some_and(|seat| seat.wanted.is_some())
    }

    pub(crate) fn is_own(&self, caller: Caller, id: OfferId) -> bool {
        self.state.offers.get(id).is_some_and(|offer| offer.framework == caller.framework)
    }

    /// Why these offers can't be used together.
    pub(crate) fn offers_fault(&self, caller: Caller, ids: &[OfferId]) -> Option<String> {
        let Some(first) = ids.first() else { return Some("no offer was named".to_owned()) };
        let first = self.state.offers.get(*first);
        for (at, id) in ids.iter().enumerate() {
            let (Some(first), Some(offer)) = (first, self.state.offers.get(*id)) else {
                return Some(format!("offer {id} is no longer valid"));
            };
            if !self.is_own(caller, *id) {
                return Some(format!("offer {id} was made to another framework"));
            }
            if ids[..at].contains(id) {
                return Some(format!("offer {id} was named twice"));
            }
            if ids.len() > 1 && offer.shared_gpu.is_some() {
                return Some(format!("offer {id} has a share of a GPU: accept it alone"));
            }
            let of = |offer: &Offer| (offer.made.agent, offer.seat);
            if of(offer) != of(first) {
                return Some(format!(
                    "offers {} and {id} are of different agents or roles",
                    first.made.offer
                ));
            }
        }
        None
    }

    pub(crate) fn decline(
        &mut self,
        now: Time,
        caller: Caller,
        offers: &[OfferId],
        refusal: Duration,
    ) -> Result<Reply, Refusal> {
        self.caller(caller)?;
        let refusal = self.least_refusal(refusal);
        for (at, id) in offers.iter().enumerate() {
            if at.is_multiple_of(TOGETHER) {
                self.read_offers(&offers[at..]);
            }
            if self.is_own(caller, *id)
                && let Some(offer) = self.withdraw(*id)
            {
                self.note_answer(offer.seat);
                let made = &offer.made;
                self.refuse(now, &offer, made.resources.amounts, &made.reserved, refusal);
                if offers.len() > 1 {
                    self.state.offers.keep(offer);
                }
            }
        }
        Ok(Reply::Done)
    }
}

// Launch orders are repeated until the agent confirms them.
//
// An order is lost when its agent or the stream to it dies. The agent confirms an order with any
// report on the task, or by naming the task when it returns. If it returns without the task, the
// same order is sent again. Nothing runs twice: an agent ignores an order for a task that it has,
// and forgets a task only after the end was acknowledged.
//
// Before that, an agent reports that it has stored an order. Then the framework gets its answer
// ([`crate::gate`]). A reboot can still lose the order, so it stays repeatable.

/// The bound on repeats of an order; then the task is lost. The launch itself may be what kills the
/// agent.
pub const MAX_REPEATS: u8 = 3;

impl Machine {
    /// Orders launches, those of a group together.
    pub(crate) fn order_launches(
        &mut self,
        agent: AgentId,
        orders: Vec<LaunchOrder>,
        is_group: bool,
        effects: &mut Vec<Effect>,
    ) {
        if is_group {
            self.send_launch(agent, &Unconfirmed::new(Sent::Group(orders.into())), effects);
            return;
        }
        for order in orders {
            self.send_launch(agent, &Unconfirmed::new(Sent::Single(Arc::new(order))), effects);
        }
    }

    fn send_launch(&mut self, agent: AgentId, order: &Unconfirmed, effects: &mut Vec<Effect>) {
        for launch in order.sent.launches() {
            if let Some(task) = self.state.tasks.by_handle.get_mut(&launch.handle) {
                task.unconfirmed = Some(order.clone());
            }
        }
        effects.push(Effect::Agent(agent, order.sent.order()));
    }

    /// An agent has stored launch orders.
    pub(crate) fn launches_stored(
        &mut self,
        agent: AgentId,
        tasks: &[TaskHandle],
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        self.state.agents.get(agent).ok_or(Refusal::UnknownAgent(agent))?;
        for handle in tasks {
            let task = self.state.tasks.by_handle.get_mut(handle);
            let order = task.filter(|task| task.agent == agent).map(|task| &mut task.unconfirmed);
            if let Some(Some(order)) = order {
                note_stored(order, *handle, effects);
            }
        }
        Ok(Reply::Done)
    }

    /// The agent has the task: its launch order need not be repeated.
    pub(crate) fn confirm_launch(&mut self, handle: TaskHandle, effects: &mut Vec<Effect>) {
        let task = self.state.tasks.by_handle.get_mut(&handle);
        if let Some(mut order) = task.and_then(|task| task.unconfirmed.take()) {
            note_stored(&mut order, handle, effects);
        }
    }

    /// An agent has returned without tasks that it should have: orders again what it never
    /// confirmed, and ends the rest.
    pub(crate) fn settle_missing(
        &mut self,
        now: Time,
        id: AgentId,
        has: &BTreeSet<TaskHandle>,
        effects: &mut Vec<Effect>,
    ) {
        let Some(agent) = self.state.agents.get(id) else { return };
        let missing: Vec<_> = agent.tasks.difference(has).copied().collect();
        let mut ordered = BTreeSet::new();
        for handle in missing {
            if ordered.contains(&handle) {
                continue;
            }
            if let Some(order) = self.repeatable(handle, has) {
                ordered.extend(order.sent.launches().iter().map(|launch| launch.handle));
                let repeats = order.repeats + 1;
                self.send_launch(id, &Unconfirmed { repeats, ..order }, effects);
                continue;
            }
            if self.end_is_reported(handle) {
                // The update stays until its framework acknowledges it.
                continue;
            }
            let (state, reason, why) = self.fate(id, handle);
            self.lose(now, handle, state, reason, why, effects);
        }
    }

    fn end_is_reported(&self, handle: TaskHandle) -> bool {
        let task = self.state.tasks.by_handle.get(&handle);
        let last = task.and_then(|task| task.unacknowledged.as_deref());
        last.is_some_and(|last| last.state.is_terminal())
    }

    /// The order of a task, if it is to be sent again: the agent knows nothing of it, and nobody has
    /// killed it or another task of its group.
    fn repeatable(&self, handle: TaskHandle, has: &BTreeSet<TaskHandle>) -> Option<Unconfirmed> {
        let unconfirmed = self.state.tasks.by_handle.get(&handle)?.unconfirmed.as_ref()?;
        let waits = |launch: &LaunchOrder| {
            let task = self.state.tasks.by_handle.get(&launch.handle);
            task.is_some_and(|task| task.state == TaskState::Staging)
                && !has.contains(&launch.handle)
        };
        let all_wait = unconfirmed.sent.launches().iter().all(waits);
        (all_wait && unconfirmed.repeats < MAX_REPEATS).then(|| unconfirmed.clone())
    }

    /// The state to report for a task that its agent lacks and that is not ordered again.
    fn fate(&self, agent: AgentId, handle: TaskHandle) -> (TaskState, Reason, &'static str) {
        let task = self.state.tasks.by_handle.get(&handle);
        let Some((task, unconfirmed)) =
            task.and_then(|task| Some((task, task.unconfirmed.as_ref()?)))
        else {
            let why = "the agent came back without this task";
            return (TaskState::Lost, Reason::AgentRestarted, why);
        };
        if task.state == TaskState::Killing {
            let drains = self.drain_order(agent, handle).is_some();
            let ordered = task.kill.as_ref().map_or(Reason::KilledByFramework, |kill| kill.reason);
            let reason = if drains { Reason::AgentDraining } else { ordered };
            return (TaskState::Killed, reason, "it was killed before its agent started it");
        }
        if unconfirmed.repeats < MAX_REPEATS {
            let why = "a task of its group was killed before the agent started them";
            return (TaskState::Killed, Reason::GroupEnded, why);
        }
        let why = "its agent returned several times without having started it";
        (TaskState::Lost, Reason::AgentRestarted, why)
    }
}

fn note_stored(order: &mut Unconfirmed, task: TaskHandle, effects: &mut Vec<Effect>) {
    if !std::mem::replace(&mut order.is_stored, true) {
        effects.push(Effect::Note(Fact::Stored(task)));
    }
}
