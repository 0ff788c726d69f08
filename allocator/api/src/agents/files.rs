//! Requests for parts of agents' files, and the callers that wait for the answers.

use headroom_proto::v1::{FileChunk, allocator_message::Message as Out};
use headroom_types::ids::AgentId;
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use thiserror::Error;
use tokio::sync::{mpsc, oneshot};

/// Maximum number of unanswered requests to all agents together.
pub const MAX_READS: usize = 1_024;
/// Time after which an unanswered request fails.
pub const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The reason why a file can't be read.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum FileError {
    /// The agent is not connected.
    #[error("agent {0} is not connected; its files can be read if it returns")]
    NotConnected(AgentId),
    /// [`MAX_READS`] requests are waiting.
    #[error("too many requests to agents are unanswered; try again in a second")]
    Busy,
    /// The agent did not answer in time.
    #[error("agent {0} did not answer within {1:?}")]
    Silent(AgentId, Duration),
    /// The agent could not read the file.
    #[error("agent {agent}: {problem}")]
    Unreadable { agent: AgentId, problem: String },
}

#[derive(Debug)]
struct Waiter {
    agent: AgentId,
    answer: oneshot::Sender<FileChunk>,
}

/// All unanswered requests.
#[derive(Clone, Debug, Default)]
pub(super) struct Reads {
    waiting: Arc<Mutex<BTreeMap<u64, Waiter>>>,
    last: Arc<AtomicU64>,
}

/// Removes the request when its caller stops waiting.
struct Asked<'a> {
    reads: &'a Reads,
    id: u64,
}

impl Drop for Asked<'_> {
    fn drop(&mut self) {
        self.reads.lock().remove(&self.id);
    }
}

impl Reads {
    pub(super) async fn ask(
        &self,
        agent: AgentId,
        way: &mpsc::Sender<Box<Out>>,
        request: impl FnOnce(u64) -> Out,
        longest: Duration,
    ) -> Result<FileChunk, FileError> {
        let id = self.last.fetch_add(1, Ordering::Relaxed) + 1;
        let (answer, answered) = oneshot::channel();
        {
            let mut waiting = self.lock();
            if waiting.len() >= MAX_READS {
                return Err(FileError::Busy);
            }
            waiting.insert(id, Waiter { agent, answer });
        }
        let _asked = Asked { reads: self, id };
        way.try_send(Box::new(request(id))).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => FileError::Busy,
            mpsc::error::TrySendError::Closed(_) => FileError::NotConnected(agent),
        })?;
        let answered = tokio::select! {
            biased;
            answered = tokio::time::timeout(longest, answered) => answered,
            () = way.closed() => return Err(FileError::NotConnected(agent)),
        };
        match answered {
            Ok(Ok(chunk)) if chunk.error.is_empty() => Ok(chunk),
            Ok(Ok(chunk)) => Err(FileError::Unreadable { agent, problem: chunk.error }),
            Ok(Err(_)) | Err(_) => Err(FileError::Silent(agent, longest)),
        }
    }

    /// Passes an answer to the waiting caller. Ignores answers from other agents than the one that
    /// got the request.
    pub(super) fn answer(&self, agent: AgentId, chunk: FileChunk) {
        let mut waiting = self.lock();
        if waiting.get(&chunk.request_id).is_some_and(|waiter| waiter.agent == agent)
            && let Some(waiter) = waiting.remove(&chunk.request_id)
        {
            // The caller may have stopped waiting.
            let _ = waiter.answer.send(chunk);
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Waiter>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
