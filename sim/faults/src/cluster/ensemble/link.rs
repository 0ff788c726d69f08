//! The connection of a session to the ensemble. When it breaks, the requests under way stay without an
//! answer: each was done or not. Later ones wait for the next connection.

use crate::cluster::{
    ensemble_line::{Answer, Request, Trouble},
    environment::{Environment, Happening},
    fault::Fault,
};
use headroom_zookeeper::Failure;
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(super) struct Link {
    session: u64,
    /// Number of the connection.
    connection: u64,
    /// When it stands. Requests are sent from then on.
    up_at: u64,
    /// Requests of older connections that arrive later are lost.
    loses_after: u64,
    /// When the newest request and the newest answer arrive.
    newest: [u64; 2],
    unanswered: BTreeSet<u64>,
    queued: Vec<(u64, Request)>,
}

impl Link {
    pub(super) fn new(env: &mut Environment, session: u64, up_at: u64) -> Self {
        env.plan(up_at, Happening::Reconnects(session));
        Self { session, up_at, ..Self::default() }
    }

    pub(super) const fn is_up(&self, now: u64) -> bool {
        now >= self.up_at
    }

    pub(super) const fn up_at(&self) -> u64 {
        self.up_at
    }

    pub(super) fn send(&mut self, env: &mut Environment, request: u64, what: Request) {
        if !self.is_up(env.now) {
            return self.queued.push((request, what));
        }
        self.unanswered.insert(request);
        self.newest[0] = self.newest[0].max(env.now + env.ensemble_delay());
        let Self { session, connection, .. } = *self;
        env.plan(self.newest[0], Happening::Asks { session, connection, request, what });
        if env.strikes(Fault::RequestBreaks).is_some() {
            self.cut(env, env.now);
        }
    }

    /// Whether a request that arrives now was lost with its connection.
    pub(super) const fn has_lost(&self, connection: u64, now: u64) -> bool {
        connection != self.connection && now > self.loses_after
    }

    pub(super) fn answer(
        &mut self,
        env: &mut Environment,
        connection: u64,
        request: u64,
        answer: Answer,
    ) {
        if connection == self.connection {
            self.newest[1] = self.newest[1].max(env.now + env.ensemble_delay());
            let session = self.session;
            env.plan(self.newest[1], Happening::Answers { session, request, answer });
            self.unanswered.remove(&request);
        }
    }

    /// The connection breaks; the next one stands at `up_at` at the earliest.
    pub(super) fn cut(&mut self, env: &mut Environment, up_at: u64) {
        self.connection += 1;
        self.loses_after = env.now + env.ensemble_delay();
        self.up_at = self.up_at.max(up_at).max(self.loses_after + 1);
        for request in std::mem::take(&mut self.unanswered) {
            let answer = Err(Failure::Unanswered(Trouble("the connection broke")));
            let notices = env.now + env.seed.between(1, env.options.session_ms / 3);
            let session = self.session;
            env.plan(notices, Happening::Answers { session, request, answer });
        }
        env.plan(self.up_at, Happening::Reconnects(self.session));
    }

    /// The next connection stands. False: another one broke meanwhile.
    pub(super) fn reconnect(&mut self, env: &mut Environment) -> bool {
        if !self.is_up(env.now) {
            return false;
        }
        for (request, what) in std::mem::take(&mut self.queued) {
            self.send(env, request, what);
        }
        true
    }
}
