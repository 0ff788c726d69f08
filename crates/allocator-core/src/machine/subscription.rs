//! Frameworks subscribe, say what they want, disconnect, return and end.

use crate::{
    machine::{Machine, deadline::Deadline},
    model::{
        command::{Caller, FrameworkInfo, Want},
        effect::{AgentOrder, Effect, Fact, FrameworkEvent, StreamEnd},
        epoch::MAX_HEARD_EPOCH,
        frameworks::{Framework, MAX_FRAMEWORKS},
        gang::Gang,
        record::{Record, is_same_framework},
        reply::{Refusal, Reply},
        seat::SeatSlot,
        wants::{MAX_WANTED, Wanted},
    },
};
use headroom_types::{
    ids::{FrameworkId, OfferId, TaskHandle},
    resources::Amounts,
    task_status::{Reason, TaskStatus},
    time::Time,
};
use smallvec::SmallVec;
use std::time::Duration;

/// The least time for a framework to return after a restart of the allocator.
pub(crate) const RESTORED_TIMEOUT: Duration = Duration::from_secs(60);

/// Most frameworks have one seat.
type BySeat = SmallVec<[(SeatSlot, Vec<Want>); 1]>;

impl Machine {
    pub(crate) fn subscribe(
        &mut self,
        id: Option<FrameworkId>,
        info: FrameworkInfo,
        suppressed: &[String],
        session: u64,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        info.check_size()?;
        // One that gave itself an id is known by that.
        let id = id.or_else(|| self.state.frameworks.find(&info.given_id));
        self.check_new_roles(id, &info)?;
        let roles = self.roles_of(id, &info, suppressed)?;
        let known = id.and_then(|id| self.state.frameworks.get(&id));
        let is_recorded = known.is_some_and(|known| is_same_framework(&known.info, &info));
        let id = match id {
            Some(id) if known.is_some() => {
                self.resubscribe(id, info.clone(), session, effects);
                id
            }
            // It has ended, and its tasks with it.
            Some(ended) if self.was_removed(ended.number()) => {
                return Err(Refusal::UnknownFramework(ended));
            }
            Some(odd) if odd.epoch() > MAX_HEARD_EPOCH => {
                return Err(Refusal::UnknownFramework(odd));
            }
            // As in Mesos: its framework outlived a registry.
            given => {
                let id = given.unwrap_or_else(|| self.new_framework_id());
                self.add_framework(id, info.clone(), session)?;
                id
            }
        };
        // All agents are examined for it, as for a new framework. Its tasks keep the roles that
        // they were launched in.
        self.seat_anew(id, &roles, suppressed);
        let launches = self.state.frameworks.get(&id).into_iter().flat_map(Framework::launches);
        self.move_tasks(launches.copied().collect());
        if !is_recorded {
            self.assign_uid(&info.principal, effects);
            effects.push(Effect::Persist(Record::Framework(id, info.into())));
        }
        effects.push(Effect::Framework(id, FrameworkEvent::Subscribed { session }));
        self.repeat_unacknowledged(id, effects);
        self.repeat_operations(id, effects);
        self.check_inverse_offers_of(id);
        self.refresh_demand(id);
        Ok(Reply::Framework(id))
    }

    pub(crate) fn restore_framework(
        &mut self,
        now: Time,
        id: FrameworkId,
        info: FrameworkInfo,
    ) -> Result<(), Refusal> {
        let roles = self.roles_of(None, &info, &[])?;
        let timeout = info.failover_timeout;
        // No session has this number: the real one was lost with the old allocator.
        self.add_framework(id, info, 0)?;
        if let Some(framework) = self.state.frameworks.get_mut(&id) {
            framework.connected = false;
            framework.gone_since = Some(now);
        }
        self.seat_anew(id, &roles, &[]);
        self.deadlines.add(now + timeout.max(RESTORED_TIMEOUT), Deadline::Framework(id));
        Ok(())
    }

    fn new_framework_id(&mut self) -> FrameworkId {
        loop {
            let id = FrameworkId::from_number(self.ids.give());
            // One that outlived a registry may have brought it.
            if !self.state.frameworks.contains_key(&id) {
                return id;
            }
        }
    }

    fn add_framework(
        &mut self,
        id: FrameworkId,
        info: FrameworkInfo,
        session: u64,
    ) -> Result<(), Refusal> {
        let hint = "remove some (`headroom teardown`)";
        let bound = Refusal::Bound { what: "frameworks", bound: MAX_FRAMEWORKS, hint };
        let framework = Framework::new(id, info, session);
        self.state.frameworks.insert(framework).map(|_| ()).ok_or(bound)
    }

    fn resubscribe(
        &mut self,
        id: FrameworkId,
        info: FrameworkInfo,
        session: u64,
        effects: &mut Vec<Effect>,
    ) {
        let offers = self.offers_of(id);
        self.rescind(&offers, "the framework has subscribed again", effects);
        self.unask(id, effects);
        let Some(framework) = self.state.frameworks.get_mut(&id) else { return };
        effects.extend(end_stream(framework, StreamEnd::SubscribedElsewhere));
        framework.info = info;
        framework.session = session;
        framework.connected = true;
        framework.gone_since = None;
        if let Some(postponed) = &mut self.postponed {
            postponed.frameworks.remove(&id);
        }
    }

    fn repeat_unacknowledged(&self, id: FrameworkId, effects: &mut Vec<Effect>) {
        let Some(framework) = self.state.frameworks.get(&id) else { return };
        for handle in framework.tasks.values() {
            let task = self.state.tasks.by_handle.get(handle);
            if let Some(status) = task.and_then(|task| task.unacknowledged.as_deref().cloned()) {
                effects.push(Effect::Framework(id, FrameworkEvent::Update(status)));
            }
        }
    }

    /// The outstanding offers of a framework.
    fn offers_of(&self, id: FrameworkId) -> Vec<OfferId> {
        let framework = self.state.frameworks.get(&id);
        framework.map(|framework| self.state.seats.offers_of(framework)).unwrap_or_default()
    }

    /// The caller's framework, if the session is its newest.
    pub(crate) fn caller(&mut self, caller: Caller) -> Result<&mut Framework, Refusal> {
        let Caller { framework: id, session } = caller;
        let framework = self.state.frameworks.get_mut(&id).ok_or(Refusal::UnknownFramework(id))?;
        if framework.session == session { Ok(framework) } else { Err(Refusal::WrongSession(id)) }
    }

    pub(crate) fn framework_gone(
        &mut self,
        now: Time,
        caller: Caller,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        let framework = self.caller(caller)?;
        framework.connected = false;
        framework.gone_since = Some(now);
        let timeout = framework.info.failover_timeout;
        let id = caller.framework;
        self.check_inverse_offers_of(id);
        self.offers_of(id).into_iter().for_each(|offer| drop(self.withdraw(offer)));
        self.refresh_demand(id);
        if timeout.is_zero() {
            self.end_framework(id, effects);
        } else {
            self.deadlines.add(now + timeout, Deadline::Framework(id));
            self.leave_unattended(id, effects);
        }
        Ok(Reply::Done)
    }

    pub(crate) fn framework_overdue(
        &mut self,
        now: Time,
        id: FrameworkId,
        effects: &mut Vec<Effect>,
    ) {
        let Some(framework) = self.state.frameworks.get(&id) else { return };
        // Nobody is expected to return: its tasks run until somebody ends them.
        if framework.is_unattended() {
            return;
        }
        let timeout = framework.info.failover_timeout;
        if framework.gone_since.is_some_and(|at| !framework.connected && now.since(at) >= timeout) {
            self.end_framework(id, effects);
        }
    }

    /// Ends a framework: its tasks are killed, its offers go to others, it is forgotten.
    pub(crate) fn end_framework(&mut self, id: FrameworkId, effects: &mut Vec<Effect>) {
        let Some(framework) = self.state.frameworks.get(&id) else { return };
        if let Some(postponed) = &mut self.postponed {
            postponed.frameworks.insert(id);
            return;
        }
        effects.extend(end_stream(framework, StreamEnd::TornDown));
        self.offers_of(id).into_iter().for_each(|offer| drop(self.withdraw(offer)));
        self.seat_anew(id, &[], &[]);
        self.forget_answers(id);
        self.unreachable.forget_framework(id);
        let Some(framework) = self.state.frameworks.remove(id) else { return };
        for handle in framework.launches().chain(&framework.handed_over) {
            self.orphan(*handle, Reason::FrameworkRemoved, effects);
        }
        self.note_removal(id.number(), effects);
        effects.push(Effect::Persist(Record::FrameworkRemoved(id)));
    }

    /// Kills a task that has no framework any more. Nobody will acknowledge its updates.
    pub(super) fn orphan(&mut self, handle: TaskHandle, reason: Reason, effects: &mut Vec<Effect>) {
        let Some(task) = self.state.tasks.by_handle.get_mut(&handle) else { return };
        if let Some(uuid) = task.unacknowledged.as_ref().and_then(|status| status.uuid) {
            effects.push(Effect::Agent(task.agent, AgentOrder::Acknowledge { task: handle, uuid }));
        }
        task.is_orphan = true;
        // Its agent may have named its exit in an earlier update. Then the last one is still to come, with the result.
        if task.unacknowledged.as_ref().is_some_and(|last| last.state.is_terminal()) {
            self.forget(handle, effects);
        } else {
            self.end_task(handle, None, reason, effects);
        }
    }

    pub(crate) fn want(
        &mut self,
        now: Time,
        caller: Caller,
        wants: Vec<Want>,
        gang: Option<&Gang>,
    ) -> Result<Reply, Refusal> {
        if wants.len() > MAX_WANTED {
            let hint = "ask for the rest when these are scheduled";
            return Err(Refusal::Bound { what: "wanted tasks", bound: MAX_WANTED, hint });
        }
        if let Some(want) = wants.iter().find(|want| want.request.amounts.is_zero()) {
            return Err(Refusal::Invalid(format!("wanted {:?} asks for nothing", want.name)));
        }
        if let Some(gang) = gang.filter(|gang| gang.at_least > wants.len()) {
            return Err(Refusal::Invalid(format!(
                "a gang of {} can't have at least {} places",
                wants.len(),
                gang.at_least
            )));
        }
        let since_step = self.state.ledger.steps;
        let framework = self.caller(caller)?;
        if framework.takes(true, false) {
            let largest = wants.iter().fold(Amounts::ZERO, |most, it| most.max(it.request.amounts));
            self.note_lent_request(now, largest);
        }
        let by_seat = self.by_seat(caller.framework, wants)?;
        if gang.is_some() && by_seat.iter().filter(|(_, wants)| !wants.is_empty()).count() > 1 {
            return Err(Refusal::Invalid("all tasks of a gang are for one role".to_owned()));
        }
        for (slot, wants) in &by_seat {
            self.read_seat(*slot);
            let role = self.state.seats.at(*slot).map(|seat| seat.role);
            role.map_or(Ok(()), |role| self.state.check_shares(role, wants, gang.is_some()))?;
        }
        for (slot, wants) in by_seat {
            let Some(seat) = self.state.seats.at_mut(slot) else { continue };
            let wanted = seat.wanted.get_or_insert_default();
            let gang = gang.filter(|_| !wants.is_empty()).cloned();
            wanted.replace(wants.into_iter().map(|Want { name, request, .. }| {
                (name, Wanted { request, since_step, since: now, offered: None })
            }));
            wanted.gang = gang;
            self.refresh_demand_at(slot);
            // The search for agents begins again for all of its wants.
            self.unplaced.insert(slot.at());
        }
        Ok(Reply::Done)
    }

    /// What a framework wants in each of its roles; in some it may be nothing.
    fn by_seat(&self, id: FrameworkId, wants: Vec<Want>) -> Result<BySeat, Refusal> {
        let mut slots = self.seats_of(id);
        let only = slots.first().copied().filter(|_| slots.len() == 1);
        if let Some(only) = only.filter(|_| wants.iter().all(|want| want.role.is_none())) {
            return Ok([(only, wants)].into());
        }
        slots.sort_unstable();
        let mut seats: BySeat = slots.iter().map(|slot| (*slot, Vec::new())).collect();
        for want in wants {
            let named = want.role.as_deref();
            let seat = named.map_or(only, |role| self.seat_in(id, self.state.roles.find(role)?));
            let at = seat.and_then(|seat| slots.binary_search(&seat).ok());
            seats[at.ok_or_else(|| no_seat(&want))?].1.push(want);
        }
        Ok(seats)
    }
}

fn no_seat(want: &Want) -> Refusal {
    let name = &want.name;
    Refusal::Invalid(match &want.role {
        Some(role) => format!("wanted {name:?}: {role:?} is not one of the framework's roles"),
        None => format!("wanted {name:?}: say for which role: the framework has several"),
    })
}

fn end_stream(framework: &Framework, reason: StreamEnd) -> Option<Effect> {
    let end = FrameworkEvent::EndStream { session: framework.session, reason };
    framework.connected.then_some(Effect::Framework(framework.id, end))
}

// Detached frameworks: somebody started tasks and left (`headroom run --detach`).
//
// While such a framework is disconnected, the allocator acknowledges its updates, so that ended
// tasks hold nothing up. The framework ends with its last task.

impl Machine {
    /// A detached framework has disconnected: acknowledges its outstanding updates.
    pub(crate) fn leave_unattended(&mut self, id: FrameworkId, effects: &mut Vec<Effect>) {
        let framework =
            self.state.frameworks.get(&id).filter(|framework| framework.is_unattended());
        let tasks: Vec<TaskHandle> =
            framework.into_iter().flat_map(|framework| framework.tasks.values().copied()).collect();
        for handle in tasks {
            let Some(task) = self.state.tasks.by_handle.get_mut(&handle) else { continue };
            let Some(update) = task.unacknowledged.take() else { continue };
            let acknowledge = |uuid| AgentOrder::Acknowledge { task: handle, uuid };
            let order = update.uuid.map(acknowledge);
            effects.extend(order.map(|order| Effect::Agent(task.agent, order)));
            if update.state.is_terminal() {
                self.forget(handle, effects);
            }
        }
        self.end_unattended(id, effects);
    }

    /// Acknowledges an update that the task's framework does not receive. Operators see it.
    pub(crate) fn settle_unheard(
        &self,
        handle: TaskHandle,
        status: &TaskStatus,
        effects: &mut Vec<Effect>,
    ) {
        let Some(task) = self.state.tasks.by_handle.get(&handle) else { return };
        let acknowledge = |uuid| AgentOrder::Acknowledge { task: handle, uuid };
        let order = status.uuid.map(acknowledge);
        effects.extend(order.map(|order| Effect::Agent(task.agent, order)));
        // A framework that is there got TASK_LOST, and may have another task of this name by now.
        if !task.is_orphan || !self.state.frameworks.contains_key(&task.framework) {
            effects.push(Effect::Note(Fact::Updated(task.framework, status.clone())));
        }
    }

    /// Ends a detached framework without tasks, unless agents may still return with some.
    pub(crate) fn end_unattended(&mut self, id: FrameworkId, effects: &mut Vec<Effect>) {
        let framework = self.state.frameworks.get(&id);
        let has_ended = framework.is_some_and(|of| of.is_unattended() && of.tasks.is_empty());
        if has_ended && !self.may_run(id, None) {
            self.end_framework(id, effects);
        }
    }

    /// All agents have returned to a new allocator, or are removed.
    pub(crate) fn end_all_unattended(&mut self, effects: &mut Vec<Effect>) {
        let detached = self.state.frameworks.values().filter(|framework| framework.is_unattended());
        for id in detached.map(|framework| framework.id).collect::<Vec<_>>() {
            self.end_unattended(id, effects);
        }
    }
}
