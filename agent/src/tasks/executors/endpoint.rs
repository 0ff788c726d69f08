//! `POST /api/v1/executor`: calls of executors, and the stream of events to each.

use super::{
    authentication,
    body::{Bodies, Refusal},
    call::{Call, CallError, CallKind, kind},
};
use crate::tasks::{self, executors::peer::Peer};
use axum::{
    Router,
    body::{Body, Bytes},
    extract::{Request, State},
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse as _, Response},
    routing::post,
};
use headroom_proto::mesos::{
    format::Format,
    recordio,
    v1::executor::{self, Event, event},
};
use headroom_server::mesos::read;
use std::{
    convert::Infallible,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, Interval, interval_at},
};
use tracing::debug;

/// The events that wait until an executor reads them. The stream of a slower one ends, and it may subscribe
/// again.
pub const MAX_EVENTS: usize = 4_096;
/// The pause between two events without news (Mesos: 30 min).
const HEARTBEAT: Duration = Duration::from_secs(30 * 60);

/// The endpoint's routes.
pub fn router(tasks: mpsc::WeakSender<tasks::Message>) -> Router {
    let endpoint = ExecutorEndpoint { tasks, bodies: Bodies::default() };
    Router::new().route("/api/v1/executor", post(call)).with_state(endpoint)
}

#[derive(Clone, Debug)]
struct ExecutorEndpoint {
    tasks: mpsc::WeakSender<tasks::Message>,
    bodies: Bodies,
}

async fn call(State(endpoint): State<ExecutorEndpoint>, request: Request) -> Response {
    match endpoint.answer(request).await {
        Ok(response) => response,
        Err((code, why)) => (code, why + "\n").into_response(),
    }
}

impl ExecutorEndpoint {
    async fn answer(&self, request: Request) -> Result<Response, Refusal> {
        let (head, body) = request.into_parts();
        let body = self.bodies.read(body).await?;
        let message: executor::Call = read(&head.headers, &body.bytes)?;
        let accepted = head.headers.get_all(header::ACCEPT).iter();
        let format = Format::from_accept(accepted.filter_map(|value| value.to_str().ok()));
        let (events, queue) = mpsc::channel(MAX_EVENTS);
        let framework_id = message.framework_id.value.clone();
        let executor_id = message.executor_id.value.clone();
        let kind = kind(message, || events).map_err(|error| refused(&error))?;
        if matches!(kind, CallKind::Heartbeat) {
            return Ok(StatusCode::ACCEPTED.into_response());
        }
        let stream = match &kind {
            CallKind::Subscribe { .. } => {
                Some(format.map_err(|problem| (StatusCode::NOT_ACCEPTABLE, problem.to_string()))?)
            }
            _ => None,
        };
        let peer = head.extensions.get::<Arc<Peer>>();
        let proven = self.prove(&framework_id, &executor_id, &head.headers, peer).await;
        proven.map_err(|error| refused(&error))?;
        let (answer, answered) = oneshot::channel();
        let call = Call { framework_id, executor_id, kind, answer };
        self.ask(tasks::Message::Executor(Box::new(call)), answered)
            .await?
            .map_err(|error| refused(&error))?;
        let Some(format) = stream else { return Ok(StatusCode::ACCEPTED.into_response()) };
        let heartbeat = interval_at(Instant::now() + HEARTBEAT, HEARTBEAT);
        let headers = [(header::CONTENT_TYPE, format.media_type())];
        Ok((headers, Body::from_stream(Records { queue, heartbeat, format })).into_response())
    }

    /// Refuses a caller unless it proves to be the executor it names.
    async fn prove(
        &self,
        framework: &str,
        executor: &str,
        headers: &HeaderMap,
        peer: Option<&Arc<Peer>>,
    ) -> Result<(), CallError> {
        let (answer, answered) = oneshot::channel();
        let (framework, executor) = (framework.to_owned(), executor.to_owned());
        let question = tasks::Message::Credentials { framework, executor, answer };
        let credentials = self.ask(question, answered).await;
        let credentials = credentials.map_err(|_| CallError::Busy("the agent is shutting down"))?;
        // The answer to the call says that there is no such executor.
        let Some(credentials) = credentials else { return Ok(()) };
        let (token, peer) = (authentication::token(headers).map(str::to_owned), peer.cloned());
        let checked = tokio::task::spawn_blocking(move || {
            let peer = peer.ok_or(CallError::Unproven)?;
            credentials.check(token.as_deref(), &peer)
        });
        checked.await.unwrap_or(Err(CallError::Unproven))
    }

    async fn ask<T>(
        &self,
        question: tasks::Message,
        answered: oneshot::Receiver<T>,
    ) -> Result<T, Refusal> {
        let gone = || (StatusCode::SERVICE_UNAVAILABLE, "the agent is shutting down".to_owned());
        let tasks = self.tasks.upgrade().ok_or_else(gone)?;
        tasks.send(question).await.map_err(|_| gone())?;
        drop(tasks);
        answered.await.map_err(|_| gone())
    }
}

fn refused(error: &CallError) -> Refusal {
    let code = match error {
        CallError::Wrong(_) => StatusCode::BAD_REQUEST,
        CallError::Unproven => StatusCode::UNAUTHORIZED,
        CallError::NotSubscribed => StatusCode::FORBIDDEN,
        CallError::Unknown => StatusCode::NOT_IMPLEMENTED,
        CallError::Busy(_) => StatusCode::SERVICE_UNAVAILABLE,
    };
    debug!("refused an executor's call: {error}");
    (code, error.to_string())
}

/// The events as records, one a piece.
struct Records {
    queue: mpsc::Receiver<Event>,
    heartbeat: Interval,
    format: Format,
}

impl tokio_stream::Stream for Records {
    type Item = Result<Bytes, Infallible>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let event = match self.queue.poll_recv(context) {
            Poll::Ready(Some(event)) => event,
            Poll::Ready(None) => return Poll::Ready(None),
            Poll::Pending => {
                std::task::ready!(self.heartbeat.poll_tick(context));
                Event { r#type: Some(event::Type::Heartbeat.into()), ..Event::default() }
            }
        };
        Poll::Ready(Some(Ok(recordio::encode(&self.format.write(&event)).into())))
    }
}
