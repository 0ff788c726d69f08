//! The allocator of one term: the real core and the real keepers, connected as in its `jobs/session.rs`.

use crate::{Planted, Violation};
use headroom_allocator::jobs::{Call, Keeper, Now, describe};
use headroom_core::{
    command::{Caller, Command, ExpectedAgent, FrameworkInfo},
    effect::{AgentOrder, Effect, FrameworkEvent},
    ids::{AgentId, FrameworkId, TaskHandle},
    machine::{Machine, Refusal, Reply, Settings},
    record::Record,
    tasks::{Reason, TaskState, TaskStatus},
    time::Time,
};
use headroom_proto::v1;
use std::{
    collections::BTreeMap,
    fmt::Debug,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

/// Agents count as lost after this silence.
pub(crate) const AGENT_TIMEOUT: Duration = Duration::from_secs(15);
/// Whether all that keepers hear and call is printed.
pub(crate) static IS_TRACED: AtomicBool = AtomicBool::new(false);

#[derive(Debug)]
struct Session {
    keeper: Keeper,
    began: Duration,
}

#[derive(Debug)]
pub(crate) struct Leader {
    pub(crate) machine: Machine,
    /// Those that have passed the gate, and are on their way.
    pub(crate) orders: Vec<(AgentId, AgentOrder)>,
    /// It dies after so many more calls of keepers: the records of the last one are durable, and its orders are lost.
    pub(crate) calls_left: Option<usize>,
    pub(crate) now: Duration,
    /// As the allocator's history, which adds a task's last check to the core's answers.
    pub(crate) newest: BTreeMap<TaskHandle, TaskStatus>,
    registry: BTreeMap<String, Vec<u8>>,
    sessions: BTreeMap<FrameworkId, Session>,
    feeds: BTreeMap<FrameworkId, Vec<FrameworkEvent>>,
    last_session: u64,
    planted: Option<Planted>,
}

impl Leader {
    pub(crate) fn new(epoch: u32, planted: Option<Planted>) -> Self {
        let settings = Settings { agent_timeout: AGENT_TIMEOUT, ..Settings::default() };
        Self {
            machine: Machine::new(settings, epoch),
            orders: Vec::new(),
            calls_left: None,
            now: Duration::ZERO,
            newest: BTreeMap::new(),
            registry: BTreeMap::new(),
            sessions: BTreeMap::new(),
            feeds: BTreeMap::new(),
            last_session: 0,
            planted,
        }
    }

    /// The one that begins with what is durable.
    pub(crate) fn successor(&self, now: Duration) -> Result<Self, Violation> {
        let records = self.registry.iter().map(|(key, value)| Record::read(key, value));
        let records: Vec<_> = records.collect::<Result<_, _>>().map_err(Violation::refused)?;
        let mut next = Self::new(self.machine.epoch() + 1, self.planted);
        (next.now, next.registry) = (now, self.registry.clone());
        next.machine.restore(Time::ZERO + now, records).map_err(Violation::refused)?;
        Ok(next)
    }

    pub(crate) fn is_dead(&self) -> bool {
        self.calls_left == Some(0)
    }

    pub(crate) fn decide(&mut self, command: Command) -> Result<Reply, Refusal> {
        let forgets = self.planted == Some(Planted::NothingStored)
            && matches!(command, Command::UpdateFramework { .. });
        let mut effects = Vec::new();
        let reply = self.machine.decide(Time::ZERO + self.now, command, &mut effects);
        effects.retain(|effect| !(forgets && matches!(effect, Effect::Persist(_))));
        self.carry_out(effects);
        reply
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
        let (id, info) = describe(self.machine.state(), framework).map_err(Violation::refused)?;
        let caller = self.subscribe(id, info)?;
        self.decide(Command::FrameworkGone(caller)).map_err(Violation::refused)?;
        self.sessions.remove(&caller.framework);
        Ok(caller.framework)
    }

    fn subscribe(
        &mut self,
        framework: Option<FrameworkId>,
        info: FrameworkInfo,
    ) -> Result<Caller, Violation> {
        self.last_session += 1;
        let session = self.last_session;
        if let Some(id) = framework {
            self.feeds.remove(&id);
        }
        match self.decide(Command::Subscribe { framework, info, suppressed: vec![], session }) {
            Ok(Reply::Framework(framework)) => Ok(Caller { framework, session }),
            other => Err(Violation::refused(format!("{other:?}"))),
        }
    }

    /// Gives each keeper the turn that is due.
    pub(crate) fn run(&mut self) -> Result<(), Violation> {
        let away = self.machine.state().frameworks.values().filter(|known| !known.connected);
        for (id, info) in away.map(|known| (known.id, known.info.clone())).collect::<Vec<_>>() {
            let keeper =
                Keeper::new(id, &info, self.last_session + 1).map_err(Violation::refused)?;
            self.subscribe(Some(id), keeper.info().clone())?;
            self.sessions.insert(id, Session { keeper, began: self.now });
        }
        let mut sessions = std::mem::take(&mut self.sessions);
        for (id, session) in &mut sessions {
            let events = self.feeds.remove(id).unwrap_or_default();
            if !events.is_empty() || self.now >= session.began + session.keeper.next_turn() {
                self.turn(session, events)?;
            }
        }
        sessions.retain(|_, session| !session.keeper.has_ended());
        self.sessions = sessions;
        let mut effects = Vec::new();
        self.machine.make_offers(Time::ZERO + self.now, &mut effects);
        self.carry_out(effects);
        Ok(())
    }

    fn turn(
        &mut self,
        session: &mut Session,
        events: Vec<FrameworkEvent>,
    ) -> Result<(), Violation> {
        let time = self.now.saturating_sub(session.began);
        let id = session.keeper.caller().framework;
        events.iter().for_each(|event| self.trace(id, event));
        let sight = session.keeper.question(time).map(|asked| asked.answer(self.machine.state()));
        let now = Now { time, unix_ms: self.now.as_millis() as u64 };
        for call in session.keeper.turn(now, events, sight).map_err(Violation::refused)? {
            let Call::Core(command) = call else { continue };
            if self.is_dead() || self.is_sabotaged(&command) {
                continue;
            }
            self.trace(id, &command);
            self.calls_left = self.calls_left.map(|left| left - 1);
            let is_told = matches!(
                *command,
                Command::Acknowledge { .. } | Command::Resize(..) | Command::OperatorKill(..)
            );
            let is_handover = matches!(*command, Command::HandOver(..));
            match self.decide(*command) {
                // The task has begun to exit. The session ends, and the next one begins with what is stored.
                Err(_) if is_handover => {
                    let gone = self.decide(Command::FrameworkGone(session.keeper.caller()));
                    return gone.map(drop).map_err(Violation::refused);
                }
                Err(refusal) if !is_told => return Err(Violation::refused(refusal)),
                _ => {}
            }
        }
        Ok(())
    }

    fn trace(&self, id: FrameworkId, what: &dyn Debug) {
        if IS_TRACED.load(Ordering::Relaxed) {
            println!("{:?} leader {} {id} {what:?}", self.now, self.machine.epoch());
        }
    }

    /// Whether a planted fault has taken the call's place.
    fn is_sabotaged(&mut self, command: &Command) -> bool {
        match (self.planted, command) {
            (Some(Planted::Hasty), Command::Reconcile(caller, names))
                if self.machine.epoch() > 1 =>
            {
                let lost = |(name, _): &(String, ExpectedAgent)| {
                    let lost = TaskStatus::of(name, None, TaskState::Lost, Reason::Reconciliation);
                    FrameworkEvent::Update(lost)
                };
                self.feeds.entry(caller.framework).or_default().extend(names.iter().map(lost));
                true
            }
            (Some(Planted::NoKills), Command::Kill { .. })
            | (Some(Planted::NoResizes), Command::Resize(..)) => true,
            _ => false,
        }
    }
}
