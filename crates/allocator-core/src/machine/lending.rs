//! Lending: what an agent can lend, the switches of operators, and the promotion of lent tasks.

use crate::{
    machine::{Machine, holdings::Holding},
    model::{
        agents::{Agent, MAX_AGENTS},
        allocations::Holder,
        command::{Caller, Promotion},
        effect::{AgentOrder, Effect},
        executor::Kind,
        lending::{LendingMode, LendingScope},
        offer::Offer,
        offered_resources::OfferedResources,
        peaks::Peaks,
        record::Record,
        reply::{Refusal, Reply},
        roles::{MAX_ROLES, RoleSlot},
    },
    policy::overcommit::{
        forecast, is_fresh, lendable, rescind_threshold, rounded_forecast_cpus, rounded_idle_cpus,
        unrequested_memory,
    },
};
use headroom_types::{
    ids::{AgentId, OfferId, TaskHandle},
    report::{TaskUsage, Usage},
    reservation::Parts,
    resources::{Amounts, Resources},
    task_status::{Reason, TaskState},
    time::Time,
};
use std::time::Duration;

impl Agent {
    /// Disk that is neither requested by guaranteed tasks nor reserved, in thousandths of a MiB. It needs no
    /// forecast, and is never taken back here: the agent preempts lent tasks when free space runs short.
    fn unrequested_disk(&self) -> u64 {
        let promised = self.held.amounts.plus(self.kept.idle().sum().amounts);
        self.total.amounts.minus(promised).max(self.lent).disk_milli_mib()
    }
}

impl Machine {
    /// Computes an agent's revocable resources again.
    pub(crate) fn refresh_lending(&mut self, now: Time, slot: usize) {
        let Some(agent) = self.state.agents.at(slot) else { return };
        let (forecast, measured) = forecast(&agent.report, agent.peaks);
        let settings = &self.state.settings;
        let is_there = agent.connected && agent.standing.is_active();
        let lends = is_there && agent.report.lending && is_fresh(agent, now, settings);
        let may = if lends {
            let by_forecast = lendable(agent.total.amounts, forecast, measured, settings);
            let cpus = if agent.lends_only {
                rounded_idle_cpus(agent, settings)
            } else {
                rounded_forecast_cpus(by_forecast.cpus_milli(), agent, settings)
            };
            let cpus = cpus.min(agent.report.max_lent_cpus_milli.unwrap_or(u64::MAX));
            let memory = by_forecast.memory_milli_mib().max(unrequested_memory(agent, settings));
            let memory = memory.min(agent.report.max_lent_memory_milli_mib.unwrap_or(u64::MAX));
            Amounts::of(cpus, memory)
        } else {
            Amounts::ZERO
        };
        // New tasks count in full, so that the sum may exceed what there is. No peak can.
        let forecast = agent.reported.map(|_| forecast.min(agent.total.amounts));
        let may = if may.is_zero() {
            may
        } else {
            may.with_disk(agent.unrequested_disk()).with_gpus(agent.gpus_to_lend_milli())
        };
        let (lendable, would_lend) = match self.state.lending_mode_of(agent.id) {
            LendingMode::On => (may, Amounts::ZERO),
            LendingMode::Shadow => (Amounts::ZERO, may),
            LendingMode::Off => (Amounts::ZERO, Amounts::ZERO),
        };
        if (agent.lendable, agent.would_lend, agent.forecast) == (lendable, would_lend, forecast) {
            return;
        }
        self.state.agents.update_at(slot, |agent| {
            agent.most_lendable_memory.note(now, lendable.max(agent.lendable).memory_milli_mib());
            agent.lendable = lendable;
            agent.would_lend = would_lend;
            agent.forecast = forecast;
        });
    }

    /// Revocable offers that exceed the agent's revocable resources, newest first.
    pub(crate) fn overdrawn_offers(&self, agent: &Agent) -> Vec<OfferId> {
        let threshold = rescind_threshold(agent.lendable, &self.state.settings);
        let mut over = agent.lent.plus(agent.lent_offered).minus(threshold);
        let mut overdrawn = Vec::new();
        for id in agent.offers.iter().rev() {
            let Some(offer) = self.state.offers.get(*id).filter(|offer| offer.revocable) else {
                continue;
            };
            if over.is_zero() {
                break;
            }
            over = over.minus(offer.made.resources.amounts);
            overdrawn.push(*id);
        }
        overdrawn
    }
}

// Operators switch lending on and off. Their switches are durable.
//
// Switching off gives everything back to the owners at once: offers of lent resources are
// rescinded, and lent tasks are killed without a grace period. An agent that is away gets these
// orders when it returns.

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

// A task on lent resources gets promised ones instead, and runs on.
//
// Otherwise such a task would stay revocable to its end, although its node may have free resources
// by now. Its framework accepts a promised offer of the same node for it. So fair shares
// (`fairness`) decide, as for a launch.

impl Machine {
    /// Refused, it changes nothing: the task stays lent and the offers stand.
    pub(crate) fn promote(
        &mut self,
        now: Time,
        caller: Caller,
        offers: &[OfferId],
        promotion: Promotion,
        refusal: Duration,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        self.caller(caller)?;
        let Promotion { name, request } = promotion;
        let handle = self.promotable(caller, offers, &name, &request).map_err(Refusal::Invalid)?;
        let taken: Vec<_> = offers.iter().filter_map(|id| self.withdraw(*id)).collect();
        let Some(first) = taken.first() else { return Ok(Reply::Done) };
        let mut rest = OfferedResources::of(&taken);
        // It fits: [`Machine::promotable`] has checked that.
        let reserved = rest.take(&request, None).unwrap_or_default();
        self.make_promised(first, handle, &request, &reserved);
        effects.push(Effect::Agent(
            first.made.agent,
            AgentOrder::Promote { task: handle, request: request.clone(), reserved },
        ));
        if !self.says_wants(first.seat) {
            self.refuse(now, first, rest.resources.amounts, &rest.reserved, refusal);
        }
        self.refresh_demand_at(first.seat);
        self.lending_changed(now, first.agent_slot as usize, effects);
        Ok(Reply::Done)
    }

    /// The lent task of that name, if these offers can carry it where it is; or why not.
    fn promotable(
        &self,
        caller: Caller,
        offers: &[OfferId],
        name: &str,
        request: &Resources,
    ) -> Result<TaskHandle, String> {
        if let Some(error) = self.offers_fault(caller, offers) {
            return Err(error);
        }
        let standing = offers.iter().filter_map(|id| self.state.offers.get(*id));
        let standing: Vec<_> = standing.collect();
        let owner = self.state.frameworks.get(&caller.framework);
        let handle = owner.and_then(|owner| owner.tasks.get(name));
        let task = handle.and_then(|handle| self.state.tasks.by_handle.get(handle));
        let Some(task) = task else { return Err(format!("there is no task {name:?}")) };
        if !task.revocable {
            return Err(format!("task {name:?} does not run on lent resources"));
        }
        if task.kind != Kind::Alone {
            return Err(format!("task {name:?} runs in an executor, which stays what it is"));
        }
        if task.state == TaskState::Killing || task.state.is_terminal() {
            return Err(format!("task {name:?} is ending"));
        }
        if standing.iter().any(|offer| offer.made.agent != task.agent || offer.revocable) {
            return Err(format!("task {name:?} can only hold promised resources of its own agent"));
        }
        let seat = self.seat_in(task.framework, task.role);
        if standing.iter().any(|offer| Some(offer.seat) != seat) {
            let role = &self.state.roles.get(task.role).name;
            return Err(format!(
                "task {name:?} can only hold resources offered to its role, {role}"
            ));
        }
        if !request.amounts.has_whole_gpus() {
            return Err(format!("task {name:?} runs already: it can't get a share of a GPU"));
        }
        if request.amounts.is_zero() {
            return Err(format!("task {name:?} asks for nothing"));
        }
        let mut offered = OfferedResources::of(standing);
        if offered.take(request, None).is_none() {
            let all = offered.resources;
            return Err(format!("task {name:?}: it asks for {request}, the offers have {all}"));
        }
        Ok(task.handle)
    }

    /// Moves the holding from lent to promised resources. Its forecast was made under reclaim, so
    /// the task counts with its full request until the next report.
    fn make_promised(
        &mut self,
        offer: &Offer,
        handle: TaskHandle,
        request: &Resources,
        reserved: &Parts,
    ) {
        let Some(task) = self.state.tasks.by_handle.get_mut(&handle) else { return };
        let role = task.role;
        let account = task.account;
        let (seat, agent) = (Some(offer.seat), offer.agent_slot as usize);
        let lent = std::mem::replace(&mut task.request, request.clone());
        task.revocable = false;
        task.reserved.clone_from(reserved);
        task.usage = TaskUsage { forecast: Default::default(), ..task.usage };
        let (none, peaks) = (Parts::default(), Peaks::of(request.amounts, Usage::default()));
        let lent = Holding {
            seat,
            role,
            account,
            agent,
            resources: &lent,
            reserved: &none,
            revocable: true,
            shared_gpu: None,
            peaks,
        };
        self.release(lent, Holder::Task);
        let promised = Holding { resources: request, reserved, revocable: false, ..lent };
        self.hold(promised, Holder::Task);
    }
}
