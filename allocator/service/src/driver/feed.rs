//! The bounded queue of orders or events between the driver and one stream. It also passes the reason
//! why the stream ended.

use std::{
    sync::Arc,
    task::{Context, Poll},
};
use thiserror::Error;
use tokio::sync::{
    OwnedSemaphorePermit, Semaphore,
    mpsc::{self, error::TrySendError},
    watch,
};
use tracing::debug;

/// Maximum size of the messages between frameworks and executors that wait for one reader. Further
/// ones are dropped: as in Mesos, nobody can rely on their delivery.
const MAX_UNREAD_BYTES: usize = 64 << 20;

/// The reason why a stream ended.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum Ended {
    /// The agent or framework has opened a newer stream.
    #[error("a newer stream took its place")]
    Replaced,
    /// The reader was too slow, and the queue was full.
    #[error("more than {0} messages waited for it to be read; read faster and subscribe again")]
    TooSlow(usize),
    /// The core ended the stream. The last message had the reason.
    #[error("ended")]
    Told,
    /// The term ended (see the module `term`). All messages on the stream remain valid.
    #[error("the allocator begins a new term ({0}); connect again")]
    NewTerm(String),
    /// The allocator is shutting down.
    #[error("the allocator is shutting down; connect again in a few seconds")]
    Stopping,
}

/// A message, and its part of [`MAX_UNREAD_BYTES`]. It is boxed, because an empty channel has space for 32.
type Queued<T> = Box<(T, Option<OwnedSemaphorePermit>)>;

/// The driver's end of the queue.
#[derive(Debug)]
pub(crate) struct Outlet<T> {
    messages: mpsc::Sender<Queued<T>>,
    unread_bytes: Arc<Semaphore>,
    ended: watch::Sender<Option<Ended>>,
}

/// The reader's end of the queue.
#[derive(Debug)]
pub struct Feed<T> {
    messages: mpsc::Receiver<Queued<T>>,
    ended: watch::Receiver<Option<Ended>>,
}

pub(crate) fn channel<T>(bound: usize) -> (Outlet<T>, Feed<T>) {
    let (messages, queue) = mpsc::channel(bound);
    let (ended, why) = watch::channel(None);
    let unread_bytes = Arc::new(Semaphore::new(MAX_UNREAD_BYTES));
    (Outlet { messages, unread_bytes, ended }, Feed { messages: queue, ended: why })
}

impl<T> Outlet<T> {
    /// Adds a message. Returns false if the reader has gone or the queue is full. Then the caller must
    /// drop the outlet.
    ///
    /// `droppable_bytes`: the size of a message between a framework and an executor. It is dropped if
    /// the reader has left too much of them unread.
    pub(crate) fn push(&self, message: T, droppable_bytes: Option<usize>) -> bool {
        let mut permit = None;
        if let Some(bytes) = droppable_bytes {
            let size = u32::try_from(bytes).unwrap_or(u32::MAX);
            permit = Arc::clone(&self.unread_bytes).try_acquire_many_owned(size).ok();
            if permit.is_none() {
                debug!(bytes, "dropped a message, because its receiver does not read");
                return !self.is_unread();
            }
        }
        match self.messages.try_send(Box::new((message, permit))) {
            Ok(()) => true,
            Err(TrySendError::Closed(_)) => false,
            Err(TrySendError::Full(_)) => {
                self.ended.send_replace(Some(Ended::TooSlow(self.messages.max_capacity())));
                false
            }
        }
    }

    pub(crate) fn is_unread(&self) -> bool {
        self.messages.is_closed()
    }

    pub(crate) fn end(self, why: Ended) {
        self.ended.send_replace(Some(why));
    }
}

impl<T> Feed<T> {
    /// Polls for the next message. None after the last one.
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<T>> {
        self.messages.poll_recv(context).map(|next| next.map(|queued| queued.0))
    }

    /// The reason why the stream ended. None while it is open.
    #[must_use]
    pub fn ended(&self) -> Option<Ended> {
        self.ended.borrow().clone()
    }

    /// Returns a receiver of the reason, with which other tasks can wait for the end of the stream.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<Option<Ended>> {
        self.ended.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_of_executors_are_dropped_until_the_reader_reads() {
        let (outlet, mut feed) = channel(10);
        let mut context = Context::from_waker(std::task::Waker::noop());
        for message in 1..=3 {
            assert!(outlet.push(message, Some(MAX_UNREAD_BYTES / 2)));
        }
        assert!(outlet.push(4, None));
        let mut read = || feed.poll_next(&mut context);
        assert_eq!(read(), Poll::Ready(Some(1)));
        assert!(outlet.push(5, Some(MAX_UNREAD_BYTES / 2)));
        assert_eq!([read(), read(), read()], [2, 4, 5].map(|next| Poll::Ready(Some(next))));
        assert_eq!(read(), Poll::Pending);
    }
}
