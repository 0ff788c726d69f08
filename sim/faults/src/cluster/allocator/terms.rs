//! How an allocator begins and ends its terms, and writes its records.

use super::{Allocator, Answer, Isolation, Process, Store, Streams};
use crate::cluster::{
    candidate::{Candidate, News},
    connection::Side,
    ensemble_line::{Answer as Answered, Wire},
    environment::{Environment, Happening, Who},
    fault::Fault,
    journal::Entry,
    planted::Planted,
};
use headroom_allocator_core::{
    command::Command,
    epoch::Epoch,
    gate::Gate,
    losses::LossLimit,
    machine::{Machine, Settings},
    record::Record,
};
use headroom_types::time::Time;
use std::time::Duration;

/// Within this time one agent is declared lost. By default it is longer, and agents whose state directories are
/// lost would outlast the simulation.
const LOSS_WINDOW: Duration = Duration::from_secs(60);
/// A deposed allocator enters the election again after this time.
const RETRY_MS: u64 = 500;

impl Allocator {
    /// A step ends; an allocator that is down may start.
    pub(crate) fn step(&mut self, env: &mut Environment) {
        let Some(process) = &mut self.process else {
            if env.now >= self.starts_at {
                self.start(env);
            }
            return;
        };
        process.gate.end_step(&mut process.leaving);
        let tries_again = process.is_read_only && process.writing.is_none();
        let _ = self.decide(env, Command::Step, |_| None);
        self.deliver(env);
        if tries_again {
            self.write(env, Vec::new());
        }
        if self.is_isolated(env) {
            self.stand_down(env, "no agent reaches it");
        }
    }

    /// Whether another allocator should lead, because no agent reaches this one.
    fn is_isolated(&mut self, env: &Environment) -> bool {
        let (Some(process), Store::Ensemble(_)) = (&self.process, &self.store) else {
            return false;
        };
        let agents = &process.machine.state().agents;
        let agents = (agents.len(), agents.iter().filter(|agent| agent.connected).count());
        let now = env.moment(self.number);
        // The others may be down; then it soon leads again.
        self.planted != Some(Planted::LeadsWithoutAgents)
            && self.isolation.ends_term(now, agents, true)
    }

    fn start(&mut self, env: &mut Environment) {
        match &mut self.store {
            // On a full disk it is tried again in the next step.
            Store::Disk(registry) => {
                if let Ok(epoch) = registry.begin_epoch() {
                    let records = registry.records();
                    self.lead(env, epoch, records);
                }
            }
            Store::Ensemble(candidate) => {
                if candidate.is_none() {
                    let agent_timeout = Duration::from_millis(env.options.agent_timeout_ms);
                    self.isolation = Isolation::new(agent_timeout / 2);
                }
                if candidate.as_ref().is_none_or(|candidate| candidate.is_over) {
                    env.last_session += 1;
                    let wire = Wire::new(env.last_session, self.planted);
                    *candidate = Some(Box::new(Candidate::enter(wire)));
                    self.go_on(env);
                }
            }
        }
    }

    fn lead(&mut self, env: &mut Environment, epoch: Epoch, records: Vec<Record>) {
        let settings = Settings {
            offer_timeout: Duration::from_millis(env.options.offer_timeout_ms),
            agent_timeout: Duration::from_millis(env.options.agent_timeout_ms),
            agent_losses: LossLimit { window: LOSS_WINDOW, ..LossLimit::default() },
            ..Settings::default()
        };
        let mut machine = Machine::new(settings, epoch);
        let restored = machine.restore(Time::from_millis(env.now), records);
        restored.expect("the core takes back what it made durable");
        env.note(Entry::AllocatorStarts { allocator: self.number, epoch: epoch.number });
        env.leads(self.number);
        self.process = Some(Process {
            machine,
            gate: Gate::default(),
            leaving: Vec::new(),
            agents: Streams::default(),
            frameworks: Streams::default(),
            writing: None,
            wakes_at: None,
            is_read_only: false,
        });
        self.isolation.begin_term();
        self.list(env);
        self.deliver(env);
    }

    /// The session with the ensemble, if it has one.
    pub(crate) fn wire(&self) -> Option<&Wire> {
        match &self.store {
            Store::Ensemble(Some(candidate)) => Some(&candidate.wire),
            _ => None,
        }
    }

    /// Takes an answer of the ensemble.
    pub(crate) fn answered(
        &mut self,
        env: &mut Environment,
        session: u64,
        request: u64,
        answer: Answered,
    ) {
        if let Some(wire) = self.wire().filter(|wire| wire.number == session) {
            wire.answer(request, answer);
            self.go_on(env);
        }
    }

    /// Goes on with what it does at the ensemble. A leader whose lease has ended is none any more.
    pub(crate) fn go_on(&mut self, env: &mut Environment) {
        let Store::Ensemble(Some(candidate)) = &mut self.store else { return };
        let now = env.moment(self.number);
        match candidate.go_on(now, env.options.part_bytes) {
            None => {}
            Some(News::Leads(epoch, records)) => self.lead(env, epoch, records),
            Some(News::Committed) => {
                self.wrote(env, true);
                self.deliver(env);
            }
            Some(News::Deposed) => self.stand_down(env, "another one may lead"),
        }
    }

    /// Ends the term. The allocator says nothing more, and enters the election again.
    fn stand_down(&mut self, env: &mut Environment, why: &'static str) {
        if let Store::Ensemble(Some(candidate)) = &mut self.store {
            candidate.leave();
        }
        self.starts_at = env.now + RETRY_MS;
        self.ends(env, why, 1_000);
    }

    /// Ends its process, if it has one. Its clients notice that within `notice_ms`.
    fn ends(&mut self, env: &mut Environment, why: &'static str, notice_ms: u64) {
        let Some(process) = self.process.take() else { return };
        env.dies(self.number, why);
        for connection in process.agents.connections().chain(process.frameworks.connections()) {
            env.break_off(connection, notice_ms);
        }
    }

    /// The process dies. If the power fails, the disk may lose unsynced writes.
    pub(crate) fn die(&mut self, env: &mut Environment, why: &'static str, power_fails: bool) {
        match &mut self.store {
            Store::Disk(registry) => {
                let Some(process) = &mut self.process else { return };
                let records = process.writing.take().map(|(_, records)| records);
                registry.die(&mut env.seed, &records.unwrap_or_default(), power_fails);
                if let Some(mut fate) = env.strikes(Fault::RegistryLost) {
                    let has_copy = fate.below(2) == 0;
                    registry.lose(has_copy);
                    env.note(Entry::RegistryLost { has_copy });
                }
            }
            Store::Ensemble(candidate) => *candidate = None,
        }
        self.ends(env, why, 1_000);
        let longest_ms = if env.one_in(4) { 120_000 } else { 5_000 };
        self.starts_at = env.now + env.seed.between(0, longest_ms);
    }

    /// The process ends in the middle of this write.
    pub(crate) fn die_writing(&mut self, env: &mut Environment, write: u64) {
        let writing = self.process.as_ref().and_then(|process| process.writing.as_ref());
        if writing.is_some_and(|(number, _)| *number == write) {
            let power_fails = env.strikes(Fault::PowerFails).is_some();
            self.die(env, "it is writing to its registry", power_fails);
        }
    }

    /// The process is stopped for a while.
    pub(crate) fn pause(&self, env: &mut Environment, ms: u64) {
        let process = self.process.iter();
        let connections = process.flat_map(|process| {
            process.agents.connections().chain(process.frameworks.connections())
        });
        env.stop(Who::Allocator(self.number), ms, connections);
    }

    /// After the last fault the allocator starts at once.
    pub(crate) fn heal(&mut self, now: u64) {
        self.starts_at = self.starts_at.min(now);
    }

    /// Starts a write to the registry.
    pub(super) fn write(&mut self, env: &mut Environment, records: Vec<Record>) {
        let Some(process) = &mut self.process else { return };
        self.last_write += 1;
        let done = env.now + env.seed.between(1, env.options.write_ms);
        if let Some(mut fate) = env.strikes(Fault::WriteKills) {
            let dies = fate.between(env.now, done);
            env.plan(dies, Happening::DiesWriting(self.number, self.last_write));
        }
        let records = match &mut self.store {
            Store::Disk(_) => {
                env.plan(done, Happening::Written(self.last_write));
                records
            }
            Store::Ensemble(candidate) => {
                candidate.iter_mut().for_each(|candidate| candidate.commit(&records));
                Vec::new()
            }
        };
        process.writing = Some((self.last_write, records));
        self.go_on(env);
    }

    /// The disk has done what it was given in this write.
    pub(crate) fn written(&mut self, env: &mut Environment, write: u64) {
        let Store::Disk(registry) = &mut self.store else { return };
        let writing = self.process.as_ref().and_then(|process| process.writing.as_ref());
        let Some((_, records)) = writing.filter(|(number, _)| *number == write) else { return };
        let is_done = registry.commit(records).is_ok();
        self.wrote(env, is_done);
        self.deliver(env);
    }

    /// A write has ended.
    fn wrote(&mut self, env: &mut Environment, is_done: bool) {
        let Some(process) = &mut self.process else { return };
        process.writing = None;
        let was_read_only = std::mem::replace(&mut process.is_read_only, !is_done);
        if is_done {
            process.gate.committed(&mut process.leaving);
            if was_read_only {
                let _ = self.decide(env, Command::RegistryWritable(true), |_| None);
            }
        } else if !was_read_only {
            self.end_term(env);
        }
    }

    /// A commit has failed. Nothing is undone: all streams end, and the core restarts from the durable
    /// records.
    fn end_term(&mut self, env: &mut Environment) {
        let (Some(process), Store::Disk(registry)) = (&mut self.process, &self.store) else {
            return;
        };
        env.note(Entry::TermEnds);
        for answer in process.gate.abandon() {
            if let Answer::Refuse(connection, _) = answer {
                env.hang_up(connection);
            }
        }
        process.leaving.clear();
        let streams = process.agents.connections().chain(process.frameworks.connections());
        streams.for_each(|connection| env.close(connection, Side::Allocator));
        (process.agents, process.frameworks) = Default::default();
        let (now, term) = (Time::from_millis(env.now), process.machine.term());
        let next = process.machine.next_term(now, term, registry.records());
        process.machine = next.expect("the core takes back what it made durable");
        let _ = self.decide(env, Command::RegistryWritable(false), |_| None);
        self.list(env);
    }
}
