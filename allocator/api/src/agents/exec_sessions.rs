//! Joins a caller of `Exec` with the agent that calls back for it. Bytes then pass at the pace of their reader.
//!
//! | what may fail | what follows |
//! |---|---|
//! | the agent does not call back | the caller gets an error after [`TIMEOUT`] |
//! | the caller, or the allocator | the agent's stream ends, and it kills the command |
//! | the agent | the caller's stream ends without an exit code |

use headroom_proto::v1::{ExecInput, ExecOutput, exec_output::Output};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::{sync::oneshot, time::timeout};
use tonic::{Status, Streaming};
use uuid::Uuid;

/// Maximum number of callers that wait for their agents.
const MAX_WAITING_SESSIONS: usize = 1_024;
const TIMEOUT: Duration = Duration::from_secs(10);

type Waiting = (Streaming<ExecInput>, oneshot::Sender<Streaming<ExecOutput>>);

/// Callers that wait, by their tickets.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExecSessions(Arc<Mutex<BTreeMap<Vec<u8>, Waiting>>>);

/// Withdraws the ticket when its caller stops waiting.
struct Ticket<'a>(&'a ExecSessions, Vec<u8>);

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        self.0.lock().remove(&self.1);
    }
}

impl ExecSessions {
    /// `send` takes a ticket to the agent. Returns what the agent writes.
    pub(crate) async fn open(
        &self,
        input: Streaming<ExecInput>,
        send: impl FnOnce(Vec<u8>) -> Result<(), Status>,
    ) -> Result<Streaming<ExecOutput>, Status> {
        if self.lock().len() >= MAX_WAITING_SESSIONS {
            return Err(Status::resource_exhausted("too many callers wait for agents; try again"));
        }
        let ticket = Ticket(self, Uuid::new_v4().as_bytes().to_vec());
        let (answer, answered) = oneshot::channel();
        self.lock().insert(ticket.1.clone(), (input, answer));
        send(ticket.1.clone())?;
        let silent = "the task's agent does not answer";
        let output = timeout(TIMEOUT, answered).await.ok().and_then(Result::ok);
        output.ok_or_else(|| Status::deadline_exceeded(silent))
    }

    /// An agent calls back. Returns what its caller writes.
    pub(crate) async fn attach(
        &self,
        mut output: Streaming<ExecOutput>,
    ) -> Result<Streaming<ExecInput>, Status> {
        let first = timeout(TIMEOUT, output.message()).await;
        let first = first.map_err(|_| Status::deadline_exceeded("no ticket came"))??;
        let Some(Output::Ticket(ticket)) = first.and_then(|first| first.output) else {
            return Err(Status::invalid_argument("output: the first must be a ticket"));
        };
        let gone = || Status::not_found("nobody waits with this ticket");
        let (input, answer) = self.lock().remove(&ticket).ok_or_else(gone)?;
        answer.send(output).map_err(|_| gone())?;
        Ok(input)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Vec<u8>, Waiting>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
