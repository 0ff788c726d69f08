//! A framework: its subscription and its calls.

use std::time::Duration;

use headroom_proto::v1::event::Event as Payload;
use headroom_proto::v1::{
    AcceptRequest, AcknowledgeRequest, Caller, DeclineRequest, Event, FrameworkInfo, KillRequest,
    ReviveRequest, SubscribeRequest, SuppressRequest, TaskInfo, TaskStatus, TeardownRequest,
};
use tonic::{Status, Streaming};

use crate::client::{CALL_TIMEOUT, Client};
use crate::error::ClientError;

/// After this many missing heartbeats, the stream counts as broken.
const SILENT_HEARTBEATS: u32 = 5;
/// The heartbeat interval if the allocator does not report one.
const DEFAULT_HEARTBEAT: Duration = Duration::from_secs(15);
/// Timeout of the last call, so that the run does not hang at its end.
const TEARDOWN_TIMEOUT: Duration = Duration::from_secs(3);

/// A framework with its session.
#[derive(Debug)]
pub struct Framework {
    client: Client,
    info: FrameworkInfo,
    session: String,
}

/// The events of one session.
#[derive(Debug)]
pub struct Events {
    stream: Streaming<Event>,
    silence: Duration,
}

impl Events {
    /// Waits for the next event; none if the stream has broken.
    pub async fn next(&mut self) -> Option<Payload> {
        loop {
            let message = tokio::time::timeout(self.silence, self.stream.message()).await;
            match message {
                Ok(Ok(Some(Event { event: Some(event) }))) => return Some(event),
                // An unknown event of a newer allocator is ignored.
                Ok(Ok(Some(Event { event: None }))) => {}
                Ok(Ok(None) | Err(_)) | Err(_) => return None,
            }
        }
    }
}

impl Framework {
    pub fn new(client: &Client, info: FrameworkInfo) -> Self {
        Framework { client: client.clone(), info, session: String::new() }
    }

    /// The framework's id, which is empty until the first subscription.
    pub fn id(&self) -> &str {
        &self.info.framework_id
    }

    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Subscribes, or subscribes again after the stream has broken.
    pub async fn subscribe(&mut self) -> Result<Events, ClientError> {
        let request = SubscribeRequest { framework: Some(self.info.clone()), ..Default::default() };
        let answer = self.client.scheduler().subscribe(request).await;
        let stream = answer.map_err(|e| self.client.error("cannot subscribe", &e))?.into_inner();
        let mut events = Events { stream, silence: CALL_TIMEOUT };
        match events.next().await {
            Some(Payload::Subscribed(subscribed)) => {
                self.info.framework_id = subscribed.framework_id;
                self.session = subscribed.session;
                let heartbeat = match subscribed.heartbeat_ms {
                    0 => DEFAULT_HEARTBEAT,
                    ms => Duration::from_millis(ms),
                };
                events.silence = heartbeat.saturating_mul(SILENT_HEARTBEATS);
                Ok(events)
            }
            Some(Payload::Error(error)) => Err(ClientError::Ended(error.message)),
            Some(_) => Err(ClientError::Call {
                action: "cannot subscribe",
                message: "the allocator's first event was not SUBSCRIBED".into(),
            }),
            None => Err(ClientError::Unavailable {
                action: "cannot subscribe",
                message: "the stream ended before its first event".into(),
            }),
        }
    }

    pub async fn accept(&self, offer_id: String, tasks: Vec<TaskInfo>) -> Result<(), ClientError> {
        let request = AcceptRequest {
            caller: self.caller(),
            offer_ids: vec![offer_id],
            tasks,
            refuse_ms: None,
            operations: Vec::new(),
        };
        self.done("cannot launch it", self.client.scheduler().accept(request).await)
    }

    pub async fn decline(&self, offer_ids: Vec<String>) -> Result<(), ClientError> {
        if offer_ids.is_empty() {
            return Ok(());
        }
        let request = DeclineRequest { caller: self.caller(), offer_ids, refuse_ms: None };
        self.done("cannot decline an offer", self.client.scheduler().decline(request).await)
    }

    pub async fn suppress(&self) -> Result<(), ClientError> {
        let request = SuppressRequest { caller: self.caller(), ..Default::default() };
        self.done("cannot stop the offers", self.client.scheduler().suppress(request).await)
    }

    pub async fn revive(&self) -> Result<(), ClientError> {
        let request = ReviveRequest { caller: self.caller(), ..Default::default() };
        self.done("cannot ask for offers", self.client.scheduler().revive(request).await)
    }

    pub async fn kill(&self, task_id: &str, grace_ms: Option<u64>) -> Result<(), ClientError> {
        let request = KillRequest { caller: self.caller(), task_id: task_id.into(), grace_ms };
        self.done("cannot kill it", self.client.scheduler().kill(request).await)
    }

    /// Acknowledges an update. Those without a uuid need no acknowledgement.
    pub async fn acknowledge(&self, status: &TaskStatus) -> Result<(), ClientError> {
        if status.uuid.is_empty() {
            return Ok(());
        }
        let request = AcknowledgeRequest {
            caller: self.caller(),
            task_id: status.task_id.clone(),
            uuid: status.uuid.clone(),
        };
        self.done(
            "cannot acknowledge an update",
            self.client.scheduler().acknowledge(request).await,
        )
    }

    /// Ends the framework. Returns whether the allocator has answered; otherwise the failover timeout
    /// ends it later.
    pub async fn teardown(&self) -> bool {
        if self.id().is_empty() {
            return true;
        }
        let request = TeardownRequest { caller: self.caller() };
        let mut scheduler = self.client.scheduler();
        let answer = tokio::time::timeout(TEARDOWN_TIMEOUT, scheduler.teardown(request)).await;
        answer.is_ok_and(|answer| answer.is_ok())
    }

    fn caller(&self) -> Option<Caller> {
        let framework_id = self.info.framework_id.clone();
        Some(Caller { framework_id, session: self.session.clone() })
    }

    fn done<T>(&self, action: &'static str, answer: Result<T, Status>) -> Result<(), ClientError> {
        answer.map(|_| ()).map_err(|e| self.client.error(action, &e))
    }
}
