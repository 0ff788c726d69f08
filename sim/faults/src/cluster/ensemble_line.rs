//! The allocator's end of its session: the product's rules ask here, and the simulation answers.

use crate::cluster::planted::Planted;
use headroom_zookeeper::{Changed, Failure, Operation, Session, lease::Moment};
use std::{
    collections::BTreeMap,
    future::poll_fn,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::Poll,
    time::Duration,
};
use thiserror::Error;

/// The client's error for a request without an answer, or one that the ensemble refuses.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("{0}")]
pub(crate) struct Trouble(pub(crate) &'static str);

/// A request to the ensemble.
#[derive(Clone, Debug)]
pub(crate) enum Request {
    /// Creates the allocator's node in the election.
    Enter,
    /// Removes it.
    Leave(String),
    /// Lists the children of the cluster's path. Their next change answers the request of this number.
    Watch(u64),
    Children(String),
    Content(String),
    /// Checks that the node is there, and makes all changes or none.
    Write(String, Vec<Edit>),
    /// Asks the allocator's own clock.
    Pause(Duration),
}

/// A change of one node.
#[derive(Clone, Debug)]
pub(crate) enum Edit {
    Create(String, Vec<u8>),
    Set(String, Vec<u8>),
    Delete(String),
}

#[derive(Clone, Debug)]
pub(crate) enum Reply {
    Done,
    /// The name of the created node, and the granted session timeout.
    Entered(String, Duration),
    Names(Vec<String>),
    Content(Vec<u8>),
}

pub(crate) type Answer = Result<Reply, Failure<Trouble>>;

/// A session without a node. Clones share the session.
#[derive(Clone, Debug)]
pub(crate) struct Wire {
    /// The session's number.
    pub(crate) number: u64,
    ends: Arc<Mutex<Ends>>,
    pub(crate) planted: Option<Planted>,
}

#[derive(Debug)]
struct Ends {
    now: Moment,
    last_request: u64,
    sent: Vec<(u64, Request)>,
    answers: BTreeMap<u64, Answer>,
    /// The session timeout, if the ensemble has shortened it.
    timeout: Option<Duration>,
    /// Only for [`Planted::OnlyPredecessorWatched`].
    predecessor: Option<String>,
}

impl Wire {
    pub(crate) fn new(number: u64, planted: Option<Planted>) -> Self {
        let (sent, answers, timeout, predecessor) = Default::default();
        let ends = Ends { now: Moment(0), last_request: 0, sent, answers, timeout, predecessor };
        Self { number, ends: Arc::new(Mutex::new(ends)), planted }
    }

    fn ends(&self) -> MutexGuard<'_, Ends> {
        self.ends.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set_now(&self, now: Moment) {
        self.ends().now = now;
    }

    pub(crate) fn shorten_timeout(&self, timeout: Duration) {
        if self.planted != Some(Planted::OldTimeoutKept) {
            self.ends().timeout = Some(timeout);
        }
    }

    /// The requests since the last call, with their numbers.
    pub(crate) fn take_sent(&self) -> Vec<(u64, Request)> {
        std::mem::take(&mut self.ends().sent)
    }

    pub(crate) fn answer(&self, request: u64, answer: Answer) {
        self.ends().answers.insert(request, answer);
    }

    fn next_number(&self) -> u64 {
        let mut ends = self.ends();
        ends.last_request += 1;
        ends.last_request
    }

    fn answered(&self, number: u64) -> impl Future<Output = Answer> + Send + use<> {
        let ends = Arc::clone(&self.ends);
        poll_fn(move |_| {
            let mut ends = ends.lock().unwrap_or_else(PoisonError::into_inner);
            ends.answers.remove(&number).map_or(Poll::Pending, Poll::Ready)
        })
    }

    pub(crate) fn ask(&self, request: Request) -> impl Future<Output = Answer> + Send + use<> {
        let number = self.next_number();
        self.ends().sent.push((number, request));
        self.answered(number)
    }

    /// Creates the allocator's node.
    pub(crate) async fn enter(self) -> Result<Line, Failure<Trouble>> {
        loop {
            match self.ask(Request::Enter).await {
                Ok(Reply::Entered(node, timeout)) => {
                    return Ok(Line { wire: self, node, timeout });
                }
                // The first node may be there: it blocks everybody for as long as this session lives.
                Err(Failure::Unanswered(_)) if self.planted == Some(Planted::NodeCreatedTwice) => {}
                Err(failure) => return Err(failure),
                Ok(_) => return Err(Failure::Missing),
            }
        }
    }
}

/// A session with its node in the election.
#[derive(Clone, Debug)]
pub(crate) struct Line {
    pub(crate) wire: Wire,
    pub(crate) node: String,
    timeout: Duration,
}

impl Session for Line {
    type Error = Trouble;

    fn node(&self) -> &str {
        &self.node
    }

    fn timeout(&self) -> Duration {
        match self.wire.planted {
            // What it asked for.
            Some(Planted::TimeoutNotGranted) => self.timeout * 2,
            _ => self.wire.ends().timeout.unwrap_or(self.timeout),
        }
    }

    fn now(&self) -> Moment {
        self.wire.ends().now
    }

    fn pause(&self, span: Duration) -> impl Future<Output = ()> + Send {
        let answer = self.wire.ask(Request::Pause(span));
        async { _ = answer.await }
    }

    async fn watch(&self) -> Result<(Vec<String>, Changed), Failure<Trouble>> {
        let change = self.wire.next_number();
        let mut names = names(self.wire.ask(Request::Watch(change)).await)?;
        if self.wire.planted == Some(Planted::OnlyPredecessorWatched) {
            let before = names.iter().filter(|name| **name < self.node).max().cloned();
            let mut ends = self.wire.ends();
            let before = ends.predecessor.get_or_insert_with(|| before.unwrap_or_default());
            names.retain(|name| *name == self.node || name == before);
        }
        let changed = self.wire.answered(change);
        Ok((names, Box::pin(async { _ = changed.await })))
    }

    fn children(
        &self,
        path: &str,
    ) -> impl Future<Output = Result<Vec<String>, Failure<Trouble>>> + Send {
        let answer = self.wire.ask(Request::Children(path.to_owned()));
        async { names(answer.await) }
    }

    fn content(
        &self,
        path: &str,
    ) -> impl Future<Output = Result<Vec<u8>, Failure<Trouble>>> + Send {
        let answer = self.wire.ask(Request::Content(path.to_owned()));
        async {
            match answer.await? {
                Reply::Content(content) => Ok(content),
                _ => Err(Failure::Missing),
            }
        }
    }

    fn write(
        &self,
        operations: &[Operation<'_>],
    ) -> impl Future<Output = Result<(), Failure<Trouble>>> + Send {
        let edits = operations.iter().map(|operation| match *operation {
            Operation::Create(path, value) => Edit::Create(path.to_owned(), value.into()),
            Operation::Set(path, value) => Edit::Set(path.to_owned(), value.into()),
            Operation::Delete(path) => Edit::Delete(path.to_owned()),
        });
        let answer = self.wire.ask(Request::Write(self.node.clone(), edits.collect()));
        let is_taken_for_done =
            self.wire.planted == Some(Planted::NoAnswerTakenForDone) && !operations.is_empty();
        async move {
            match answer.await {
                Err(Failure::Unanswered(_)) if is_taken_for_done => Ok(()),
                answer => answer.map(drop),
            }
        }
    }
}

fn names(answer: Answer) -> Result<Vec<String>, Failure<Trouble>> {
    match answer? {
        Reply::Names(names) => Ok(names),
        _ => Err(Failure::Missing),
    }
}
