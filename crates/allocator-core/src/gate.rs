//! Nothing leaves before it is durable.
//!
//! The core decides, the gate holds, a writer commits. Each command's records enter the open batch;
//! a batch is committed as a whole while the next one fills (group commit). Effects and answers
//! rest on the records of their own command, and on every pending record about an agent, a
//! framework or a role that they go to or name. They leave when these are durable, and later
//! effects for the same receiver wait behind them. All others leave at once: a slow disk delays
//! only what rests on it.
//!
//! What may crash where, and what each side then believes:
//!
//! | the allocator dies | registry | agents and frameworks |
//! |---|---|---|
//! | before the commit | lacks the command | received nothing; the caller gets no answer |
//! | during the commit | has all of the batch or none | received nothing; the caller asks again |
//! | after it, before the effects leave | has everything | reconnect, receive the current state |
//! | after they left | has everything | know it too |
//!
//! An accepted launch rests on its agent: the answer leaves when the agent has stored the orders
//! ([`launches`]).
//!
//! A commit that fails ends the term: nothing of the batch has left, so nothing has to be undone.
//! The machine is built again from the durable records, as after a crash
//! ([`crate::machine::Machine::next_term`]).

mod dependencies;
mod launches;

pub use launches::MAX_STORING_STEPS;

use crate::model::{command::Command, effect::Effect, record::Record};
use dependencies::Subjects;
use launches::Launches;
use std::collections::BTreeMap;

/// Effects and answers that may wait. At this bound nothing more is decided until the commit ends.
pub const MAX_WAITING: usize = 65_536;

/// What leaves. `A` is an answer to a caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Leaving<A> {
    /// An effect; a record that leaves is durable.
    Effect(Effect),
    /// An answer.
    Answer(A),
}

/// The pending records that the answer and the effects of a command rest on, beside its own. Valid
/// until the gate is called again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ticket {
    answer: Stage,
    effects: Stage,
    /// The answer waits until the agents have stored the launches.
    awaits_launches: bool,
}

/// How far the newest record is that something rests on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    #[default]
    Durable,
    Committing,
    Open,
}

/// Records that become durable together, and what waits for them.
#[derive(Debug)]
struct Batch<A> {
    /// By key: the newest counts.
    records: BTreeMap<String, Record>,
    about: Subjects,
    /// To whom something here goes.
    receivers: Subjects,
    waiting: Vec<Leaving<A>>,
}

impl<A> Default for Batch<A> {
    fn default() -> Self {
        let (about, receivers) = Default::default();
        Self { records: BTreeMap::new(), about, receivers, waiting: Vec::new() }
    }
}

impl<A> Batch<A> {
    fn holds(&self, effect: &Effect) -> bool {
        match effect {
            Effect::Persist(_) => false,
            // History sees one order of everything.
            Effect::Note(_) => !self.waiting.is_empty(),
            Effect::Agent(agent, order) => {
                self.receivers.has_agent(*agent)
                    || self.about.has_agent(*agent)
                    || self.about.are_in_order(order)
            }
            Effect::Framework(framework, event) => {
                self.receivers.has_framework(*framework)
                    || self.about.has_framework(*framework)
                    || self.about.are_in_event(event)
            }
        }
    }

    fn add(&mut self, leaving: Leaving<A>) {
        if let Leaving::Effect(effect) = &leaving {
            self.receivers.add_receiver(effect);
        }
        self.waiting.push(leaving);
    }
}

/// Holds effects and answers back until their records are durable.
#[derive(Debug)]
pub struct Gate<A> {
    committing: Option<Batch<A>>,
    open: Batch<A>,
    launches: Launches<A>,
}

impl<A> Default for Gate<A> {
    fn default() -> Self {
        Self { committing: None, open: Batch::default(), launches: Launches::default() }
    }
}

impl<A> Gate<A> {
    /// The records that the answer to a command will rest on. Ask before the command is decided:
    /// even a refusal ("there is no such framework") may speak of a pending record.
    #[must_use]
    pub fn ask(&self, command: &Command) -> Ticket {
        // Other commands only repeat launches: an agent that returns gets them after its answer.
        let awaits_launches = matches!(command, Command::Accept { .. });
        if self.is_idle() {
            return Ticket { awaits_launches, ..Ticket::default() };
        }
        let effects = self.newest(|batch| batch.about.are_in_inventory(command));
        let answer = self.newest(|batch| batch.about.are_in_command(command));
        Ticket { answer, effects, awaits_launches }
    }

    /// A reader of the whole state rests on every pending record.
    #[must_use]
    pub fn ask_all(&self) -> Ticket {
        let answer = match (self.open.records.is_empty(), &self.committing) {
            (false, _) => Stage::Open,
            (true, Some(_)) => Stage::Committing,
            (true, None) => Stage::Durable,
        };
        Ticket { answer, ..Ticket::default() }
    }

    /// The job engine's decisions rest on every pending record: those of exits come before their acknowledgements.
    #[must_use]
    pub fn ask_for_effects(&self) -> Ticket {
        Ticket { effects: self.ask_all().answer, ..Ticket::default() }
    }

    /// Takes what one command decided, in order. What may leave now is appended to `leaving`.
    pub fn pass(
        &mut self,
        ticket: Ticket,
        effects: &mut Vec<Effect>,
        answer: Option<A>,
        leaving: &mut Vec<Leaving<A>>,
    ) {
        // The orders rest on the same records as the answer. So these are durable when an agent has
        // stored an order.
        let answer = match answer {
            Some(answer) if ticket.awaits_launches => self.launches.hold(answer, effects),
            answer => answer,
        };
        let from = leaving.len();
        self.pass_records(ticket, effects, answer, leaving);
        self.launches.release(from, leaving);
    }

    fn pass_records(
        &mut self,
        ticket: Ticket,
        effects: &mut Vec<Effect>,
        answer: Option<A>,
        leaving: &mut Vec<Leaving<A>>,
    ) {
        let mut own = Stage::Durable;
        for effect in &*effects {
            if let Effect::Persist(record) = effect {
                self.open.about.add(record);
                self.open.records.insert(record.key(), record.clone());
                own = Stage::Open;
            }
        }
        if self.is_idle() {
            leaving.extend(effects.drain(..).map(Leaving::Effect));
            leaving.extend(answer.map(Leaving::Answer));
            return;
        }
        let mut last = own.max(ticket.answer);
        for effect in effects.drain(..) {
            let stage = own.max(ticket.effects).max(self.newest(|batch| batch.holds(&effect)));
            last = last.max(stage);
            self.put(stage, Leaving::Effect(effect), leaving);
        }
        // An answer follows the effects of its command.
        if let Some(answer) = answer {
            self.put(last, Leaving::Answer(answer), leaving);
        }
    }

    /// The records to commit next, all or none; `None` while a commit is under way or nothing is to
    /// be written.
    pub fn next_commit(&mut self) -> Option<Vec<Record>> {
        if self.committing.is_some() || self.open.records.is_empty() {
            return None;
        }
        let mut batch = std::mem::take(&mut self.open);
        let records = std::mem::take(&mut batch.records);
        self.committing = Some(batch);
        Some(records.into_values().collect())
    }

    /// The commit under way has ended well: appends what waited for it to `leaving`.
    pub fn committed(&mut self, leaving: &mut Vec<Leaving<A>>) {
        let from = leaving.len();
        leaving.extend(self.committing.take().into_iter().flat_map(|batch| batch.waiting));
        self.launches.release(from, leaving);
    }

    /// A step has ended: appends answers that waited for an agent through [`MAX_STORING_STEPS`].
    pub fn end_step(&mut self, leaving: &mut Vec<Leaving<A>>) {
        self.launches.end_step(leaving);
    }

    /// The term ends. Gives back the answers that waited: their commands were not done.
    pub fn abandon(&mut self) -> Vec<A> {
        let batches = self.committing.take().into_iter().chain([std::mem::take(&mut self.open)]);
        let waiting = batches.flat_map(|batch| batch.waiting);
        let answers = waiting.filter_map(|leaving| match leaving {
            Leaving::Answer(answer) => Some(answer),
            Leaving::Effect(_) => None,
        });
        answers.chain(self.launches.abandon()).collect()
    }

    /// Takes out the answers that shall wait no longer.
    pub fn let_go(&mut self, mut which: impl FnMut(&A) -> bool) -> Vec<A> {
        let mut gone = Vec::new();
        for batch in self.committing.iter_mut().chain([&mut self.open]) {
            let released = batch
                .waiting
                .extract_if(.., |one| matches!(one, Leaving::Answer(answer) if which(answer)));
            gone.extend(released.filter_map(|one| match one {
                Leaving::Answer(answer) => Some(answer),
                Leaving::Effect(_) => None,
            }));
        }
        gone
    }

    /// Whether nothing is pending.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.committing.is_none() && self.open.records.is_empty()
    }

    /// Whether [`MAX_WAITING`] is reached.
    #[must_use]
    pub fn is_full(&self) -> bool {
        let committing = self.committing.as_ref().map_or(0, |batch| batch.waiting.len());
        committing + self.open.waiting.len() >= MAX_WAITING
    }

    fn newest(&self, which: impl Fn(&Batch<A>) -> bool) -> Stage {
        if which(&self.open) {
            Stage::Open
        } else if self.committing.as_ref().is_some_and(which) {
            Stage::Committing
        } else {
            Stage::Durable
        }
    }

    fn put(&mut self, stage: Stage, one: Leaving<A>, leaving: &mut Vec<Leaving<A>>) {
        match (stage, &mut self.committing) {
            (Stage::Open, _) => self.open.add(one),
            (Stage::Committing, Some(batch)) => batch.add(one),
            (Stage::Committing, None) | (Stage::Durable, _) => leaving.push(one),
        }
    }
}
