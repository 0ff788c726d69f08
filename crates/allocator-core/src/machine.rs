//! The only place where state changes: `apply(now, command, effects)`.

mod access_changes;
mod accounts;
mod cloned_agents;
mod deadline;
mod demand;
pub mod draining;
pub mod entry;
mod executors;
mod holdings;
pub mod invariants;
mod inventory;
pub mod launch;
mod lending;
mod lent_sizes;
mod limits;
mod lost_agents;
mod maintenance;
mod membership;
mod offers;
mod placement;
mod prefetch;
mod reconciliation;
pub mod reservations;
pub mod restore;
mod roles;
mod schedule;
mod seats;
mod status;
mod subscription;
mod writable;

pub use crate::model::{
    reply::{Refusal, Reply},
    settings::Settings,
    state::State,
};

use crate::{
    collections::slots::SlotSet,
    machine::{
        cloned_agents::Copied,
        deadline::{Deadline, Deadlines},
        offers::Outbox,
        placement::Picks,
        writable::Postponed,
    },
    model::{
        command::Command, effect::Effect, epoch::Epoch,
        pending_reconciliation::PendingReconciliation, unreachable::Unreachable,
    },
    policy::{fairness::Orders, overcommit::STALE_STEPS, schedule::Cursor},
};
use headroom_types::{
    ids::{AgentId, FrameworkId, Ids, TaskHandle},
    resources::Amounts,
    time::Time,
};
use std::{collections::BTreeSet, time::Duration};

/// How long a declined or expired offer is not made again, unless the framework says (Mesos: 5 s).
pub const DEFAULT_REFUSAL: Duration = Duration::from_secs(5);

/// Each step re-examines this many agents, round-robin. It is a safety net: resources that a missed
/// event left unoffered are found within `agents / RECHECKED_PER_STEP` steps.
pub const RECHECKED_PER_STEP: usize = 16;

/// The core: state, and the one way to change it.
#[derive(Clone, Debug)]
pub struct Machine {
    pub(crate) state: State,
    pub(crate) epoch: Epoch,
    pub(crate) ids: Ids,
    pub(crate) deadlines: Deadlines,
    /// Whose turn it is, for promised and for lent resources.
    pub(crate) orders: Orders,
    /// Seats with wants that have not been matched with agents yet.
    pub(crate) unplaced: SlotSet,
    /// Seats with a gang that waits.
    pub(crate) gangs: SlotSet,
    /// Agents whose free resources a quota guarantee withheld, and the smallest surplus at that
    /// time.
    pub(crate) kept_back: SlotSet,
    pub(crate) kept_back_at: Amounts,
    pub(crate) outbox: Outbox,
    pub(crate) picks: Picks,
    pub(crate) pending_reconciliation: PendingReconciliation,
    /// A step has ended, and its plan follows the next offers.
    pub(crate) is_plan_due: bool,
    /// For guaranteed and for lent resources.
    pub(crate) cursors: [Cursor; 2],
    /// Until when lent tasks are packed tightly.
    pub(crate) packs_until: Time,
    /// What use counts for now, compared with that at time zero.
    pub(crate) use_weight: f64,
    /// The agent whose tasks are next to be checked for their run time.
    pub(crate) next_timed: usize,
    pub(crate) unreachable: Unreachable,
    /// Draining agents on which something has ended.
    pub(crate) draining_check: BTreeSet<AgentId>,
    /// Agents with maintenance ahead, whose frameworks may need an inverse offer.
    pub(crate) inverse_offer_check: BTreeSet<AgentId>,
    /// While the registry cannot be written.
    pub(crate) postponed: Option<Box<Postponed>>,
    /// Removed agents and frameworks of a registry that was lost. Their ids alone don't tell.
    pub(crate) removed: BTreeSet<u64>,
    pub(crate) copied: Copied,
    /// Where the next step continues the round of [`RECHECKED_PER_STEP`].
    next_sweep: usize,
}

impl Machine {
    /// An empty cluster. `epoch` is larger than any before it on the same registry.
    #[must_use]
    pub fn new(settings: Settings, epoch: impl Into<Epoch>) -> Self {
        let epoch = epoch.into();
        Self {
            state: State { settings, ..State::default() },
            epoch,
            ids: Ids::new(epoch.number),
            deadlines: Deadlines::default(),
            orders: Orders::default(),
            unplaced: SlotSet::default(),
            gangs: SlotSet::default(),
            kept_back: SlotSet::default(),
            kept_back_at: Amounts::ZERO,
            outbox: Outbox::default(),
            picks: Picks::default(),
            pending_reconciliation: PendingReconciliation::default(),
            is_plan_due: false,
            cursors: Default::default(),
            packs_until: Time::ZERO,
            use_weight: 1.0,
            next_timed: 0,
            unreachable: Unreachable::default(),
            draining_check: BTreeSet::new(),
            inverse_offer_check: BTreeSet::new(),
            postponed: None,
            removed: BTreeSet::new(),
            copied: Copied::default(),
            next_sweep: 0,
        }
    }

    /// Changes the state by `command`, makes the offers that are possible now, and appends what has
    /// to be done to `effects`, in order.
    ///
    /// # Errors
    /// The command was refused: it has changed nothing. Deadlines that were due have still run.
    pub fn apply(
        &mut self,
        now: Time,
        command: Command,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        let reply = self.decide(now, command, effects);
        self.make_offers(now, effects);
        reply
    }

    /// As [`Machine::apply`] without offers: for batches, after which [`Machine::make_offers`]
    /// weighs all that they freed and asked for together.
    ///
    /// # Errors
    /// As [`Machine::apply`].
    pub fn decide(
        &mut self,
        now: Time,
        command: Command,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        let before = effects.len();
        self.state.now = now;
        self.run_deadlines(now, effects);
        let reply = match self.postponed.is_some() && self.needs_record(&command) {
            true => Err(Refusal::RegistryReadOnly),
            false => self.dispatch(now, command, effects),
        };
        self.end_drains(now, effects);
        self.make_inverse_offers(now, effects);
        self.assert_invariants(now);
        debug_assert!(
            self.postponed.is_none()
                || !effects[before..].iter().any(|effect| matches!(effect, Effect::Persist(_))),
            "something was decided that needs a record, and the registry can't be written"
        );
        reply
    }

    /// In debug builds, everywhere the core runs.
    pub(crate) fn assert_invariants(&self, now: Time) {
        if cfg!(debug_assertions)
            && let Err(violation) = self.check(now)
        {
            panic!("an invariant is broken: {violation}");
        }
    }

    fn dispatch(
        &mut self,
        now: Time,
        command: Command,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Refusal> {
        match command {
            Command::AgentHello(hello) => {
                self.agent_hello(now, &self.with_known_frameworks(hello), effects)
            }
            Command::AgentReport(id, report) => self.agent_report(now, id, *report, effects),
            Command::AgentLending { agent: id, lending: on, reason: why } => {
                self.agent_lending(now, id, on, why, effects)
            }
            Command::VolumeRemoved(agent, name) => self.volume_removed(agent, &name, effects),
            Command::AgentGone(id) => self.agent_gone(now, id, effects),
            Command::AgentHeartbeat(id, number) => self.agent_heartbeat(now, id, number, effects),
            Command::LaunchesStored(agent, tasks) => self.launches_stored(agent, &tasks, effects),
            Command::Status { agent, task, status } => {
                self.status(now, agent, task, *status, effects)
            }
            Command::NewestState { agent, task, state } => {
                self.newest_state(now, agent, task, state, effects)
            }
            Command::Subscribe { framework: id, info, suppressed, session } => {
                self.subscribe(id, info, &suppressed, session, effects)
            }
            Command::UpdateFramework { caller, info, suppressed } => {
                self.update_framework(caller, info, &suppressed, effects)
            }
            Command::FrameworkGone(caller) => self.framework_gone(now, caller, effects),
            Command::Unregister(caller) => {
                self.caller(caller)?;
                self.teardown(caller.framework, effects)
            }
            Command::Teardown(id) => self.teardown(id, effects),
            Command::Want(caller, wants) => self.want(now, caller, wants, None),
            Command::WantGang { caller, wants, gang } => self.want(now, caller, wants, Some(&gang)),
            Command::Accept { caller, offers, actions, refusal } => {
                self.accept(now, caller, &offers, actions, refusal, effects)
            }
            Command::Promote { caller, offers, promotion, refusal } => {
                self.promote(now, caller, &offers, promotion, refusal, effects)
            }
            Command::Resize(caller, name, size) => self.resize(now, caller, &name, size, effects),
            Command::ResizeLent { task, size, promised_memory_milli_mib } => {
                Ok(self.resize_lent(now, task, size, promised_memory_milli_mib, effects))
            }
            Command::HandOver(caller, name) => self.hand_over(caller, &name, effects),
            Command::Decline { caller, offers, refusal } => {
                self.decline(now, caller, &offers, refusal)
            }
            Command::Revive(caller, roles) => self.revive(caller, &roles),
            Command::Suppress(caller, roles) => self.suppress(caller, &roles),
            Command::Kill { caller, task: name, agent, grace } => {
                self.kill(caller, &name, agent, grace, effects)
            }
            Command::Acknowledge { caller, task: name, uuid } => {
                self.acknowledge(caller, &name, uuid, effects)
            }
            Command::Reconcile(caller, names) => self.reconcile(caller, names, effects),
            Command::AcknowledgeOperation { caller, operation: id, uuid } => {
                self.acknowledge_operation(caller, &id, uuid)
            }
            Command::ReconcileOperations(caller, named) => {
                self.reconcile_operations(caller, &named, effects)
            }
            Command::ToExecutor { caller, agent, executor: id, data } => {
                self.tell_executor(caller, agent, &id, &data, effects)
            }
            Command::FromExecutor { agent, executor, data } => {
                self.executor_says(agent, executor, data, effects)
            }
            Command::EndExecutor { caller, agent, executor: id } => {
                self.end_executor(caller, agent, &id, effects)
            }
            Command::Access(change) => self.change_access(change, effects),
            Command::OperatorKill(task, grace) => self.operator_kill(task, grace, effects),
            Command::SetRole { role: name, weight_milli: weight, opportunistic, gpu_shares } => {
                self.set_role(&name, weight, opportunistic, gpu_shares, effects)
            }
            Command::ResetRole(name) => self.reset_role(&name, effects),
            Command::SetQuota(name, quota) => self.set_quotas(&[(name, quota)], None, effects),
            Command::SetQuotas { quotas, only_if } => self.set_quotas(&quotas, only_if, effects),
            Command::SetLimit(scope, limit) => self.set_limit(now, scope, limit, effects),
            Command::SetLending(scope, mode) => self.set_lending(now, scope, mode, effects),
            Command::SetWeights(weights) => self.set_weights(&weights, effects),
            Command::Reserve(agent, operation) => self.reserve(agent, &operation, effects),
            Command::Deactivate(agent) => self.deactivate(now, agent, effects),
            Command::Drain(agent, drain) => self.drain(now, agent, drain, effects),
            Command::Reactivate(agent) => self.reactivate(now, agent, effects),
            Command::MarkGone(agent) => self.mark_gone(now, agent, effects),
            Command::SetSchedule(windows) => self.set_schedule(windows, effects),
            Command::StartMaintenance(machines) => self.start_maintenance(now, &machines, effects),
            Command::StopMaintenance(machines) => self.stop_maintenance(&machines, effects),
            Command::AnswerInverse { caller, offers: ids, answer, refusal } => {
                self.answer_inverse(now, caller, &ids, answer, refusal)
            }
            Command::RegistryWritable(writable) => self.registry_writable(now, writable, effects),
            Command::Step => self.step(now, effects),
            Command::Move(task) => {
                self.end_task(task, None, headroom_types::task_status::Reason::Preempted, effects);
                Ok(Reply::Done)
            }
            Command::WorkSaved(task) => Ok(self.work_saved(task)),
            Command::RestoreProgress { task, ran, unsaved } => {
                Ok(self.restore_progress(task, ran, unsaved))
            }
            Command::Uploading(agent, is_uploading) => Ok(self.set_uploading(agent, is_uploading)),
            Command::HasOnlyCopy(agent, has_one) => Ok(self.set_only_copy(agent, has_one)),
            Command::Wake => Ok(Reply::Done),
        }
    }

    fn run_deadlines(&mut self, now: Time, effects: &mut Vec<Effect>) {
        self.expire_offers(now, effects);
        while let Some(due) = self.deadlines.pop_due(now) {
            match due {
                Deadline::Filters(agent, hides) => self.filters_due(now, agent, hides),
                Deadline::Framework(id) => self.framework_overdue(now, id, effects),
                Deadline::Agent(id) => self.agent_overdue(now, id, effects),
                Deadline::UnknownAgents => self.unknown_agents_overdue(effects),
                Deadline::Losses => self.declare_lost(now, effects),
                Deadline::Feedback(id) => self.feedback_due(now, id, effects),
                Deadline::InverseOffers(id) => self.check_inverse_offers(id),
                Deadline::Drain(id) => self.go_on_draining(now, id, effects),
            }
        }
    }

    fn teardown(&mut self, id: FrameworkId, effects: &mut Vec<Effect>) -> Result<Reply, Refusal> {
        if !self.state.frameworks.contains_key(&id) {
            return Err(Refusal::UnknownFramework(id));
        }
        self.end_framework(id, effects);
        Ok(Reply::Done)
    }

    fn step(&mut self, now: Time, effects: &mut Vec<Effect>) -> Result<Reply, Refusal> {
        self.state.ledger.account(self.state.agents.sums());
        let fresh = u64::try_from((self.state.settings.step * STALE_STEPS).as_nanos());
        let oldest = now.as_nanos().saturating_sub(fresh.unwrap_or(u64::MAX));
        for agent in self.state.agents.lending_on_old_reports(Time::from_nanos(oldest)) {
            self.lending_changed(now, agent, effects);
        }
        self.age_accounts();
        self.end_packing(now);
        self.kill_overtime_tasks(now, effects);
        self.is_plan_due = true;
        self.next_sweep = self.state.agents.mark_some_dirty(self.next_sweep, RECHECKED_PER_STEP);
        Ok(Reply::Done)
    }

    /// When [`Command::Wake`] is due, if nothing else comes before.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Time> {
        let offers = self.state.offers.next_expiry().map(|(when, _)| when);
        offers.into_iter().chain(self.deadlines.next()).min()
    }

    /// All there is to read.
    #[must_use]
    pub const fn state(&self) -> &State {
        &self.state
    }

    /// The settings it was made with.
    #[must_use]
    pub const fn settings(&self) -> &Settings {
        &self.state.settings
    }

    /// The epoch that orders to agents carry.
    #[must_use]
    pub const fn epoch(&self) -> u32 {
        self.epoch.number
    }

    /// All launches until now have a lower handle, also those that only an agent knows. No later one has.
    #[must_use]
    pub const fn next_handle(&self) -> TaskHandle {
        TaskHandle::from_number(self.ids.upcoming())
    }

    /// That epoch, and since when the registry is complete.
    #[must_use]
    pub const fn term(&self) -> Epoch {
        self.epoch
    }
}
