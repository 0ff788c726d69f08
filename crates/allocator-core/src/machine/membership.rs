//! Agents register, report, fall silent and are removed.

use crate::{
    machine::{Machine, cloned_agents::Copies, deadline::Deadline, holdings::Holding},
    model::{
        agent_status::Standing,
        agents::{Agent, MAX_AGENTS, MAX_TASKS_AN_AGENT},
        allocations::Holder,
        command::AgentHello,
        effect::{AgentOrder, Effect, FrameworkEvent},
        epoch::MAX_HEARD_EPOCH,
        executor::Kind,
        filter::Hides,
        peaks::Peaks,
        record::{KnownAgent, Record},
        reply::{Refusal, Reply},
        seat::SeatSlot,
        tasks::Task,
    },
};
use headroom_types::{
    ids::{AgentId, TaskHandle},
    report::{AgentReport, TaskUsage, Usage},
    reservation::Parts,
    resources::Amounts,
    task_status::{Reason, TaskState, TaskStatus},
    time::Time,
};
use std::{collections::BTreeSet, sync::Arc};

const TOO_MANY: Refusal =
    Refusal::Bound { what: "agents", bound: MAX_AGENTS, hint: "run a second cluster" };

fn later_epoch(epoch: u32) -> Refusal {
    if epoch <= MAX_HEARD_EPOCH {
        return Refusal::LaterEpoch(epoch);
    }
    Refusal::Invalid(format!(
        "the agent knows of epoch {epoch}, at most {MAX_HEARD_EPOCH} can be; start it with a new state directory"
    ))
}

fn start_of(hello: &AgentHello) -> Arc<str> {
    hello.starts.first().map_or_else(Arc::default, |start| start.as_str().into())
}

impl Machine {
    pub(crate) fn agent_hello(
        &mut self,
        now: Time,
        hello: &AgentHello,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        if let Some(id) = hello.agent
            && self.state.absent.get(&id) == Some(&Standing::Gone)
        {
            return Err(Refusal::AgentGone(id));
        }
        self.check_is_up(hello)?;
        self.check_key(hello)?;
        Record::Agent(AgentId::from_number(0), KnownAgent::from(hello)).check_size()?;
        if let Some(epoch) = self.foreign_epoch(hello) {
            return Err(later_epoch(epoch));
        }
        // Without an id, the answer to its first hello may have been lost.
        let named = hello.agent.or_else(|| self.state.agents.find(&hello.instance));
        let known = named.filter(|id| self.state.agents.get(*id).is_some());
        if let Some(id) = known {
            self.check_is_no_copy(now, id, hello)?;
        }
        // One that outlived a registry was not: its tasks run on.
        let was_given_up =
            known.is_none() && hello.agent.is_some_and(|id| self.was_removed(id.number()));
        let id = match known {
            Some(id) => {
                self.return_agent(id, hello, effects);
                id
            }
            None => self.add_agent(hello, effects)?,
        };
        self.bind_key(id, hello, effects);
        effects.push(Effect::Agent(id, AgentOrder::Welcome));
        self.repeat_removals(id, effects);
        self.recover_frameworks(now, hello, effects);
        for task in &hello.tasks {
            self.enter_held(now, id, task, was_given_up, effects);
        }
        let has: BTreeSet<_> = hello.tasks.iter().map(|task| task.handle).collect();
        self.settle_missing(now, id, &has, effects);
        let why = "the agent came back without this task";
        self.lose_unreachable(id, Reason::AgentRestarted, why, effects);
        for task in &hello.tasks {
            self.answer(id, task.framework, &task.name, effects);
        }
        self.agent_is_accounted_for(id, effects);
        // Its machine may be another one now.
        self.inverse_offer_check.insert(id);
        self.go_on_draining(now, id, effects);
        // Draining may have shown that nothing is left, and ended it.
        if let Some(slot) = self.state.agents.slot(id) {
            self.refresh_lending(now, slot);
            self.end_lending(slot, effects);
        }
        // What it is may have changed even if no more of it is free.
        self.state.agents.mark_dirty(id);
        Ok(Reply::Agent(id))
    }

    fn add_agent(
        &mut self,
        hello: &AgentHello,
        effects: &mut Vec<Effect>,
    ) -> Result<AgentId, Refusal> {
        if self.state.agents.len() >= MAX_AGENTS {
            return Err(TOO_MANY);
        }
        // A removed agent keeps its id: its frameworks know it by that.
        let id = hello.agent.unwrap_or_else(|| AgentId::from_number(self.ids.give()));
        let kept = self.kept_of(id, hello);
        let (all, dynamic) = (kept.all().clone(), kept.dynamic());
        let standing = self.state.absent.remove(&id).unwrap_or_default();
        let known = KnownAgent::from(hello);
        let mut agent = Agent::unseen(id, known.clone());
        agent.node = Arc::new(self.node(hello));
        agent.total = hello.total.clone();
        agent.kept = kept;
        agent.connected = true;
        agent.start = start_of(hello);
        agent.standing = standing;
        self.state.agents.insert(agent).ok_or(TOO_MANY)?;
        self.kept_changed(&Parts::default(), &all);
        effects.push(Effect::Persist(Record::Agent(id, known)));
        self.forget_lost(id, Some(&hello.hostname), effects);
        if !dynamic.is_empty() {
            effects.push(Effect::Persist(Record::Reservations(id, dynamic)));
        }
        Ok(id)
    }

    pub(crate) fn restore_agent(
        &mut self,
        now: Time,
        id: AgentId,
        known: KnownAgent,
    ) -> Result<(), Refusal> {
        if !known.start.is_empty() {
            // Its later starts are recorded too, or it would not be known by this one some day.
            self.copied.insert(id, Copies::restored(&known));
        }
        let mut agent = Agent::unseen(id, known);
        agent.gone_since = Some(now);
        self.state.agents.insert(agent).ok_or(TOO_MANY)?;
        self.pending_reconciliation.missing_agents.insert(id);
        self.state.roles.await_tasks = true;
        self.deadlines.add(now + self.state.settings.agent_timeout, Deadline::Agent(id));
        Ok(())
    }

    fn return_agent(&mut self, id: AgentId, hello: &AgentHello, effects: &mut Vec<Effect>) {
        let offers: Vec<_> =
            self.state.agents.get(id).into_iter().flat_map(|agent| agent.offers.clone()).collect();
        self.rescind(&offers, "the agent has restarted", effects);
        self.state.agents.get(id).into_iter().for_each(|agent| self.state.losses.forget(agent));
        let has_changed_kind =
            self.state.agents.get(id).is_some_and(|agent| agent.lends_only != hello.lends_only);
        let node = Arc::new(self.node(hello));
        self.state.agents.update(id, |agent| {
            agent.connected = true;
            agent.gone_since = None;
            agent.last_heartbeat = None;
            agent.start = start_of(hello);
            agent.node = node;
            agent.total = hello.total.clone();
            agent.lends_only = hello.lends_only;
            agent.report = AgentReport::default();
            agent.reported = None;
            agent.derive();
        });
        self.change_kept(id, |kept| kept.configure(&hello.reserved));
        if has_changed_kind && self.postponed.is_none() {
            self.record_agent(id, effects);
        }
    }

    pub(crate) fn hold_for_task(&mut self, task: &Task) {
        let Some(holding) = self.holding_of(task) else { return };
        self.hold(holding, Holder::Task);
    }

    pub(crate) fn release_of_task(&mut self, task: &Task) {
        let Some(holding) = self.holding_of(task) else { return };
        self.release(holding, Holder::Task);
    }

    /// Where a task counts for its framework.
    pub(crate) fn seat_of(&self, task: &Task) -> Option<SeatSlot> {
        if task.is_orphan { None } else { self.seat_in(task.framework, task.role) }
    }

    fn holding_of<'a>(&self, task: &'a Task) -> Option<Holding<'a>> {
        let (seat, agent) = (self.seat_of(task), self.state.agents.slot(task.agent)?);
        let Task { role, account, revocable, shared_gpu, ref request, ref reserved, .. } = *task;
        let peaks = task.peaks();
        let resources = request;
        Some(Holding {
            seat,
            role,
            account,
            agent,
            resources,
            reserved,
            revocable,
            shared_gpu,
            peaks,
        })
    }

    pub(crate) fn agent_report(
        &mut self,
        now: Time,
        id: AgentId,
        mut report: AgentReport,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        let slot = self.state.agents.slot(id).ok_or(Refusal::UnknownAgent(id))?;
        let agent = self.state.agents.at(slot).ok_or(Refusal::UnknownAgent(id))?;
        let tasks = &mut self.state.tasks.by_handle;
        for handle in &agent.tasks {
            if let Some(task) = tasks.get_mut(handle) {
                task.usage = TaskUsage::default();
            }
        }
        let (mut used, mut peaks) =
            (Amounts::ZERO, Peaks::of(agent.held.amounts, Usage::default()));
        for (handle, usage) in std::mem::take(&mut report.tasks) {
            if let Some(task) = tasks.get_mut(&handle).filter(|task| task.agent == id) {
                if !task.state.is_terminal() {
                    used = used.minus(task.used()).plus(usage.usage.or(Amounts::ZERO));
                }
                let before = task.guaranteed_peaks();
                task.usage = usage;
                peaks = peaks.minus(before).plus(task.guaranteed_peaks());
            }
        }
        // What an executor is expected to use is for all that runs in it and is not measured by itself.
        for handle in &agent.tasks {
            let Some(Kind::In(executor)) = tasks.get(handle).map(|task| task.kind) else {
                continue;
            };
            let of = tasks.get(&executor).map_or(Usage::default(), |host| host.usage.forecast);
            let Some(task) = tasks.get_mut(handle) else { continue };
            if task.usage != TaskUsage::default() {
                continue;
            }
            let before = task.guaranteed_peaks();
            task.usage.forecast.cpus_milli = of.cpus_milli.map(|_| 0);
            task.usage.forecast.memory_milli_mib = of.memory_milli_mib.map(|_| 0);
            peaks = peaks.minus(before).plus(task.guaranteed_peaks());
        }
        report.task_totals.sort_unstable_by_key(|(handle, _)| *handle);
        for (handle, totals) in &mut report.task_totals {
            let Some(task) = tasks.get_mut(handle).filter(|task| task.agent == id) else {
                continue;
            };
            let Some(peak_mib) = &mut totals.peak_memory_mib else { continue };
            task.peak_memory_milli_mib = task.peak_memory_milli_mib.max((*peak_mib * 1e3) as u64);
            *peak_mib = task.peak_memory_milli_mib as f64 / 1e3;
        }
        let has_more_disk = |before: &AgentReport| {
            report.free_disk_mib > before.free_disk_mib || report.free_inodes > before.free_inodes
        };
        if self.state.agents.at(slot).is_some_and(|agent| has_more_disk(&agent.report)) {
            // A task may wait for that.
            self.state.agents.dirty.insert(slot);
        }
        self.state.agents.update_at(slot, |agent| {
            if report.owners.is_none() {
                report.owners = agent.report.owners.take();
                report.owner_waits = agent.report.owner_waits.take();
            }
            agent.report = report;
            agent.reported = Some(now);
            agent.used = used;
            agent.peaks = peaks;
            // An executor may come with a task.
            agent.is_full = agent.tasks.len() + 2 > MAX_TASKS_AN_AGENT;
            agent.derive();
        });
        if self.state.agents.at(slot).is_some_and(|agent| !agent.takes_work()) {
            self.rescind_all(id, "the agent accepts no new tasks", effects);
        }
        self.lending_changed(now, slot, effects);
        self.record_start(now, id, effects);
        Ok(Reply::Done)
    }

    pub(crate) fn agent_lending(
        &mut self,
        now: Time,
        id: AgentId,
        lending: bool,
        reason: String,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        let slot = self.state.agents.slot(id).ok_or(Refusal::UnknownAgent(id))?;
        self.state.agents.update_at(slot, |agent| {
            agent.report.lending = lending;
            agent.report.lending_reason = reason;
        });
        self.lending_changed(now, slot, effects);
        Ok(Reply::Done)
    }

    /// Brings an agent's lending up to date: takes offers back that stand on nothing now.
    pub(crate) fn lending_changed(&mut self, now: Time, agent: usize, effects: &mut Vec<Effect>) {
        self.refresh_lending(now, agent);
        let Some(agent) = self.state.agents.at(agent) else { return };
        let overdrawn = self.overdrawn_offers(agent);
        self.rescind(&overdrawn, "the owner of these resources needs them", effects);
    }

    pub(crate) fn rescind_all(&mut self, id: AgentId, why: &str, effects: &mut Vec<Effect>) {
        let offers: Vec<_> =
            self.state.agents.get(id).into_iter().flat_map(|agent| agent.offers.clone()).collect();
        self.rescind(&offers, why, effects);
    }

    pub(crate) fn agent_gone(
        &mut self,
        now: Time,
        id: AgentId,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        let since = self.silent_since(now, id);
        let was = self.state.agents.update(id, |agent| {
            let was = std::mem::replace(&mut agent.connected, false);
            if was {
                agent.gone_since = Some(since);
            }
            was
        });
        if was.ok_or(Refusal::UnknownAgent(id))? {
            self.rescind_all(id, "the agent does not answer", effects);
            self.check_inverse_offers(id);
            self.state.agents.slot(id).into_iter().for_each(|at| self.refresh_lending(now, at));
            self.deadlines.add(since + self.state.settings.agent_timeout, Deadline::Agent(id));
        }
        Ok(Reply::Done)
    }

    /// Removes an agent, and tells its frameworks why. Its tasks are lost; those of partition-aware
    /// frameworks are unreachable if the agent may return.
    pub(crate) fn give_up(
        &mut self,
        now: Time,
        id: AgentId,
        reason: Reason,
        may_return: bool,
        why: &str,
        effects: &mut Vec<Effect>,
    ) {
        let Some(agent) = self.state.agents.get(id) else { return };
        let tasks: Vec<_> = agent.tasks.iter().copied().collect();
        let mut reported = BTreeSet::new();
        for handle in tasks {
            let Some(task) = self.state.tasks.by_handle.get(&handle) else { continue };
            let owner = self.state.frameworks.get(&task.framework).filter(|_| !task.is_orphan);
            reported.extend(owner.map(|owner| owner.id));
            let may_run_on = may_return
                && task.state.holds_resources()
                && owner.is_some_and(|owner| owner.info.capabilities.partition_aware);
            if may_run_on && !task.kind.is_executor() {
                let is_killed = task.state == TaskState::Killing;
                self.unreachable.insert(task.framework, &task.name, id, is_killed);
            }
            let state = if may_run_on { TaskState::Unreachable } else { TaskState::Lost };
            self.lose(now, handle, state, reason, why, effects);
        }
        if self.pending_reconciliation.missing_agents.contains(&id) {
            // It has not returned since a restart. So any framework may have tasks there.
            let connected = self.state.frameworks.values().filter(|framework| framework.connected);
            reported.extend(connected.map(|framework| framework.id));
        }
        self.rescind_all(id, why, effects);
        effects.extend(reported.into_iter().map(|fw| {
            Effect::Framework(fw, FrameworkEvent::AgentLost { agent: id, reason: why.to_owned() })
        }));
        self.remove_agent(id, effects);
        self.note_removal(id.number(), effects);
        effects.push(Effect::Persist(Record::AgentRemoved(id)));
        self.agent_is_accounted_for(id, effects);
    }

    fn remove_agent(&mut self, id: AgentId, effects: &mut Vec<Effect>) {
        if let Some(slot) = self.state.agents.slot(id) {
            self.state.backfill.forget_agent(slot);
        }
        let Some(agent) = self.state.agents.remove(id) else { return };
        self.copied.remove(&id);
        self.state.losses.forget(&agent);
        self.forget_inverse_offers(id, effects);
        self.kept_changed(agent.kept.all(), &Parts::default());
        self.abandon(&agent.kept, id, effects);
        self.keep_standing(&agent, effects);
        if let Some(again) = agent.drain_again {
            self.deadlines.remove(again, Deadline::Drain(id));
        }
        for hides in Hides::ALL {
            let filters = agent.filters(hides);
            for seat in filters.seats().iter() {
                if let Some(seat) = self.state.seats.at_mut(SeatSlot(seat as u32)) {
                    seat.filters -= 1;
                }
            }
            if let Some(wake) = filters.wake() {
                self.deadlines.remove(wake, Deadline::Filters(id, hides));
            }
        }
    }

    /// Ends a task, or leaves it unreachable: no agent reports on it any more.
    pub(crate) fn lose(
        &mut self,
        now: Time,
        handle: TaskHandle,
        state: TaskState,
        reason: Reason,
        why: &str,
        effects: &mut Vec<Effect>,
    ) {
        let Some(task) = self.state.tasks.by_handle.get(&handle) else { return };
        let ended = task.unacknowledged.as_deref().filter(|last| last.state.is_terminal());
        let status = match ended {
            // Its end is known, and told for the last time: no agent waits for an acknowledgement.
            Some(ended) => TaskStatus { uuid: None, ..ended.clone() },
            None if task.state.is_terminal() => {
                TaskStatus::of(&task.name, Some(task.agent), task.state, Reason::None)
            }
            None => TaskStatus::of(&task.name, Some(task.agent), state, reason).saying(why),
        };
        self.settle(now, handle, TaskStatus { handle: Some(handle), ..status }, effects);
    }
}
