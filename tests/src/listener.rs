//! A minimal allocator for one agent. The test gives the orders and reads every report as it
//! arrives.

use std::{
    pin::Pin,
    sync::Mutex,
    time::{Duration, Instant},
};

use headroom_proto::v1::{
    AgentMessage, AllocatorMessage, ExecInput, ExecOutput, FrameworkInfo, Hello, Launch, Report,
    TaskInfo, TaskReport, Welcome,
    agent_link_server::{AgentLink, AgentLinkServer},
    agent_message::Message as FromAgent,
    allocator_message::Message as Order,
};
use tokio::{
    net::TcpListener,
    sync::mpsc::{self, Receiver, Sender},
    time::timeout,
};
use tokio_stream::{
    Stream,
    wrappers::{ReceiverStream, TcpListenerStream},
};
use tonic::{Request, Response, Status, Streaming, transport::Server};

use crate::wait::LONG;

/// Capacity of the channels; no test sends more messages.
const ROOM: usize = 4_096;

/// The allocator's side of the agent's stream.
#[derive(Debug)]
pub struct Listener {
    /// The address as `host:port`.
    pub address: String,
    orders: Sender<Order>,
    heard: Receiver<(Instant, FromAgent)>,
    /// Arrival and sequence number of the last report.
    last: Option<(Instant, u64)>,
    /// Reports that never came: a starved agent sends only its newest one.
    pub lost: u64,
}

impl Listener {
    /// Listens. The agent will send a report every `step`.
    ///
    /// # Panics
    /// No port is free.
    pub async fn start(step: Duration) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("bound").to_string();
        let (orders, ordered) = mpsc::channel(ROOM);
        let (tell, heard) = mpsc::channel(ROOM);
        let step_ms = u64::try_from(step.as_millis()).unwrap_or(1_000);
        let service = LinkService { tell, ordered: Mutex::new(Some(ordered)), step_ms };
        let server = Server::builder().add_service(AgentLinkServer::new(service));
        tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
        Self { address, orders, heard, last: None, lost: 0 }
    }

    /// Waits for the agent's registration.
    ///
    /// # Panics
    /// The agent's first message is no registration, or none comes.
    pub async fn hello(&mut self) -> Hello {
        match timeout(LONG, self.heard.recv()).await.expect("an agent") {
            Some((_, FromAgent::Hello(hello))) => hello,
            other => panic!("not a hello: {other:?}"),
        }
    }

    /// Launches a task on guaranteed resources.
    ///
    /// # Panics
    /// The agent has disconnected.
    pub async fn launch(&self, handle: u64, task: TaskInfo) {
        let framework = FrameworkInfo::default();
        let launch = Launch {
            epoch: 1,
            handle,
            framework_id: "F1-1".into(),
            framework_user: framework.user,
            role: "*".into(),
            revocable: false,
            task: prost::Message::encode_to_vec(&task),
            ..Launch::default()
        };
        self.orders.send(Order::Launch(launch)).await.expect("an agent");
    }

    /// Waits for the next report. Returns it with the time of its arrival.
    async fn report(&mut self) -> (Instant, Report) {
        loop {
            match timeout(LONG, self.heard.recv()).await.expect("a report") {
                Some((at, FromAgent::Report(report))) => return (at, report),
                Some(_) => {}
                None => panic!("the agent is gone"),
            }
        }
    }

    /// Reads reports until `is_so` holds for one. Returns all of them, each with the time since the
    /// report before it.
    ///
    /// # Panics
    /// No report matches in time.
    pub async fn reports_until(
        &mut self,
        what: &str,
        mut is_so: impl FnMut(&[TaskReport]) -> bool,
    ) -> Vec<(Duration, Vec<TaskReport>)> {
        let mut seen = Vec::new();
        let deadline = Instant::now() + LONG;
        loop {
            let (at, report) = self.report().await;
            assert!(
                Instant::now() < deadline,
                "timed out waiting until {what}; last report: {report:?}"
            );
            let Some((before, sequence)) = self.last.replace((at, report.sequence)) else {
                continue;
            };
            self.lost += report.sequence - sequence - 1;
            let done = is_so(&report.tasks);
            seen.push((at - before, report.tasks));
            if done {
                return seen;
            }
        }
    }
}

#[derive(Debug)]
struct LinkService {
    tell: Sender<(Instant, FromAgent)>,
    ordered: Mutex<Option<Receiver<Order>>>,
    step_ms: u64,
}

#[tonic::async_trait]
impl AgentLink for LinkService {
    type ConnectStream = Pin<Box<dyn Stream<Item = Result<AllocatorMessage, Status>> + Send>>;
    type AttachStream = tokio_stream::Empty<Result<ExecInput, Status>>;

    async fn attach(
        &self,
        _: Request<Streaming<ExecOutput>>,
    ) -> Result<Response<Self::AttachStream>, Status> {
        Err(Status::unimplemented("no command was ordered"))
    }

    async fn connect(
        &self,
        request: Request<Streaming<AgentMessage>>,
    ) -> Result<Response<Self::ConnectStream>, Status> {
        let mut ordered = self.ordered.lock().ok().and_then(|mut ordered| ordered.take());
        let mut ordered = ordered.take().ok_or_else(|| Status::unavailable("only one link"))?;
        let (say, said) = mpsc::channel(ROOM);
        let welcome = Welcome {
            agent_id: "A1-1".into(),
            epoch: 1,
            step_ms: self.step_ms,
            ..Welcome::default()
        };
        let message = |order| Ok(AllocatorMessage { message: Some(order) });
        say.try_send(message(Order::Welcome(welcome))).ok();
        tokio::spawn(async move {
            while let Some(order) = ordered.recv().await {
                if say.send(message(order)).await.is_err() {
                    return;
                }
            }
        });
        let (tell, mut heard) = (self.tell.clone(), request.into_inner());
        tokio::spawn(async move {
            while let Ok(Some(AgentMessage { message: Some(said) })) = heard.message().await {
                if tell.send((Instant::now(), said)).await.is_err() {
                    return;
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(said))))
    }
}
