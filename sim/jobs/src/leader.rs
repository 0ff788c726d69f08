//! The allocator of one term: the real core and job table, connected as in its `driver`.

mod controllers;

pub(crate) use controllers::IS_TRACED;

use crate::{Planted, Violation};
use controllers::Session;
use headroom_allocator::{
    job_table::{JobTable, Submission},
    jobs::{changes, describe},
};
use headroom_allocator_core::{
    command::{Caller, Command},
    effect::{AgentOrder, Effect, FrameworkEvent},
    ids::{AgentId, FrameworkId, TaskHandle},
    machine::{Machine, Refusal, Reply, Settings, State},
    record::Record,
    tasks::TaskStatus,
    time::Time,
};
use headroom_proto::v1;
use std::{collections::BTreeMap, time::Duration};

/// Agents count as lost after this silence.
pub(crate) const AGENT_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug)]
pub(crate) struct Leader {
    pub(crate) machine: Machine,
    pub(crate) jobs: JobTable,
    /// Those that have passed the gate, and are on their way.
    pub(crate) orders: Vec<(AgentId, AgentOrder)>,
    /// It dies after so many more calls of controllers: the records of the last one are durable, and its orders are lost.
    pub(crate) calls_left: Option<usize>,
    pub(crate) now: Duration,
    /// As the allocator's history, which adds a task's last check to the core's answers.
    pub(crate) newest: BTreeMap<TaskHandle, TaskStatus>,
    registry: BTreeMap<String, Vec<u8>>,
    sessions: BTreeMap<FrameworkId, Session>,
    feeds: BTreeMap<FrameworkId, Vec<FrameworkEvent>>,
    last_session: u64,
    pub(crate) planted: Option<Planted>,
    disk: Disk,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Disk {
    Free,
    /// The next commit fails, and ends the term.
    Full,
    /// That has happened.
    KnownFull,
}

impl Leader {
    pub(crate) fn new(epoch: u32, planted: Option<Planted>) -> Self {
        let settings = Settings { agent_timeout: AGENT_TIMEOUT, ..Settings::default() };
        Self {
            machine: Machine::new(settings, epoch),
            jobs: JobTable::default(),
            orders: Vec::new(),
            calls_left: None,
            now: Duration::ZERO,
            newest: BTreeMap::new(),
            registry: BTreeMap::new(),
            sessions: BTreeMap::new(),
            feeds: BTreeMap::new(),
            last_session: 0,
            planted,
            disk: Disk::Free,
        }
    }

    /// The one that begins with what is durable.
    pub(crate) fn successor(&self, now: Duration) -> Result<Self, Violation> {
        let records = self.registry.iter().map(|(key, value)| Record::read(key, value));
        let records: Vec<_> = records.collect::<Result<_, _>>().map_err(Violation::refused)?;
        let mut next = Self::new(self.machine.epoch() + 1, self.planted);
        (next.now, next.registry) = (now, self.registry.clone());
        next.machine.restore(Time::ZERO + now, records.clone()).map_err(Violation::refused)?;
        let jobs =
            JobTable::restore(next.machine.state(), &records, "root", now.as_millis() as u64);
        (next.jobs, next.disk) = (jobs.map_err(Violation::refused)?, self.disk);
        if next.disk == Disk::KnownFull {
            next.decide(Command::RegistryWritable(false)).map_err(Violation::refused)?;
        }
        Ok(next)
    }

    pub(crate) fn is_dead(&self) -> bool {
        self.calls_left == Some(0)
    }

    pub(crate) fn set_full(&mut self, is_full: bool) {
        let before =
            std::mem::replace(&mut self.disk, if is_full { Disk::Full } else { Disk::Free });
        if before == Disk::KnownFull {
            let _ = self.decide(Command::RegistryWritable(true));
        }
    }

    pub(crate) const fn fail_commit(&mut self) {
        (self.disk, self.calls_left) = (Disk::KnownFull, Some(0));
    }

    pub(crate) fn decide(&mut self, command: Command) -> Result<Reply, Refusal> {
        let forgets = self.planted == Some(Planted::NothingStored)
            && matches!(command, Command::UpdateFramework { .. });
        let mut effects = Vec::new();
        let reply = self.machine.decide(Time::ZERO + self.now, command, &mut effects);
        self.pass(effects, forgets).and(reply)
    }

    /// With one commit.
    pub(crate) fn decide_all(&mut self, commands: Vec<Command>) -> Result<(), Refusal> {
        let (now, mut effects) = (Time::ZERO + self.now, Vec::new());
        let result = commands
            .into_iter()
            .try_for_each(|it| self.machine.decide(now, it, &mut effects).map(drop));
        self.pass(effects, false).and(result)
    }

    /// Commits the records among the effects of a decision, and carries out the others.
    fn pass(&mut self, mut effects: Vec<Effect>, forgets: bool) -> Result<(), Refusal> {
        self.jobs.set_read_only(self.disk == Disk::KnownFull);
        self.jobs.observe(self.machine.state(), &mut effects, self.now.as_millis() as u64);
        if self.disk == Disk::Full && effects.iter().any(|it| matches!(it, Effect::Persist(_))) {
            self.fail_commit();
        }
        if self.disk == Disk::KnownFull && self.is_dead() {
            return Err(Refusal::RegistryReadOnly);
        }
        let loses_attempts = self.planted == Some(Planted::AttemptsNotStored);
        let is_lost =
            |record: &Record| forgets || loses_attempts && record.key().starts_with("job_attempts");
        effects.retain(|effect| !matches!(effect, Effect::Persist(record) if is_lost(record)));
        self.carry_out(effects);
        Ok(())
    }

    fn carry_out(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Persist(record) => match record.value() {
                    Some(value) => _ = self.registry.insert(record.key(), value),
                    None => _ = self.registry.remove(&record.key()),
                },
                Effect::Agent(agent, order) if !self.is_dead() => self.orders.push((agent, order)),
                Effect::Framework(id, mut event) => {
                    if let FrameworkEvent::Update(status) = &mut event {
                        self.complete(status);
                    }
                    self.feeds.entry(id).or_default().push(event);
                }
                Effect::Agent(..) | Effect::Note(_) => {}
            }
        }
    }

    fn complete(&mut self, status: &mut TaskStatus) {
        let Some(handle) = status.handle else { return };
        if !status.reason.is_answer() {
            self.newest.insert(handle, status.clone());
        } else if let Some(newest) = self.newest.get(&handle) {
            (status.check, status.container) = (newest.check, newest.container.clone());
        }
    }

    /// As `headroom job run`: the client subscribes with the job, and leaves.
    pub(crate) fn submit(
        &mut self,
        framework: v1::FrameworkInfo,
    ) -> Result<FrameworkId, Violation> {
        let change = describe(framework).map_err(Violation::refused)?;
        let stored =
            self.store(|state, jobs| changes::submit(state, jobs, change, Submission::default()));
        stored.map_err(Violation::refused)
    }

    /// Stores a description, and leaves the job to its next controller.
    pub(crate) fn store(
        &mut self,
        change: impl FnOnce(&State, &mut JobTable) -> Result<changes::Change, Refusal>,
    ) -> Result<FrameworkId, Refusal> {
        let change = change(self.machine.state(), &mut self.jobs)?;
        let caller = self.subscribe(change)?;
        self.decide(Command::FrameworkGone(caller))?;
        self.sessions.remove(&caller.framework);
        Ok(caller.framework)
    }

    fn subscribe(&mut self, (framework, info): changes::Change) -> Result<Caller, Refusal> {
        self.last_session += 1;
        let session = self.last_session;
        let unread = framework.and_then(|id| self.feeds.get(&id)).map_or(0, Vec::len);
        match self.decide(Command::Subscribe { framework, info, suppressed: vec![], session })? {
            Reply::Framework(framework) => {
                self.feeds.entry(framework).or_default().drain(..unread);
                Ok(Caller { framework, session })
            }
            other => Err(Refusal::Invalid(format!("{other:?}"))),
        }
    }
}
