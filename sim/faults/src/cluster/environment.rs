//! What all parts of the simulated cluster share: time, chance, the network and the journal.

pub(crate) use super::probabilities::Who;
use super::{
    clock::Clock,
    connection::{Client, Connection, ConnectionId, SILENCE_MS, Side},
    fault::Fault,
    journal::{Entry, Journal},
    message::Message,
    options::Options,
    planted::Planted,
    probabilities::{Chance, numbers},
    scenario::Scenario,
};
use crate::cluster::ensemble_line::{Answer, Request};
use headroom_sim::seed::Seed;
use headroom_zookeeper::lease::Moment;
use std::collections::{BTreeMap, BTreeSet};

/// Something that is to happen.
#[derive(Clone, Debug)]
pub(crate) enum Happening {
    /// A message reaches one side of a connection.
    Arrives(ConnectionId, Side, Message),
    /// One side sees that a connection has ended.
    Ends(ConnectionId, Side),
    /// An agent acts.
    Agent(usize),
    /// A framework acts.
    Framework(usize),
    /// A step ends for an allocator.
    Step(usize),
    /// A deadline of an allocator's core may have come.
    Deadline(usize),
    /// An allocator dies in the middle of this write.
    DiesWriting(usize, u64),
    /// The disk of the only allocator has finished this write.
    Written(u64),
    /// A process runs again after a pause.
    Resumes(Who),
    /// A connection breaks.
    Breaks(ConnectionId),
    /// A request reaches the ensemble, by this connection of a session.
    Asks { session: u64, connection: u64, request: u64, what: Request },
    /// A session's allocator gets the answer to a request.
    Answers { session: u64, request: u64, answer: Answer },
    /// The library of a session's allocator shows the ensemble that it lives.
    Pings(u64),
    /// A session has its next connection.
    Reconnects(u64),
    /// A session may expire.
    Expires(u64),
}

/// Time, chance, network and journal.
pub(crate) struct Environment {
    /// Milliseconds since the beginning.
    pub(crate) now: u64,
    /// The numbers of who acts now.
    pub(crate) seed: Seed,
    who: Who,
    chance: Chance,
    pub(crate) scenario: Scenario,
    pub(crate) options: Options,
    pub(crate) journal: Journal,
    pub(crate) connections: BTreeMap<ConnectionId, Connection>,
    pub(crate) last_connection: u64,
    /// The newest connection of each client.
    pub(crate) newest: BTreeMap<Client, ConnectionId>,
    /// Of the machines of allocators and agents.
    pub(crate) clocks: BTreeMap<Who, Clock>,
    /// When an allocator reaches the ensemble again.
    pub(crate) cut_until: Vec<u64>,
    /// The allocator that no agent reaches any more.
    pub(crate) isolated: Option<usize>,
    /// Nodes that a closed cluster has refused, with their agents' own names.
    pub(crate) shut_out: BTreeMap<usize, String>,
    /// Nodes that have become members by an invitation.
    pub(crate) joined: BTreeSet<usize>,
    /// The number of the last session with the ensemble.
    pub(crate) last_session: u64,
    /// Processes that are stopped, and what waits for them.
    stopped: BTreeMap<Who, Vec<Happening>>,
    /// Allocators that believe that they lead.
    leading: BTreeSet<usize>,
    /// The newest of them.
    leader: Option<usize>,
    /// The allocator that sent the last message to a client.
    speaker: Option<usize>,
    /// Future events by time, then in the order of their planning.
    agenda: BTreeMap<(u64, u64), Happening>,
    planned: u64,
}

impl Environment {
    pub(crate) fn new(scenario: Scenario, options: Options) -> Self {
        let seed = scenario.seed;
        let machines = (0..options.allocators).map(Who::Allocator);
        let machines = machines.chain((0..options.nodes).map(Who::Agent));
        let clock = |(index, who)| (who, Clock::with(numbers(seed, 5, index).between(950, 1_050)));
        let clocks = machines.enumerate().map(clock).collect();
        Self {
            cut_until: vec![0; options.allocators],
            clocks,
            isolated: None,
            shut_out: BTreeMap::new(),
            joined: BTreeSet::new(),
            last_session: 0,
            stopped: BTreeMap::new(),
            leading: BTreeSet::new(),
            leader: None,
            speaker: None,
            now: 0,
            seed: numbers(seed, 0, 0),
            who: Who::World,
            chance: Chance::new(seed),
            scenario,
            options,
            journal: Journal::default(),
            connections: BTreeMap::new(),
            last_connection: 0,
            newest: BTreeMap::new(),
            agenda: BTreeMap::new(),
            planned: 0,
        }
    }

    /// From now on `who` draws from chance.
    pub(crate) fn act_as(&mut self, who: Who) {
        if who != self.who {
            let last = std::mem::replace(&mut self.who, who);
            self.seed = self.chance.pass(last, self.seed.clone(), who);
        }
    }

    /// Whether a fault strikes now. Returns the numbers for its particulars.
    pub(crate) fn strikes(&mut self, fault: Fault) -> Option<Seed> {
        let rate = self.options.rates.get(&fault)?;
        let (number, particulars) = self.chance.strikes(fault, *rate)?;
        (!self.scenario.spared.contains(&(fault, number))).then_some(particulars)
    }

    /// All faults that have struck: the kind, and which one of it.
    pub(crate) fn struck(&self) -> Vec<(Fault, u32)> {
        let mut struck = self.chance.struck();
        struck.retain(|fault| !self.scenario.spared.contains(fault));
        struck
    }

    /// Whether this fault is planted.
    pub(crate) fn has(&self, planted: Planted) -> bool {
        self.scenario.planted == Some(planted)
    }

    pub(crate) fn plan(&mut self, at: u64, what: Happening) {
        self.planned += 1;
        self.agenda.insert((at.max(self.now), self.planned), what);
    }

    /// The next thing that happens before `until`; time goes on to it.
    pub(crate) fn next(&mut self, until: u64) -> Option<Happening> {
        let next = self.agenda.first_entry().filter(|next| next.key().0 < until);
        let Some(next) = next else {
            self.now = until;
            return None;
        };
        let ((at, _), what) = next.remove_entry();
        self.now = at;
        Some(what)
    }

    pub(crate) fn note(&mut self, entry: Entry) {
        self.journal.add(self.now, entry);
    }

    /// How long a message travels between an allocator and the ensemble.
    pub(crate) fn ensemble_delay(&mut self) -> u64 {
        self.seed.between(1, self.options.ensemble_delay_ms)
    }

    /// The clock of a machine.
    pub(crate) fn clock(&self, who: Who) -> Clock {
        self.clocks.get(&who).copied().unwrap_or_default()
    }

    /// What an allocator takes for the time.
    pub(crate) fn moment(&self, allocator: usize) -> Moment {
        let clock = self.clock(Who::Allocator(allocator));
        match self.has(Planted::LeaseByTimeOfDay) {
            true => clock.time_of_day(self.now),
            false => clock.steady(self.now),
        }
    }

    /// An allocator begins to lead.
    pub(crate) fn leads(&mut self, allocator: usize) {
        self.leading.insert(allocator);
        (self.leader, self.speaker) = (Some(allocator), None);
    }

    /// An allocator leads no longer.
    pub(crate) fn dies(&mut self, allocator: usize, why: &'static str) {
        self.leading.remove(&allocator);
        let is_newest = self.leader == Some(allocator);
        self.leader = self.leader.filter(|_| !is_newest);
        self.note(Entry::AllocatorDies { allocator, why, is_newest });
    }

    /// One of the allocators that lead and answer.
    pub(crate) fn find_leader(&mut self) -> Option<usize> {
        let answers = |allocator: &&usize| !self.is_stopped(Who::Allocator(**allocator));
        let found = self.leading.iter().filter(answers);
        let found: Vec<_> = found.copied().collect();
        (!found.is_empty()).then(|| found[self.seed.below(found.len())])
    }

    /// An allocator sends something to a client.
    pub(crate) fn speaks(&mut self, allocator: usize) {
        if self.speaker.replace(allocator) != Some(allocator) {
            self.note(Entry::Speaks { allocator });
        }
    }

    /// A process is stopped: all that happens to it waits. Its connections break if that takes long.
    pub(crate) fn stop(
        &mut self,
        who: Who,
        ms: u64,
        connections: impl IntoIterator<Item = ConnectionId>,
    ) {
        if self.is_stopped(who) {
            return;
        }
        self.note(Entry::Stops { who, ms });
        self.stopped.insert(who, Vec::new());
        self.plan(self.now + ms, Happening::Resumes(who));
        if ms > SILENCE_MS {
            connections.into_iter().for_each(|connection| self.break_off(connection, SILENCE_MS));
        }
    }

    pub(crate) fn is_stopped(&self, who: Who) -> bool {
        self.stopped.contains_key(&who)
    }

    /// Keeps what happens to a process that is stopped, or gives it back. Missed steps are left out.
    pub(crate) fn hold(&mut self, who: Who, what: Happening) -> Option<Happening> {
        let Some(waiting) = self.stopped.get_mut(&who) else { return Some(what) };
        if !matches!(what, Happening::Agent(_) | Happening::Framework(_) | Happening::Step(_)) {
            waiting.push(what);
        }
        None
    }

    /// What happened to a process while it was stopped.
    pub(crate) fn resume(&mut self, who: Who) -> Vec<Happening> {
        self.stopped.remove(&who).unwrap_or_default()
    }

    /// A chance of one in `count`.
    pub(crate) fn one_in(&mut self, count: usize) -> bool {
        self.seed.below(count) == 0
    }
}
