//! Tasks and executors enter: those that are launched together all, or none of them.

use crate::{
    machine::Machine,
    model::{
        accept::Placed,
        agents::MAX_TASKS_AN_AGENT,
        command::RequestedTask,
        effect::{Effect, FrameworkEvent, LaunchOrder},
        executor::{Executor, Host, Kind},
        frameworks::{Framework, MAX_TASKS},
        offer::Offer,
        offered_resources::OfferedResources,
        seat::{Seat, SeatSlot},
        tasks::Task,
    },
};
use headroom_types::{
    ids::TaskHandle,
    ports::Ports,
    report::TaskUsage,
    reservation::Parts,
    resources::Resources,
    task_status::{Reason, TaskState, TaskStatus},
    time::Time,
};
use smallvec::SmallVec;
use std::{collections::BTreeSet, sync::Arc};

/// The bound on a launch order: the link to the agents carries no more.
pub const MAX_ORDER_BYTES: usize = 48 << 20;

/// What launches that enter together take; nothing is entered yet.
struct Drawn {
    host: Option<Host>,
    of_executor: Parts,
    /// Of each, in order.
    parts: SmallVec<[Parts; 1]>,
}

/// A task or an executor, as it is entered.
struct AdmittedTask {
    name: Arc<str>,
    request: Resources,
    reserved: Parts,
    kind: Kind,
    payload: Vec<u8>,
}

impl Machine {
    /// Launches all tasks or none, and returns whether it did. If none, each gets TASK_ERROR.
    /// `offered` are the promised and the lent resources; one of them has to hold all tasks.
    pub(crate) fn launch_together(
        &mut self,
        now: Time,
        offered: &mut [(&Offer, OfferedResources)],
        placed: &mut [Placed],
        is_group: bool,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let mut fault = None;
        for (offer, rest) in offered.iter_mut() {
            match self.draw(offer, placed, rest) {
                Ok(drawn) => {
                    let orders = self.launch_all(now, offer, placed, drawn);
                    self.order_launches(offer.made.agent, orders, is_group, effects);
                    return true;
                }
                Err(why) => _ = fault.get_or_insert(why),
            }
        }
        let (Some((offer, _)), Some(fault)) = (offered.first(), fault) else { return false };
        let reason = if is_group { Reason::InvalidGroup } else { Reason::InvalidTask };
        for (launch, _) in placed {
            let agent = Some(offer.made.agent);
            let status = TaskStatus::of(&launch.name, agent, TaskState::Error, reason);
            let event = FrameworkEvent::Update(status.saying(fault.clone()));
            effects.push(Effect::Framework(offer.framework, event));
        }
        false
    }

    /// Takes what launches hold together out of `rest`, with what their executor holds if that is new
    /// there; or says why they can't be launched, and takes nothing.
    fn draw(
        &self,
        offer: &Offer,
        placed: &[Placed],
        rest: &mut OfferedResources,
    ) -> Result<Drawn, String> {
        self.launches_error(offer, placed)?;
        let executor = placed.first().and_then(|(launch, _)| launch.executor.as_ref());
        let host = executor.map(|executor| self.host_for(offer, executor)).transpose()?;
        let new = executor.filter(|_| matches!(host, Some(Host::New(_))));
        let before = (placed.len() > 1 || new.is_some()).then(|| rest.clone());
        let of_executor = match new {
            None => Some(Parts::default()),
            Some(executor) => rest.take(&executor.request, executor.reserved.as_ref()),
        };
        let mut parts = SmallVec::new();
        if of_executor.is_some() {
            let taken = |(launch, named): &Placed| {
                let request = &launch.request;
                if offer.revocable && !request.ports.is_empty() {
                    let ports = request.ports.minus(&Ports::for_lent_tasks());
                    return rest
                        .take(&Resources { amounts: request.amounts, ports }, named.as_ref());
                }
                rest.take(request, named.as_ref())
            };
            parts.extend(placed.iter().map_while(taken));
        }
        if let Some(of_executor) = of_executor
            && parts.len() == placed.len()
        {
            return Ok(Drawn { host, of_executor, parts });
        }
        if let Some(before) = before {
            *rest = before;
        }
        Err(format!("{}, the offers have {}", asks(placed, parts.len(), new), rest.resources))
    }

    /// The message of a launch that is refused because the core still has a task of its id. That one may have exited, and
    /// wait only for its acknowledgement.
    pub const ID_IN_USE: &str = "the framework already has an active task of this id";

    /// Checks everything but the resources.
    fn launches_error(&self, offer: &Offer, placed: &[Placed]) -> Result<(), String> {
        let framework = self.state.frameworks.get(&offer.framework);
        let framework = framework.ok_or("its framework is gone")?;
        if framework.tasks.len() + placed.len() > MAX_TASKS {
            return Err(format!("a framework has at most {MAX_TASKS} active tasks"));
        }
        let agent = self.state.agents.get(offer.made.agent);
        if agent.is_some_and(|agent| agent.tasks.len() + placed.len() >= MAX_TASKS_AN_AGENT) {
            return Err(format!(
                "an agent has at most {MAX_TASKS_AN_AGENT} tasks, those included whose end was not \
                 acknowledged"
            ));
        }
        let bytes = order_bytes(framework, placed);
        if bytes > MAX_ORDER_BYTES {
            return Err(format!(
                "its description has {bytes} bytes with its executor and group, at most \
                 {MAX_ORDER_BYTES} are allowed; let it fetch large data by URI"
            ));
        }
        let mut names = BTreeSet::new();
        let executor = placed.first().and_then(|(launch, _)| launch.executor.as_ref());
        for (launch, named) in placed {
            let fault = launch_fault(framework, offer, launch).or_else(|| {
                if named.as_ref().is_some_and(|named| !named.sum().fits_in(&launch.request)) {
                    return Some("it names more reserved parts than it asks for".to_owned());
                }
                if launch.executor.as_ref() != executor {
                    return Some("it names another executor than its group".to_owned());
                }
                let again = placed.len() > 1 && !names.insert(&launch.name);
                again.then(|| "there are two of this id".to_owned())
            });
            if let Some(fault) = fault {
                // Who took it in has named the task already.
                let named = launch.fault.is_some();
                return Err(if named { fault } else { of_several(placed, launch, fault) });
            }
        }
        Ok(())
    }

    /// Enters the tasks, after their executor if it is new. Returns the orders for the agent.
    fn launch_all(
        &mut self,
        now: Time,
        offer: &Offer,
        placed: &mut [Placed],
        drawn: Drawn,
    ) -> Vec<LaunchOrder> {
        let mut orders = Vec::with_capacity(placed.len() + 1);
        let mut kind = Kind::Alone;
        match drawn.host {
            None => {}
            Some(Host::There(handle)) => kind = Kind::In(handle),
            Some(Host::New(new)) => {
                let Some(executor) = placed.first().and_then(|(launch, _)| launch.executor.clone())
                else {
                    return orders;
                };
                let entry = AdmittedTask {
                    name: executor.id.as_str().into(),
                    request: executor.request.clone(),
                    reserved: drawn.of_executor,
                    kind: new,
                    payload: executor.payload.clone(),
                };
                let Some(order) = self.enter(now, offer, entry) else { return orders };
                kind = Kind::In(order.handle);
                orders.push(order);
            }
        }
        for ((launch, _), reserved) in placed.iter_mut().zip(drawn.parts) {
            let RequestedTask { name, request, payload, .. } = std::mem::take(launch);
            let name: Arc<str> = name.into();
            self.placed(offer.seat, &name);
            let entry = AdmittedTask { name, request, reserved, kind, payload };
            orders.extend(self.enter(now, offer, entry));
        }
        orders
    }

    /// What a framework wanted to run has its place.
    fn placed(&mut self, seat: SeatSlot, name: &str) {
        let steps = self.state.ledger.steps;
        let wanted = self.state.seats.at_mut(seat).and_then(|seat| seat.wanted.as_mut());
        if let Some(want) = wanted.and_then(|wanted| wanted.remove(name)) {
            self.state.ledger.placed(steps.saturating_sub(want.since_step));
        }
    }

    /// Enters a task or an executor with what it holds, and orders it.
    fn enter(&mut self, now: Time, offer: &Offer, entry: AdmittedTask) -> Option<LaunchOrder> {
        let AdmittedTask { name, request, reserved, kind, payload } = entry;
        let Offer { framework, seat, revocable, .. } = *offer;
        let agent = offer.made.agent;
        let &Seat { role, account, .. } = self.state.seats.at(seat)?;
        let handle = TaskHandle::from_number(self.ids.give());
        let owner = self.state.frameworks.get_mut(&framework)?;
        let (user, given_id) = (owner.info.user.clone(), owner.info.given_id.clone());
        let person = self.state.access.uids.get_key_value(&owner.info.principal);
        let person = person.map(|(name, uid)| (name.clone(), *uid));
        let said = if kind.is_executor() {
            owner.executors.insert((agent, revocable, Arc::clone(&name)), handle);
            owner.info.payload.clone()
        } else {
            owner.tasks.insert(Arc::clone(&name), handle);
            self.unreachable.remove(framework, &name);
            Vec::new()
        };
        let shared_gpu = offer.shared_gpu.filter(|_| !request.amounts.has_whole_gpus());
        let task = Task {
            handle,
            framework,
            name,
            agent,
            role,
            account,
            peak_memory_milli_mib: 0,
            promised_memory_milli_mib: request.amounts.memory_milli_mib(),
            request,
            reserved: reserved.clone(),
            revocable,
            shared_gpu,
            kind,
            state: TaskState::Staging,
            since: now,
            unsaved_since_step: self.state.ledger.steps,
            earlier_s: 0,
            saved_s: 0,
            usage: TaskUsage::default(),
            unacknowledged: None,
            is_orphan: false,
            unconfirmed: None,
            kill: None,
        };
        self.enter_task(task);
        let role = self.state.roles.get(role).name.to_string();
        self.check_inverse_offers(agent);
        Some(LaunchOrder {
            handle,
            framework,
            given_id,
            user,
            person,
            role,
            revocable,
            shared_gpu,
            reserved,
            kind,
            payload,
            said,
        })
    }
}

/// What launches take in the message to their agent.
fn order_bytes(framework: &Framework, placed: &[Placed]) -> usize {
    let executor = placed.first().and_then(|(launch, _)| launch.executor.as_ref());
    let of_executor =
        executor.map_or(0, |executor| executor.payload.len() + framework.info.payload.len());
    placed.iter().fold(of_executor, |sum, (launch, _)| sum + launch.payload.len())
}

/// Checks everything but the resources.
fn launch_fault(framework: &Framework, offer: &Offer, launch: &RequestedTask) -> Option<String> {
    if launch.fault.is_some() {
        return launch.fault.clone();
    }
    let agent = offer.made.agent;
    if let Some(other) = launch.agent.filter(|other| *other != agent) {
        return Some(format!("it is for agent {other}, and the offers are of {agent}"));
    }
    if launch.revocable.is_some_and(|revocable| revocable != offer.made.revocable) {
        let is = if offer.made.revocable { "is" } else { "is not" };
        return Some(format!(
            "what it was offered {is} revocable, and so must be what it asks for"
        ));
    }
    if framework.tasks.contains_key(&launch.name) {
        return Some(Machine::ID_IN_USE.to_owned());
    }
    if launch.request.amounts.is_zero() {
        return Some("the task asks for nothing".to_owned());
    }
    let executor = launch.executor.as_ref();
    if executor.is_some_and(|executor| !executor.request.amounts.has_whole_gpus()) {
        return Some("its executor asks for a part of a GPU; GPUs are given whole".to_owned());
    }
    if launch.request.amounts.has_whole_gpus() {
        return None;
    }
    if offer.shared_gpu.is_none() {
        let fault = "the task asks for a part of a GPU; GPUs are given whole, except to frameworks \
            that request a share";
        return Some(fault.to_owned());
    }
    executor.map(|_| "a task in an executor can't have a share of a GPU".to_owned())
}

/// Describes requests that do not fit: the task at `at`, its group, and the new executor.
fn asks(placed: &[Placed], at: usize, new: Option<&Arc<Executor>>) -> String {
    let Some((launch, _)) = placed.get(at) else { return String::new() };
    let mut words = of_several(placed, launch, format!("it asks for {}", launch.request));
    if placed.len() > 1 {
        let all = placed.iter().map(|(launch, _)| &launch.request);
        let all = all.fold(Resources::default(), |sum, one| sum.plus(one));
        words += &format!(", its group for {all} in all");
    }
    if let Some(executor) = new {
        words += &format!(", its executor for {} besides", executor.request);
    }
    words
}

/// Says which one a fault is of, where there are several.
fn of_several(placed: &[Placed], launch: &RequestedTask, fault: String) -> String {
    if placed.len() > 1 { format!("task {:?}: {fault}", launch.name) } else { fault }
}
