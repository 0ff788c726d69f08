//! A simulated ZooKeeper ensemble: one log of changes, members that apply it late, and sessions that
//! expire with their nodes.
//!
//! The ensemble may have lost touch with a session up to a quarter of its timeout before the
//! allocator did: the members tell one another of it late.

mod link;
mod nodes;

use super::{
    environment::{Environment, Happening, Who},
    fault::Fault,
    journal::Entry,
    planted::Planted,
};
use crate::cluster::ensemble_line::{Answer, Edit, Reply, Request, Trouble, Wire};
use headroom_zookeeper::{Failure, election};
use link::Link;
use nodes::Nodes;
use std::{collections::BTreeMap, time::Duration};

/// How often a client's library shows that it lives, per session timeout.
const PINGS: u64 = 4;
/// No session timeout becomes shorter than this.
const LEAST_TIMEOUT_MS: u64 = 1_000;

/// The ensemble and all sessions.
#[derive(Debug)]
pub(crate) struct Ensemble {
    nodes: Nodes,
    sessions: BTreeMap<u64, Session>,
    /// Who waits for a change of the candidates: the session, and the number of its request.
    watches: Vec<(u64, u64)>,
    /// No allocator reaches the ensemble before this.
    down_until: u64,
    /// The node of the last allocator that wrote records.
    writer: String,
    planted: Option<Planted>,
}

#[derive(Debug)]
struct Session {
    allocator: usize,
    link: Link,
    /// The member that it is connected to, and how much of the log it has seen.
    member: usize,
    seen: usize,
    /// None: it has not begun.
    expires_at: Option<u64>,
    timeout_ms: u64,
    is_expired: bool,
}

impl Ensemble {
    pub(crate) fn new(planted: Option<Planted>) -> Self {
        Self {
            nodes: Nodes::default(),
            sessions: BTreeMap::new(),
            watches: Vec::new(),
            down_until: 0,
            writer: String::new(),
            planted,
        }
    }

    /// The allocator of a session.
    pub(crate) fn allocator(&self, session: u64) -> Option<usize> {
        self.sessions.get(&session).map(|session| session.allocator)
    }

    /// Sends what an allocator has asked by this session since the last time.
    pub(crate) fn take(&mut self, env: &mut Environment, allocator: usize, wire: &Wire) {
        let up_at = self.down_until.max(env.cut_until[allocator]).max(env.now);
        let session = self.sessions.entry(wire.number).or_insert_with(|| Session {
            allocator,
            link: Link::new(env, wire.number, up_at),
            member: env.seed.below(nodes::MEMBERS),
            seen: 0,
            expires_at: None,
            timeout_ms: env.options.session_ms,
            is_expired: false,
        });
        for (request, what) in wire.take_sent() {
            let Request::Pause(span) = what else {
                session.link.send(env, request, what);
                continue;
            };
            let is_long = span >= Duration::from_millis(env.options.session_ms);
            if self.planted != Some(Planted::WaitsForever) || !is_long {
                let ends = env.now + env.clock(Who::Allocator(allocator)).real_ms(span);
                let (session, answer) = (wire.number, Ok(Reply::Done));
                env.plan(ends, Happening::Answers { session, request, answer });
            }
        }
    }

    /// A request arrives.
    pub(crate) fn asked(
        &mut self,
        env: &mut Environment,
        number: u64,
        connection: u64,
        request: u64,
        what: Request,
    ) {
        let session = self.sessions.get(&number);
        if session.is_none_or(|session| session.link.has_lost(connection, env.now)) {
            return;
        }
        let answer = self.answer(env, number, what);
        if let Some(session) = self.sessions.get_mut(&number) {
            session.link.answer(env, connection, request, answer);
        }
    }

    fn answer(&mut self, env: &mut Environment, number: u64, what: Request) -> Answer {
        let is_expired = self.sessions.get(&number).is_none_or(|session| session.is_expired);
        if is_expired && !self.accepts_expired(number, &what) {
            return Err(Failure::Deposed);
        }
        self.touch(env, number);
        match what {
            Request::Enter => Ok(self.enter(env, number)),
            Request::Leave(node) => {
                self.nodes.remove(&node);
                self.candidates_change(env);
                Ok(Reply::Done)
            }
            Request::Write(node, edits) => self.write(env, number, node, edits),
            Request::Watch(change) => {
                let (member, applied) = self.read_through(env, number);
                if applied < self.nodes.newest() {
                    // The member will apply the rest soon.
                    self.tell_of_change(env, number, change);
                } else {
                    self.watches.push((number, change));
                }
                self.nodes.children(member, "").map(Reply::Names).ok_or(Failure::Missing)
            }
            Request::Children(path) => {
                let member = self.read(env, number);
                self.nodes.children(member, &path).map(Reply::Names).ok_or(Failure::Missing)
            }
            Request::Content(path) => {
                let member = self.read(env, number);
                self.nodes.content(member, &path).map(Reply::Content).ok_or(Failure::Missing)
            }
            Request::Pause(_) => Ok(Reply::Done),
        }
    }

    /// Whether a planted fault has the request of an expired session done.
    fn accepts_expired(&self, number: u64, what: &Request) -> bool {
        let Request::Write(_, edits) = what else { return false };
        let allocator = self.allocator(number);
        let mut newer = self.sessions.range(number + 1..);
        match self.planted {
            Some(Planted::DeposedLeaderWrites) => !edits.is_empty(),
            Some(Planted::OldRequestsInNewSession) => newer.any(|(newer, session)| {
                Some(session.allocator) == allocator && self.nodes.node_of(*newer).is_some()
            }),
            _ => false,
        }
    }

    fn write(
        &mut self,
        env: &mut Environment,
        number: u64,
        node: String,
        edits: Vec<Edit>,
    ) -> Answer {
        let Some(session) = self.sessions.get_mut(&number) else { return Err(Failure::Deposed) };
        if !self.nodes.has(&node) && !session.is_expired {
            return Err(Failure::Deposed);
        }
        if !edits.is_empty() {
            if self.writer != node {
                env.note(Entry::Writes { allocator: session.allocator, node: node.clone() });
                self.writer = node;
            }
            self.nodes.change(edits).map_err(|why| Failure::Refused(Trouble(why)))?;
        }
        session.seen = self.nodes.newest();
        Ok(Reply::Done)
    }

    fn enter(&mut self, env: &mut Environment, number: u64) -> Reply {
        let timeout = env.options.session_ms;
        let node = self.old_node(number);
        let node = node.unwrap_or_else(|| self.nodes.create_numbered(election::LABEL, number));
        self.candidates_change(env);
        if let Some(session) = self.sessions.get_mut(&number) {
            session.seen = self.nodes.newest();
            if session.expires_at.replace(env.now + timeout).is_none() {
                env.plan(env.now + timeout, Happening::Expires(number));
                env.plan(env.now + timeout / PINGS, Happening::Pings(number));
            }
        }
        Reply::Entered(node, Duration::from_millis(timeout))
    }

    /// Only for [`Planted::OldNodeTakenForOwn`].
    fn old_node(&self, number: u64) -> Option<String> {
        let allocator = self.allocator(number);
        let older =
            self.sessions.range(..number).filter(|(_, old)| Some(old.allocator) == allocator);
        let mut nodes = older.filter_map(|(old, _)| self.nodes.node_of(*old));
        nodes.next().filter(|_| self.planted == Some(Planted::OldNodeTakenForOwn))
    }

    /// A member answers a session, which has perhaps seen more than the member. Returns the member, and
    /// how much of the log it has applied.
    fn read_through(&mut self, env: &mut Environment, number: u64) -> (usize, usize) {
        let Some(session) = self.sessions.get_mut(&number) else { return (0, 0) };
        session.seen = self.nodes.catch_up(session.member, session.seen, &mut env.seed);
        (session.member, session.seen)
    }

    /// As [`Self::read_through`], for the registry.
    fn read(&mut self, env: &mut Environment, number: u64) -> usize {
        if self.planted == Some(Planted::StaleRead) {
            return env.seed.below(nodes::MEMBERS);
        }
        self.read_through(env, number).0
    }

    /// The ensemble hears from a session.
    fn touch(&mut self, env: &mut Environment, number: u64) {
        let Some(session) = self.sessions.get_mut(&number) else { return };
        let timeout = session.timeout_ms;
        let later = env.now + timeout - env.seed.between(0, timeout / 4);
        if let Some(expires_at) = &mut session.expires_at {
            *expires_at = later.max(*expires_at);
        }
    }

    /// The client's library shows that it lives.
    pub(crate) fn pinged(&mut self, env: &mut Environment, number: u64) {
        let Some(session) = self.sessions.get(&number).filter(|session| !session.is_expired) else {
            return;
        };
        let (is_up, timeout) = (session.link.is_up(env.now), session.timeout_ms);
        if is_up {
            self.touch(env, number);
        }
        env.plan(env.now + timeout / PINGS, Happening::Pings(number));
    }

    /// A session may have expired.
    pub(crate) fn expires(&mut self, env: &mut Environment, number: u64) {
        let session = self.sessions.get_mut(&number).filter(|session| !session.is_expired);
        let Some(session) = session else { return };
        // A new leader of the ensemble gives all sessions their whole time again.
        let again = if self.down_until > 0 { self.down_until + session.timeout_ms } else { 0 };
        let due = session.expires_at.unwrap_or_default().max(again);
        if due > env.now {
            return env.plan(due, Happening::Expires(number));
        }
        session.is_expired = true;
        env.note(Entry::Expires { allocator: session.allocator });
        self.nodes.remove_of(number);
        self.candidates_change(env);
    }

    fn candidates_change(&mut self, env: &mut Environment) {
        for (number, change) in std::mem::take(&mut self.watches) {
            self.tell_of_change(env, number, change);
        }
    }

    fn tell_of_change(&self, env: &mut Environment, session: u64, request: u64) {
        let up_at = self.sessions.get(&session).map_or(0, |session| session.link.up_at());
        if env.strikes(Fault::WatchLost).is_none() {
            let arrives = env.now.max(up_at) + env.ensemble_delay();
            env.plan(arrives, Happening::Answers { session, request, answer: Ok(Reply::Done) });
        }
    }

    /// An allocator does not reach the ensemble for a while.
    pub(crate) fn cut(&mut self, env: &mut Environment, allocator: usize, ms: u64) {
        let until = env.now + ms;
        env.cut_until[allocator] = until;
        let own = self.sessions.values_mut().filter(|session| session.allocator == allocator);
        own.filter(|session| !session.is_expired).for_each(|session| session.link.cut(env, until));
    }

    /// Most members fail for a while.
    pub(crate) fn fail(&mut self, env: &mut Environment, ms: u64) {
        self.down_until = env.now + ms;
        (0..env.cut_until.len()).for_each(|allocator| self.cut(env, allocator, ms));
    }

    /// A session may have its next connection, perhaps to another member. `is_used`: its allocator has no
    /// newer session. Returns the session's timeout if that has become shorter.
    pub(crate) fn reconnects(
        &mut self,
        env: &mut Environment,
        number: u64,
        is_used: bool,
    ) -> Option<Duration> {
        let sends = match self.planted {
            Some(Planted::OldRequestsInNewSession | Planted::DeposedLeaderWrites) => true,
            _ => is_used,
        };
        let session = self.sessions.get_mut(&number).filter(|_| sends)?;
        if !session.link.reconnect(env) {
            return None;
        }
        session.member = env.seed.below(nodes::MEMBERS);
        if self.planted == Some(Planted::SessionReplaced) && !session.is_expired {
            self.replace(env, number);
        }
        self.halve_timeout(env, number)
    }

    /// The members may have been restarted with other settings.
    fn halve_timeout(&mut self, env: &mut Environment, number: u64) -> Option<Duration> {
        let session = self.sessions.get_mut(&number).filter(|session| !session.is_expired)?;
        // A process that stands still makes no connection.
        if env.is_stopped(Who::Allocator(session.allocator)) || session.expires_at.is_none() {
            return None;
        }
        env.strikes(Fault::TimeoutHalved)?;
        session.timeout_ms = (session.timeout_ms / 2).max(LEAST_TIMEOUT_MS);
        let expires_at = env.now + session.timeout_ms;
        session.expires_at = Some(expires_at);
        env.plan(expires_at, Happening::Expires(number));
        Some(Duration::from_millis(session.timeout_ms))
    }

    /// Only for [`Planted::SessionReplaced`]: the node stays with a session that nobody uses.
    fn replace(&mut self, env: &mut Environment, number: u64) {
        let Some(session) = self.sessions.get(&number) else { return };
        let Some(expires_at) = session.expires_at else { return };
        let old = Session {
            allocator: session.allocator,
            link: Link::default(),
            member: 0,
            seen: 0,
            expires_at: Some(expires_at),
            timeout_ms: session.timeout_ms,
            is_expired: false,
        };
        env.last_session += 1;
        self.sessions.insert(env.last_session, old);
        self.nodes.pass_on(number, env.last_session);
        env.plan(expires_at, Happening::Expires(env.last_session));
    }
}
