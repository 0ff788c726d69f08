//! What an allocator asks of an ensemble.

use crate::lease::Moment;
use std::{error::Error, pin::Pin, time::Duration};
use thiserror::Error;

/// Completes when the watched children have changed.
pub type Changed = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The session of one allocator, which has a node in the election.
///
/// A call sends its request at once; the future only waits for the answer. The ensemble carries out
/// the requests of a session in order.
pub trait Session: Sync {
    /// An error of the client.
    type Error: Error + 'static;

    /// The allocator's node: `json.info_0000000007`. It vanishes with the session.
    fn node(&self) -> &str;

    /// The session timeout that the ensemble has granted, as far as the allocator knows: it may change
    /// with each connection.
    fn timeout(&self) -> Duration;

    /// The allocator's clock. It never goes back.
    fn now(&self) -> Moment;

    /// Completes after `span` on that clock.
    fn pause(&self, span: Duration) -> impl Future<Output = ()> + Send;

    /// The children of the cluster's path, and their next change.
    fn watch(
        &self,
    ) -> impl Future<Output = Result<(Vec<String>, Changed), Failure<Self::Error>>> + Send;

    /// The names of a node's children.
    fn children(
        &self,
        path: &str,
    ) -> impl Future<Output = Result<Vec<String>, Failure<Self::Error>>> + Send;

    /// The content of a node.
    fn content(
        &self,
        path: &str,
    ) -> impl Future<Output = Result<Vec<u8>, Failure<Self::Error>>> + Send;

    /// The contents of several nodes, in this order. A real ensemble answers that in one request.
    fn contents(
        &self,
        paths: &[&str],
    ) -> impl Future<Output = Result<Vec<Vec<u8>>, Failure<Self::Error>>> + Send {
        let requests: Vec<_> = paths.iter().map(|path| self.content(path)).collect();
        async {
            let mut contents = Vec::with_capacity(requests.len());
            for request in requests {
                contents.push(request.await?);
            }
            Ok(contents)
        }
    }

    /// Does all operations, or none. It does none if the allocator's node is gone. Without
    /// operations, the majority of the ensemble confirms that the node is there; all earlier requests
    /// are then done, or will never be.
    fn write(
        &self,
        operations: &[Operation<'_>],
    ) -> impl Future<Output = Result<(), Failure<Self::Error>>> + Send;
}

/// An operation on a node, by its path below the cluster's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation<'a> {
    /// Creates a node with this content.
    Create(&'a str, &'a str),
    /// Replaces the content.
    Set(&'a str, &'a str),
    /// Removes the node.
    Delete(&'a str),
}

/// The reason why a request has failed.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum Failure<E> {
    /// The allocator's node or session is gone: another one may lead.
    #[error("this allocator's node or session is gone")]
    Deposed,
    /// There is no such node.
    #[error("there is no such node")]
    Missing,
    /// Nobody answered: the request was done, or not.
    #[error("{0}")]
    Unanswered(E),
    /// The ensemble refused the request.
    #[error("{0}")]
    Refused(E),
}
