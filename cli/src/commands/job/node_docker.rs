//! Requests to the Docker daemons of nodes.

use std::sync::Arc;

use headroom_proto::v1::{
    AgentState, AskDockerRequest, DockerRequest, docker_reply, docker_request::Kind,
};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tonic::Code;

use crate::client::{Client, Subject, Translate as _};
use crate::failure::Failure;
use crate::render::output;

/// Maximum number of requests that are open at once.
const MAX_OPEN: usize = 64;
/// A busy agent may miss the allocator's deadline. So many misses in a row count as silence.
const MAX_MISSES: u32 = 3;

pub(super) struct Request {
    pub(super) agent_id: String,
    pub(super) kind: Kind,
    /// Printed if the answer takes a while.
    pub(super) progress: Option<String>,
}

#[derive(Debug)]
pub(super) enum Answer {
    Docker(docker_reply::Result),
    /// The agent is not connected, or does not answer.
    Silent,
    /// The caller may not use Docker, and hears so when the job is submitted.
    Denied,
}

impl Request {
    pub(super) fn to(node: &AgentState, kind: Kind) -> Self {
        Self { agent_id: node.agent_id.clone(), kind, progress: None }
    }
}

/// The answers, in the order of the requests.
pub(super) async fn ask_all(
    client: &Client,
    requests: Vec<Request>,
) -> Result<Vec<Answer>, Failure> {
    let (permits, mut open) = (Arc::new(Semaphore::new(MAX_OPEN)), JoinSet::new());
    for (index, request) in requests.into_iter().enumerate() {
        let (client, permits) = (client.clone(), Arc::clone(&permits));
        open.spawn(async move {
            let _permit = permits.acquire().await;
            (index, ask(&client, request).await)
        });
    }
    let mut answers = open.join_all().await;
    answers.sort_by_key(|(index, _)| *index);
    answers.into_iter().map(|(_, answer)| answer).collect()
}

async fn ask(client: &Client, request: Request) -> Result<Answer, Failure> {
    let Request { agent_id, kind, mut progress } = request;
    let token = uuid::Uuid::new_v4().to_string();
    let request =
        AskDockerRequest { agent_id, request: Some(DockerRequest { token, kind: Some(kind) }) };
    let mut misses = 0;
    while misses < MAX_MISSES {
        match client.node_docker().ask(request.clone()).await.map(|reply| reply.into_inner().result)
        {
            Ok(Some(result)) => return Ok(Answer::Docker(result)),
            Ok(None) => {
                misses = 0;
                progress.take().into_iter().for_each(output::note);
            }
            Err(status) => match status.code() {
                Code::DeadlineExceeded | Code::ResourceExhausted => misses += 1,
                Code::Unavailable => break,
                Code::PermissionDenied => return Ok(Answer::Denied),
                _ => {
                    return Err(client.failure(
                        "cannot ask a node's Docker",
                        &status,
                        Subject::Nothing,
                    ));
                }
            },
        }
    }
    Ok(Answer::Silent)
}
