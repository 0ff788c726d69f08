//! The allocator of one term: the real core and job engine, connected as in its `driver`.

mod planted;

use crate::{Planted, Violation, agent::Agent};
use headroom_allocator_core::{
    command::Command,
    effect::{AgentOrder, Effect, Fact},
    machine::{Machine, Refusal, Reply, Settings},
    record::Record,
};
use headroom_allocator_service::jobs::{Core, Jobs, submission};
use headroom_authorization::Principal;
use headroom_jobs::{
    context::Now,
    engine::{Returned, Viewer},
    limits::Limits,
};
use headroom_proto::v1;
use headroom_types::{
    ids::{AgentId, FrameworkId},
    time::{Time, millis},
};
use std::{
    collections::BTreeMap,
    fmt::Debug,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

/// Agents count as lost after this silence.
pub(crate) const AGENT_TIMEOUT: Duration = Duration::from_secs(15);
/// How often in one step the jobs answer the offers that their requests have led to.
const MAX_ROUNDS: usize = 4;

/// Whether the engine's commands and the exits of tasks are printed.
pub(crate) static IS_TRACED: AtomicBool = AtomicBool::new(false);

#[derive(Debug)]
pub(crate) struct Leader {
    pub(crate) machine: Machine,
    pub(crate) jobs: Jobs,
    /// Those that have passed the gate, and are on their way.
    pub(crate) orders: Vec<(AgentId, AgentOrder)>,
    /// It dies after so many more steps or commands of the engine. The orders of its last commit are lost, and for
    /// every other leader so are the records.
    pub(crate) calls_left: Option<usize>,
    pub(crate) now: Duration,
    pub(crate) planted: Option<Planted>,
    pub(crate) setup: Setup,
    registry: BTreeMap<String, Vec<u8>>,
    disk: Disk,
    has_lost_commit: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Disk {
    Free,
    /// The next commit fails, and ends the term.
    Full,
    /// That has happened.
    KnownFull,
}

/// What all leaders of a run share.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Setup {
    pub(crate) limits: Limits,
    /// What the wall clock adds to the simulated time.
    pub(crate) clock_offset_ms: u64,
}

impl Setup {
    fn at(&self, now: Duration) -> Now {
        Now { time: Time::ZERO + now, unix_ms: millis(now) + self.clock_offset_ms }
    }
}

fn trace(now: Duration, machine: &Machine, what: &dyn Debug) {
    if IS_TRACED.load(Ordering::Relaxed) {
        println!("{now:?} leader {} {what:?}", machine.epoch());
    }
}

impl Leader {
    pub(crate) fn first(planted: Option<Planted>) -> Result<Self, Violation> {
        Self::restore(1, Duration::ZERO, BTreeMap::new(), planted, Setup::default())
    }

    fn restore(
        epoch: u32,
        now: Duration,
        registry: BTreeMap<String, Vec<u8>>,
        planted: Option<Planted>,
        setup: Setup,
    ) -> Result<Self, Violation> {
        let records = registry.iter().map(|(key, value)| Record::read(key, value));
        let records: Vec<_> = records.collect::<Result<_, _>>().map_err(Violation::refused)?;
        let fair_preemption = planted != Some(Planted::NoPreemption);
        let settings =
            Settings { agent_timeout: AGENT_TIMEOUT, fair_preemption, ..Settings::default() };
        let mut machine = Machine::new(settings, epoch);
        machine.restore(Time::ZERO + now, records.clone()).map_err(Violation::refused)?;
        let jobs =
            Jobs::restore(setup.at(now), machine.state(), &records, epoch.into(), setup.limits);
        Ok(Self {
            machine,
            jobs: jobs.map_err(Violation::refused)?,
            orders: Vec::new(),
            calls_left: None,
            now,
            planted,
            setup,
            registry,
            disk: Disk::Free,
            has_lost_commit: false,
        })
    }

    /// The one that begins with what is durable.
    pub(crate) fn successor(&self, now: Duration) -> Result<Self, Violation> {
        let epoch = self.machine.epoch() + 1;
        let mut next = Self::restore(epoch, now, self.registry.clone(), self.planted, self.setup)?;
        next.disk = self.disk;
        if next.disk == Disk::KnownFull {
            next.decide(Command::RegistryWritable(false)).map_err(Violation::refused)?;
        }
        if next.planted == Some(Planted::Hasty) {
            planted::give_up_launches(&mut next.jobs.engine, self.setup.at(now), &next.machine);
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
        self.disk = Disk::KnownFull;
        self.calls_left = Some(0);
        self.has_lost_commit = true;
    }

    pub(crate) fn decide(&mut self, command: Command) -> Result<Reply, Refusal> {
        let command = planted::misread(self.planted, &self.machine, command);
        self.change(|_, core| core.machine.decide(core.now.time, command, core.effects))
    }

    /// Makes one decision, with one commit.
    pub(crate) fn change<R>(
        &mut self,
        change: impl FnOnce(&mut Jobs, &mut Core<'_>) -> Result<R, Refusal>,
    ) -> Result<R, Refusal> {
        let now = self.setup.at(self.now);
        let mut effects = Vec::new();
        self.jobs.engine.set_read_only(self.disk == Disk::KnownFull);
        let mut core = Core { now, machine: &mut self.machine, effects: &mut effects };
        let result = change(&mut self.jobs, &mut core);
        if self.planted == Some(Planted::NodesNotRecognized) {
            planted::rename_nodes(&mut effects);
        }
        self.jobs.observe(now, &self.machine, &mut effects);
        self.commit(effects).and(result)
    }

    /// Registers an agent, and gives the engine what that knows of its tasks.
    pub(crate) fn hello(&mut self, agent: &mut Agent) -> Result<AgentId, Refusal> {
        self.change(|jobs, core| {
            let id = match core.machine.decide(core.now.time, agent.hello(), core.effects)? {
                Reply::Agent(id) => id,
                other => return Err(Refusal::Invalid(format!("{other:?}"))),
            };
            for (handle, task) in &agent.tasks {
                let returned = Returned {
                    framework: task.held.framework,
                    handle: *handle,
                    agent: id,
                    since_ms: None,
                    newest: task.newest.as_ref(),
                };
                jobs.engine.returned(core.now, core.machine, returned);
            }
            Ok(id)
        })
    }

    /// Makes offers, and gives the jobs the turns that are due.
    pub(crate) fn run(&mut self) {
        for round in 0..MAX_ROUNDS {
            if self.is_dead() {
                return;
            }
            if !self.settle() && round > 0 {
                break;
            }
            // Offers have no records.
            let _ = self.change(|_, core| {
                core.machine.make_offers(core.now.time, core.effects);
                Ok(())
            });
        }
        // An idle engine has no commands, and its leader must die all the same.
        self.calls_left = self.calls_left.map(|left| left.saturating_sub(1));
        self.jobs.engine.take_changed();
        self.jobs.requests.clear();
    }

    /// Returns whether there was a turn.
    fn settle(&mut self) -> bool {
        let mut effects = Vec::new();
        let mut core = Core {
            now: self.setup.at(self.now),
            machine: &mut self.machine,
            effects: &mut effects,
        };
        let has_decided = self.jobs.settle(&mut core, |machine, command| {
            trace(self.now, machine, command);
            self.calls_left = self.calls_left.map(|left| left.saturating_sub(1));
            !planted::withholds(self.planted, self.now, machine, command)
        });
        self.has_lost_commit |= self.is_dead() && self.machine.epoch().is_multiple_of(2);
        // Nobody waits for an answer.
        let _ = self.commit(effects);
        has_decided
    }

    /// Commits the records among the effects that the engine has observed, and carries out the others.
    fn commit(&mut self, mut effects: Vec<Effect>) -> Result<(), Refusal> {
        self.jobs.engine.save(&mut effects);
        if self.disk == Disk::Full && effects.iter().any(|it| matches!(it, Effect::Persist(_))) {
            self.fail_commit();
        }
        if self.has_lost_commit {
            return Err(Refusal::RegistryReadOnly);
        }
        for effect in effects {
            match effect {
                Effect::Persist(record) if planted::loses(self.planted, &record) => {}
                Effect::Persist(record) => match record.value() {
                    Some(value) => _ = self.registry.insert(record.key(), value),
                    None => _ = self.registry.remove(&record.key()),
                },
                Effect::Agent(agent, order) if !self.is_dead() => self.orders.push((agent, order)),
                Effect::Note(Fact::Ended(ended)) => trace(self.now, &self.machine, &ended.status),
                Effect::Agent(..) | Effect::Framework(..) | Effect::Note(_) => {}
            }
        }
        Ok(())
    }

    /// All users are operators, so nothing but the resolver keeps them from each other's jobs.
    pub(crate) fn viewer(&self, user: &str) -> Viewer {
        let name = if self.planted == Some(Planted::SharedNames) { "root" } else { user };
        Viewer { name: name.to_owned(), proved: String::new(), principal: Principal::Operator }
    }

    /// Creates or updates a job, and returns its framework.
    pub(crate) fn submit(
        &mut self,
        user: &str,
        framework: v1::FrameworkInfo,
    ) -> Result<FrameworkId, Violation> {
        let submission = submission::of_framework(self.viewer(user).name, framework)
            .map_err(Violation::refused)?;
        let number =
            self.change(|jobs, core| jobs.submit(core, submission)).map_err(Violation::refused)?;
        let framework = self.jobs.engine.job(number).and_then(|job| job.framework);
        framework.ok_or_else(|| Violation::refused(format!("job {number} has no framework")))
    }
}
