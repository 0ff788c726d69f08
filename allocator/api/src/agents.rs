//! The gRPC service for agents, `headroom.v1.AgentLink`. Each agent has one stream.

mod directory;
mod docker;
mod exec_sessions;
mod files;
mod version;

pub use directory::Directory;
pub use docker::DockerService;
pub use files::{FileError, MAX_READS, READ_TIMEOUT};

use headroom_allocator_core::{command::Command, effect::AgentOrder, machine::Refusal};
use headroom_allocator_service::{
    convert::{
        self,
        agent::{FromAgent, Orders, hello_in, message_in, order_out},
    },
    driver::{AgentLink, CallError, Driver, Ended, Feed},
};
use headroom_proto::v1::{
    self, AgentMessage, AllocatorMessage, agent_link_server::AgentLink as Service,
    agent_message::Message as In, allocator_message::Message as Out,
};
use headroom_server::connections::Peer;
use std::{
    net::SocketAddr,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};
use tokio::sync::{mpsc, watch};
use tokio_stream::Stream;
use tonic::{Request, Response, Status, Streaming};
use tracing::{debug, info, warn};

/// Time within which an agent must register after opening its stream.
pub const HELLO_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of file requests that wait for one agent's stream.
const READ_QUEUE: usize = 256;

#[derive(Clone, Debug)]
pub struct AgentService {
    driver: Driver,
    directory: Directory,
    step: Duration,
    agent_timeout: Duration,
}

impl AgentService {
    /// Creates the service.
    #[must_use]
    pub const fn new(
        driver: Driver,
        directory: Directory,
        step: Duration,
        agent_timeout: Duration,
    ) -> Self {
        Self { driver, directory, step, agent_timeout }
    }

    async fn hello(
        &self,
        hello: v1::Hello,
        from: Option<SocketAddr>,
        key: Option<String>,
    ) -> Result<Response<Outgoing>, Status> {
        let (mut hello, introduction, descriptions) = hello_in(hello)?;
        hello.key = key;
        hello.ip = ip_of(&introduction.address, from);
        if let Err(refusal) = version::check(&introduction.version) {
            warn!(hostname = hello.hostname, "refused an agent: {refusal}");
            return Err(Status::failed_precondition(refusal.to_string()));
        }
        let hostname = hello.hostname.clone();
        let (link, feed) = match self.driver.connect_agent(hello, descriptions).await {
            Ok(connected) => connected,
            Err(CallError::Refused(
                refusal @ (Refusal::Invalid(_)
                | Refusal::UnknownAgent(_)
                | Refusal::AgentElsewhere(..)),
            )) => {
                return Ok(self.refuse(&hostname, &refusal, false));
            }
            Err(CallError::Refused(
                refusal @ (Refusal::AgentGone(_) | Refusal::MachineDown(_)),
            )) => {
                return Ok(self.refuse(&hostname, &refusal, true));
            }
            Err(error) => return Err(error.into()),
        };
        info!(agent = %link.agent, hostname, address = introduction.address, "an agent registered");
        let (reads, waiting) = mpsc::channel(READ_QUEUE);
        self.directory.enter(link, introduction, reads);
        let open =
            OpenStream { link, driver: self.driver.clone(), directory: self.directory.clone() };
        let orders = self.orders(link.epoch);
        Ok(Response::new(Outgoing::open(feed, waiting, orders, open)))
    }

    fn orders(&self, epoch: u32) -> Orders {
        Orders {
            epoch,
            step: self.step,
            agent_timeout: self.agent_timeout,
            is_closed: self.driver.access().is_closed(),
        }
    }

    fn refuse(&self, hostname: &str, refusal: &Refusal, ends_tasks: bool) -> Response<Outgoing> {
        warn!(hostname, "refused an agent: {refusal}");
        let epoch = if ends_tasks { self.driver.epoch().into() } else { 0 };
        Response::new(Outgoing::refused(v1::Refused {
            reason: refusal.to_string(),
            ends_tasks,
            epoch,
        }))
    }
}

#[tonic::async_trait]
impl Service for AgentService {
    type ConnectStream = Outgoing;
    type AttachStream = Streaming<v1::ExecInput>;

    async fn attach(
        &self,
        request: Request<Streaming<v1::ExecOutput>>,
    ) -> Result<Response<Self::AttachStream>, Status> {
        self.directory.exec_sessions.attach(request.into_inner()).await.map(Response::new)
    }

    async fn connect(
        &self,
        request: Request<Streaming<AgentMessage>>,
    ) -> Result<Response<Outgoing>, Status> {
        let from = request.remote_addr();
        let peer = request.extensions().get::<Peer>();
        let key = peer.and_then(|peer| peer.caller().key()).map(str::to_owned);
        let mut messages = request.into_inner();
        let first = tokio::time::timeout(HELLO_TIMEOUT, messages.message()).await;
        let first = first.map_err(|_| Status::deadline_exceeded("no hello came"))??;
        let Some(In::Hello(hello)) = first.and_then(|first| first.message) else {
            return Err(Status::invalid_argument("message: the first must be a hello"));
        };
        let response = self.hello(hello, from, key).await?;
        if let Some(open) = &response.get_ref().open {
            let (link, driver) = (open.link, self.driver.clone());
            let listening = Listening {
                link,
                driver,
                directory: self.directory.clone(),
                trouble: response.get_ref().trouble.clone(),
            };
            tokio::spawn(listening.run(messages, response.get_ref().ended()));
        }
        Ok(response)
    }
}

/// The address that identifies the agent's machine. This is the address of its HTTP server, or, if
/// that is only reachable locally, the one from which the agent connects.
fn ip_of(address: &str, from: Option<SocketAddr>) -> String {
    let own = address.parse().map(|address: SocketAddr| address.ip()).ok();
    let own = own.filter(|ip| !ip.is_loopback() && !ip.is_unspecified());
    let ip = own.or_else(|| from.map(|from| from.ip().to_canonical()));
    ip.map(|ip| ip.to_string()).unwrap_or_default()
}

/// Receives the messages of one agent, from its registration to the end of the stream.
struct Listening {
    link: AgentLink,
    driver: Driver,
    directory: Directory,
    trouble: watch::Sender<Option<Status>>,
}

impl Listening {
    async fn run(
        self,
        mut messages: Streaming<AgentMessage>,
        ended: Option<watch::Receiver<Option<Ended>>>,
    ) {
        let Some(mut ended) = ended else { return };
        let agent = self.link.agent;
        loop {
            // A message takes a kilobyte, and each agent's future would have space for all that live across an await.
            let message = tokio::select! {
                message = messages.message() => message.map(|it| it.map(|it| self.take(it))),
                // The allocator ends the stream: it was replaced, the agent reads too slowly, or
                // the allocator is stopping.
                _ = ended.wait_for(Option::is_some) => break,
            };
            match message {
                Ok(Some(Ok(None))) => {}
                Ok(Some(Ok(Some(command)))) => {
                    Box::pin(self.driver.from_agent(self.link, *command)).await
                }
                Ok(Some(Err(wrong))) => {
                    warn!(%agent, "{wrong}; closed its stream");
                    self.trouble.send_replace(Some(wrong.into()));
                    break;
                }
                Ok(None) => break,
                Err(status) => {
                    debug!(%agent, "the agent's stream broke: {}", status.message());
                    break;
                }
            }
        }
        info!(%agent, "the agent's stream ended");
        self.directory.leave(self.link);
        Box::pin(self.driver.from_agent(self.link, Command::AgentGone(agent))).await;
    }

    /// Returns the command for the core, if the message is one.
    fn take(&self, message: AgentMessage) -> Result<Option<Box<Command>>, convert::Wrong> {
        // Agents of a later release also send what this allocator does not know.
        let Some(message) = message.message else { return Ok(None) };
        match message_in(self.link.agent, message)? {
            FromAgent::Command(command) => return Ok(Some(command)),
            FromAgent::File(chunk) => self.directory.answer(self.link.agent, chunk),
        }
        Ok(None)
    }
}

/// The messages to one agent.
#[derive(Debug)]
pub struct Outgoing {
    feed: Option<Feed<AgentOrder>>,
    said: Option<mpsc::Receiver<Box<Out>>>,
    orders: Orders,
    refusal: Option<v1::Refused>,
    /// Set by the receiving side after an invalid message.
    trouble: watch::Sender<Option<Status>>,
    open: Option<OpenStream>,
}

impl Outgoing {
    fn refused(refused: v1::Refused) -> Self {
        let orders = Orders {
            epoch: 0,
            step: Duration::ZERO,
            agent_timeout: Duration::ZERO,
            is_closed: false,
        };
        let trouble = watch::Sender::new(None);
        Self { feed: None, said: None, orders, refusal: Some(refused), trouble, open: None }
    }

    fn open(
        feed: Feed<AgentOrder>,
        said: mpsc::Receiver<Box<Out>>,
        orders: Orders,
        open: OpenStream,
    ) -> Self {
        Self {
            feed: Some(feed),
            said: Some(said),
            orders,
            refusal: None,
            trouble: watch::Sender::new(None),
            open: Some(open),
        }
    }

    fn ended(&self) -> Option<watch::Receiver<Option<Ended>>> {
        self.feed.as_ref().map(Feed::watch)
    }
}

impl Stream for Outgoing {
    type Item = Result<AllocatorMessage, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Some(refused) = self.refusal.take() {
            let refused = Out::Refused(refused);
            return Poll::Ready(Some(Ok(AllocatorMessage { message: Some(refused) })));
        }
        let this = &mut *self;
        let (Some(feed), Some(open)) = (&mut this.feed, &this.open) else {
            return Poll::Ready(None);
        };
        match feed.poll_next(context) {
            Poll::Ready(Some(order)) => {
                return Poll::Ready(Some(Ok(order_out(this.orders, open.link.agent, order))));
            }
            Poll::Ready(None) => {
                let said = this.trouble.borrow().clone();
                let ended = || headroom_allocator_service::driver::status::ended(feed.ended());
                let status = said.or_else(ended);
                this.feed = None;
                return Poll::Ready(status.map(Err));
            }
            Poll::Pending => {}
        }
        if let Some(said) = &mut this.said {
            match said.poll_recv(context) {
                Poll::Ready(Some(message)) => {
                    return Poll::Ready(Some(Ok(AllocatorMessage { message: Some(*message) })));
                }
                Poll::Ready(None) => this.said = None,
                Poll::Pending => {}
            }
        }
        Poll::Pending
    }
}

/// Represents an open stream. Dropping it tells the core that the stream has ended.
#[derive(Debug)]
struct OpenStream {
    link: AgentLink,
    driver: Driver,
    directory: Directory,
}

impl OpenStream {
    fn tell(&self, command: Command) {
        let (driver, link) = (self.driver.clone(), self.link);
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move { driver.from_agent(link, command).await });
        }
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.directory.leave(self.link);
        self.tell(Command::AgentGone(self.link.agent));
    }
}
