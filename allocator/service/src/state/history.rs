//! History for people: when agents and frameworks registered, the updates of each task, ended tasks
//! and frameworks. No decision uses it, so the core has none of it. The deciding thread fills it
//! from effects as they leave, with wall-clock times.

mod archived;
mod completed;
mod counts;
mod offers;
mod outcomes;
mod task_history;

pub use completed::EndedFramework;
pub use counts::Counts;
pub use offers::Offers;
pub use task_history::TaskHistory;

use crate::state::task_archive::Writer;
use crate::{config::history::Bounds, convert::agent::ReturnedTask};
use completed::EndedTasks;
use headroom_allocator_core::{
    command::{Command, FrameworkInfo},
    effect::{AgentOrder, Effect, Fact, FrameworkEvent, LaunchOrder},
    machine::{Machine, State},
    record::Record,
    roles::RoleSlot,
    tasks::{EndedTask, Task},
};
use headroom_server::clock::since_1970;
use headroom_server::lending_report::recorder::Recorder;
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    task_status::TaskStatus,
};
use offers::Answer;
use outcomes::Outcomes;
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

/// When an agent or a framework registered: milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default)]
pub struct Times {
    /// The first registration; none since this allocator started: absent.
    pub registered_ms: Option<u64>,
    /// The newest re-registration.
    pub reregistered_ms: Option<u64>,
    /// The end.
    pub unregistered_ms: Option<u64>,
}

impl Times {
    fn register(&mut self, now_ms: u64) {
        match self.registered_ms {
            None => self.registered_ms = Some(now_ms),
            Some(_) => self.reregistered_ms = Some(now_ms),
        }
    }
}

/// A framework as it described itself, and its times.
#[derive(Clone, Debug, Default)]
pub struct Known {
    pub info: Arc<FrameworkInfo>,
    pub times: Times,
}

/// An ended task.
#[derive(Clone, Debug)]
pub struct Ended {
    pub task: Arc<Task>,
    pub role: Arc<str>,
    pub task_history: Arc<TaskHistory>,
}

/// Counts that depend on the outcome of a command.
#[derive(Clone, Copy)]
pub(crate) struct PendingCounts {
    answer: Option<(FrameworkId, Answer)>,
    is_to_executor: bool,
}

/// The whole history. A copy shares its entries.
#[derive(Clone, Debug)]
pub struct History {
    tasks: BTreeMap<TaskHandle, Arc<TaskHistory>>,
    agents: BTreeMap<AgentId, Times>,
    frameworks: BTreeMap<FrameworkId, Known>,
    ended_frameworks: VecDeque<EndedFramework>,
    ended_tasks: EndedTasks,
    /// Ended tasks whose last update is not acknowledged.
    ending: BTreeMap<TaskHandle, Ended>,
    outcomes: Outcomes,
    bounds: Bounds,
    /// Event counters.
    pub counts: Counts,
    /// Offer counters of each framework.
    offers: BTreeMap<FrameworkId, Offers>,
    /// Takes the ended tasks of many days.
    past: Option<Writer>,
    /// Takes the ends of lent tasks.
    lending: Option<Recorder>,
}

impl History {
    /// As [`TaskHistory::task_id`].
    pub fn task_id(&self, launch: &Task) -> String {
        self.task_histories()
            .get(&launch.handle)
            .map_or_else(|| TaskHistory::default().task_id(launch), |known| known.task_id(launch))
    }

    pub fn new(bounds: Bounds) -> Self {
        Self {
            tasks: BTreeMap::new(),
            agents: BTreeMap::new(),
            frameworks: BTreeMap::new(),
            ended_frameworks: VecDeque::new(),
            ended_tasks: EndedTasks::new(bounds.tasks_a_framework),
            ending: BTreeMap::new(),
            outcomes: Outcomes::default(),
            bounds,
            counts: Counts::default(),
            offers: BTreeMap::new(),
            past: None,
            lending: None,
        }
    }

    /// Has all ends written down.
    pub fn write_to(&mut self, past: Writer) {
        self.past = Some(past);
    }

    /// Has the ends of lent tasks counted in the lending report.
    pub fn report_lending_to(&mut self, lending: Recorder) {
        self.lending = Some(lending);
    }

    /// Takes in the frameworks and agents of the registry.
    pub fn restore<'a>(&mut self, records: impl IntoIterator<Item = &'a Record>) {
        for record in records {
            if let Record::Agent(id, _) = record {
                self.agents.entry(*id).or_default();
            }
            // What was removed is in no registry, so no time is needed.
            self.record(record, 0);
        }
    }

    /// A term begins: agents will describe their tasks again.
    pub(crate) fn begin_term(&mut self) {
        self.tasks.clear();
        self.ending.clear();
    }

    /// An agent describes a task that it had before.
    pub(crate) fn add_returned(&mut self, handle: TaskHandle, returned: ReturnedTask) {
        let task_history = Arc::make_mut(self.tasks.entry(handle).or_default());
        task_history.gpus = returned.gpus;
        if let Some(status) = returned.status.filter(|_| task_history.statuses.is_empty()) {
            task_history.add(&status);
        }
        task_history.since_ms = returned.since_ms;
        if let Some(about) = returned.about {
            task_history.about.get_or_insert(about);
        }
    }

    /// Counts a command before its decision.
    pub(crate) fn count_command(&mut self, machine: &Machine, command: &Command) -> PendingCounts {
        self.counts.command(machine, command);
        PendingCounts {
            answer: Answer::of(machine, command),
            is_to_executor: matches!(command, Command::ToExecutor { .. }),
        }
    }

    /// Counts the outcome.
    pub(crate) fn count_outcome(&mut self, pending: PendingCounts, done: bool) {
        if let Some((framework, answer)) = pending.answer.filter(|_| done) {
            self.offers.entry(framework).or_default().answered(answer);
        }
        if pending.is_to_executor {
            self.counts.told_executor(done);
        }
    }

    /// Remembers an effect that leaves. Updates get the details that only the history has. The tasks of a
    /// framework that `is_job` are not archived: their job has their attempts.
    pub(crate) fn observe(
        &mut self,
        machine: &Machine,
        effect: &mut Effect,
        now_ms: u64,
        is_job: impl Fn(FrameworkId) -> bool,
    ) {
        self.counts.effect(effect);
        match effect {
            Effect::Persist(record) => self.record(record, now_ms),
            Effect::Agent(agent, order) => self.order(machine, *agent, order, now_ms),
            Effect::Framework(framework, event) => self.event(*framework, event, now_ms),
            Effect::Note(Fact::Ended(ended)) => {
                for ended in archived::tasks_of(ended) {
                    self.counts.over(&ended.status);
                    self.outcomes.add(&ended);
                }
                self.write_down(ended, is_job(ended.task.framework), now_ms);
                self.ends(ended, now_ms);
            }
            Effect::Note(Fact::Stored(_) | Fact::Returned(_)) => {}
            Effect::Note(Fact::Updated(_, status)) => self.updated(status, now_ms),
            Effect::Note(Fact::Forgotten(handle)) => self.forgotten(*handle),
        }
    }

    fn write_down(&self, ended: &EndedTask, is_job: bool, now_ms: u64) {
        let archive = if is_job { None } else { self.past.as_ref() };
        let lending = if ended.task.revocable { self.lending.as_ref() } else { None };
        if archive.is_none() && lending.is_none() {
            return;
        }
        let mut removed = self.ended_frameworks.iter().rev();
        let removed = removed.find(|known| known.id == ended.task.framework);
        let removed = removed.map(|removed| &*removed.known.info);
        let row = archived::describe(ended, removed, &self.task_history(ended.task.handle), now_ms);
        if let (Some(lending), Some(reading)) = (lending, archived::last_reading(ended, &row)) {
            lending.add(vec![reading]);
        }
        if let Some(archive) = archive {
            archive.add(row);
        }
    }

    fn record(&mut self, record: &Record, now_ms: u64) {
        match record {
            Record::Framework(id, info) => {
                self.frameworks.entry(*id).or_default().info = Arc::new((**info).clone());
            }
            Record::FrameworkRemoved(id) => self.framework_ends(*id, now_ms),
            Record::AgentRemoved(id) => _ = self.agents.remove(id),
            Record::LostAgent(agent, Some(known)) => {
                let hostname = &known.hostname;
                tracing::warn!(%agent, hostname, "the node is lost: its agent has not answered within `agent_timeout`");
            }
            Record::Agent(..)
            | Record::Role { .. }
            | Record::RoleReset(_)
            | Record::Quota(..)
            | Record::QuotaRemoved(_)
            | Record::Reservations(..)
            | Record::LostAgent(..)
            | Record::Removing(..)
            | Record::Standing(..)
            | Record::Limit { .. }
            | Record::Lending(..)
            | Record::Maintenance(..)
            | Record::Removed(_)
            | Record::Closing(..)
            | Record::Credential(..)
            | Record::Grant(..)
            | Record::PersonUid(..)
            | Record::Revocation(..)
            | Record::Secret(..)
            | Record::Job(..) => {}
        }
    }

    fn order(&mut self, machine: &Machine, agent: AgentId, order: &AgentOrder, now_ms: u64) {
        match order {
            AgentOrder::Welcome => {
                self.counts.welcomed(self.agents.contains_key(&agent));
                self.agents.entry(agent).or_default().register(now_ms);
            }
            AgentOrder::Launch(order) => self.launched(machine, order),
            AgentOrder::LaunchGroup(orders) => {
                orders.iter().for_each(|order| self.launched(machine, order));
            }
            AgentOrder::Heartbeat(_)
            | AgentOrder::Promote { .. }
            | AgentOrder::Kill { .. }
            | AgentOrder::ToExecutor { .. }
            | AgentOrder::DestroyVolume { .. }
            | AgentOrder::Acknowledge { .. }
            | AgentOrder::Dismiss(_) => {}
        }
    }

    fn launched(&mut self, machine: &Machine, order: &LaunchOrder) {
        // It may have ended while its order waited for a commit.
        let is_there = machine.state().tasks.by_handle.contains_key(&order.handle);
        if let Some(about) =
            crate::convert::task_metadata::within(&order.payload).filter(|_| is_there)
        {
            let task_history = Arc::make_mut(self.tasks.entry(order.handle).or_default());
            task_history.about.get_or_insert(about);
        }
    }

    fn event(&mut self, framework: FrameworkId, event: &mut FrameworkEvent, now_ms: u64) {
        match event {
            FrameworkEvent::Subscribed { .. } => {
                self.frameworks.entry(framework).or_default().times.register(now_ms);
            }
            FrameworkEvent::Offers(offers) => {
                self.offers.entry(framework).or_default().sent += offers.len() as u64;
            }
            FrameworkEvent::Rescind { .. } => {
                self.offers.entry(framework).or_default().rescinded += 1;
            }
            FrameworkEvent::Update(status) => self.updated(status, now_ms),
            FrameworkEvent::EndStream { .. }
            | FrameworkEvent::InverseOffers(_)
            | FrameworkEvent::RescindInverse(_)
            | FrameworkEvent::Operation(_)
            | FrameworkEvent::AgentLost { .. }
            | FrameworkEvent::ExecutorEnded { .. }
            | FrameworkEvent::LostElsewhere { .. }
            | FrameworkEvent::FromExecutor { .. } => {}
        }
    }

    fn updated(&mut self, status: &mut TaskStatus, now_ms: u64) {
        if status.timestamp_ms == 0 {
            status.timestamp_ms = now_ms;
        }
        let Some(handle) = status.handle else { return };
        if status.reason.is_answer() {
            self.tasks
                .get(&handle)
                .into_iter()
                .for_each(|task_history| task_history.complete(status));
        } else {
            Arc::make_mut(self.tasks.entry(handle).or_default()).add(status);
        }
    }

    fn forgotten(&mut self, handle: TaskHandle) {
        self.tasks.remove(&handle);
        if let Some(ended) = self.ending.remove(&handle)
            && self.knows_framework(ended.task.framework)
        {
            self.ended_tasks.add(ended);
        }
    }

    fn ends(&mut self, ended: &Arc<EndedTask>, now_ms: u64) {
        let handle = ended.task.handle;
        let last = self.tasks.get(&handle).and_then(|history| history.statuses.last());
        if last.is_none_or(|last| last.state != ended.status.state) {
            // Its framework got TASK_LOST, so nobody receives this update.
            self.updated(&mut TaskStatus::clone(&ended.status), now_ms);
        }
        let (task, task_history) = (Arc::clone(&ended.task), self.task_history(handle));
        let role = Arc::clone(&ended.role);
        self.ending.insert(handle, Ended { task, role, task_history });
    }

    fn framework_ends(&mut self, id: FrameworkId, now_ms: u64) {
        self.offers.remove(&id);
        let Some(mut known) = self.frameworks.remove(&id) else { return };
        known.times.unregistered_ms = Some(now_ms);
        self.ended_frameworks.push_back(EndedFramework { id, known });
        if self.ended_frameworks.len() > self.bounds.frameworks
            && let Some(oldest) = self.ended_frameworks.pop_front()
        {
            self.ended_tasks.forget(oldest.id);
        }
    }

    fn knows_framework(&self, id: FrameworkId) -> bool {
        self.frameworks.contains_key(&id)
            || self.ended_frameworks.iter().any(|ended| ended.id == id)
    }

    fn task_history(&self, handle: TaskHandle) -> Arc<TaskHistory> {
        self.tasks.get(&handle).cloned().unwrap_or_default()
    }

    /// The histories of all present tasks, ordered by handle.
    pub const fn task_histories(&self) -> &BTreeMap<TaskHandle, Arc<TaskHistory>> {
        &self.tasks
    }

    /// The outcomes of a framework's offers.
    pub fn offers(&self, id: FrameworkId) -> Offers {
        self.offers.get(&id).copied().unwrap_or_default()
    }

    pub fn framework(&self, id: FrameworkId) -> Option<&Known> {
        self.frameworks.get(&id)
    }

    /// The name of a framework, also of an ended one.
    pub fn framework_name(&self, id: FrameworkId) -> String {
        let ended =
            || self.ended_frameworks.iter().find(|ended| ended.id == id).map(|ended| &ended.known);
        let known = self.framework(id).or_else(ended);
        known.map_or_else(|| "?".to_owned(), |known| known.info.name.clone())
    }

    /// Ended frameworks, the oldest first.
    pub fn ended_frameworks(&self) -> impl Iterator<Item = &EndedFramework> {
        self.ended_frameworks.iter()
    }

    pub fn agent(&self, id: AgentId) -> Times {
        self.agents.get(&id).copied().unwrap_or_default()
    }

    /// Ended tasks, the oldest first.
    pub fn ended_tasks(&self) -> impl DoubleEndedIterator<Item = &Ended> {
        self.ended_tasks.all()
    }

    /// How tasks ended, by their names.
    pub const fn outcomes(&self) -> &Outcomes {
        &self.outcomes
    }

    /// That of an active or ended task.
    pub fn find_task_history(&self, handle: TaskHandle) -> Option<&Arc<TaskHistory>> {
        self.tasks.get(&handle).or_else(|| Some(&self.find_ended(handle)?.task_history))
    }

    /// An ended task, acknowledged or not.
    pub fn find_ended(&self, handle: TaskHandle) -> Option<&Ended> {
        let ended = || self.ended_tasks.all().rev().find(|ended| ended.task.handle == handle);
        self.ending.get(&handle).or_else(ended)
    }
}

pub fn role_name(state: &State, slot: RoleSlot) -> Arc<str> {
    Arc::clone(&state.roles.get(slot).name)
}

/// Milliseconds since 1970.
pub fn now_ms() -> u64 {
    headroom_types::time::millis(since_1970())
}
