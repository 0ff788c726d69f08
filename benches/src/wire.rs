//! gRPC clients that play a framework and an agent against a real allocator.

use crate::error::BenchError;
use headroom_proto::v1::{
    self, AgentMessage, AllocatorMessage, agent_link_client::AgentLinkClient,
    agent_message::Message as FromAgent, allocator_message::Message as Order, event::Event,
    scheduler_client::SchedulerClient,
};
use std::time::Duration;
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{
    Streaming,
    transport::{Channel, Endpoint},
};

/// A timeout that only a fault reaches.
pub const LONG: Duration = Duration::from_secs(20);
const OUTGOING: usize = 1_024;

/// Opens a connection.
///
/// # Errors
/// Nothing listens at `address`.
pub async fn connect(address: &str) -> Result<Channel, BenchError> {
    let fault = |source| BenchError::Connect { address: address.to_owned(), source };
    let endpoint = Endpoint::from_shared(address.to_owned()).map_err(fault)?;
    endpoint.tcp_nodelay(true).connect().await.map_err(fault)
}

/// Waits for the next message; `what` names it in the error.
///
/// # Errors
/// No message came in time, or the stream broke.
pub async fn next<T>(stream: &mut Streaming<T>, what: &'static str) -> Result<T, BenchError> {
    let message = timeout(LONG, stream.message()).await;
    let message = message.map_err(|_| BenchError::Waited(what.to_owned()))?;
    message.map_err(BenchError::call(what))?.ok_or_else(|| BenchError::Waited(what.to_owned()))
}

#[must_use]
pub fn resources(cpus: f64, memory_mib: f64) -> v1::Resources {
    v1::Resources { cpus, memory_mib, ..Default::default() }
}

/// An agent's stream to the allocator.
#[derive(Debug)]
pub struct Agent {
    /// Messages to the allocator.
    pub to_allocator: mpsc::Sender<AgentMessage>,
    /// Messages from the allocator.
    pub orders: Streaming<AllocatorMessage>,
    /// The agent's id, given by the allocator.
    pub id: String,
}

impl Agent {
    /// Registers an agent.
    ///
    /// # Errors
    /// The allocator refused it or did not answer.
    pub async fn connect(address: &str, hello: v1::Hello) -> Result<Self, BenchError> {
        Self::over(connect(address).await?, hello).await
    }

    /// Registers an agent over a connection.
    ///
    /// # Errors
    /// The allocator refused it or did not answer.
    pub async fn over(channel: Channel, hello: v1::Hello) -> Result<Self, BenchError> {
        let (to_allocator, said) = mpsc::channel(OUTGOING);
        let hello = AgentMessage { message: Some(FromAgent::Hello(hello)) };
        to_allocator
            .send(hello)
            .await
            .map_err(|_| BenchError::Waited("a hello to be taken".to_owned()))?;
        let mut client = AgentLinkClient::new(channel);
        let call = client.connect(ReceiverStream::new(said)).await;
        let mut orders = call.map_err(BenchError::call("connect"))?.into_inner();
        match next(&mut orders, "a welcome").await?.message {
            Some(Order::Welcome(welcome)) => {
                Ok(Self { to_allocator, orders, id: welcome.agent_id })
            }
            other => Err(BenchError::Core(format!("not a welcome: {other:?}"))),
        }
    }
}

/// A subscribed framework.
#[derive(Debug)]
pub struct Framework {
    client: SchedulerClient<Channel>,
    caller: v1::Caller,
}

impl Framework {
    /// Subscribes a framework. Returns it with its stream of events.
    ///
    /// # Errors
    /// The allocator refused it or did not answer.
    pub async fn subscribe(
        address: &str,
        info: v1::FrameworkInfo,
    ) -> Result<(Self, Streaming<v1::Event>), BenchError> {
        Self::over(connect(address).await?, info).await
    }

    /// Subscribes a framework over a connection.
    ///
    /// # Errors
    /// The allocator refused it or did not answer.
    pub async fn over(
        channel: Channel,
        info: v1::FrameworkInfo,
    ) -> Result<(Self, Streaming<v1::Event>), BenchError> {
        let mut client = SchedulerClient::new(channel);
        let request = v1::SubscribeRequest { framework: Some(info), ..Default::default() };
        let call = client.subscribe(request).await;
        let mut events = call.map_err(BenchError::call("subscribe"))?.into_inner();
        match next(&mut events, "a subscription").await?.event {
            Some(Event::Subscribed(subscribed)) => {
                let v1::Subscribed { framework_id, session, .. } = subscribed;
                Ok((Self { client, caller: v1::Caller { framework_id, session } }, events))
            }
            other => Err(BenchError::Core(format!("not subscribed: {other:?}"))),
        }
    }

    fn caller(&self) -> Option<v1::Caller> {
        Some(self.caller.clone())
    }

    #[must_use]
    pub fn id(&self) -> &str {
        &self.caller.framework_id
    }

    /// Replaces the framework's requests for resources.
    ///
    /// # Errors
    /// The call failed.
    pub async fn want(&mut self, wanted: Vec<v1::Wanted>) -> Result<(), BenchError> {
        let request = v1::RequestRequest { caller: self.caller(), wanted, gang: None };
        self.client.request(request).await.map(drop).map_err(BenchError::call("request"))
    }

    /// Launches tasks on an offer.
    ///
    /// # Errors
    /// The call failed.
    pub async fn accept(
        &mut self,
        offer_id: &str,
        tasks: Vec<v1::TaskInfo>,
    ) -> Result<(), BenchError> {
        let request = v1::AcceptRequest {
            caller: self.caller(),
            offer_ids: vec![offer_id.to_owned()],
            tasks,
            refuse_ms: None,
            operations: Vec::new(),
        };
        self.client.accept(request).await.map(drop).map_err(BenchError::call("accept"))
    }

    /// Asks for no more offers.
    ///
    /// # Errors
    /// The call failed.
    pub async fn suppress(&mut self) -> Result<(), BenchError> {
        let request = v1::SuppressRequest { caller: self.caller(), ..Default::default() };
        self.client.suppress(request).await.map(drop).map_err(BenchError::call("suppress"))
    }

    /// Acknowledges a status update if it needs an acknowledgement.
    ///
    /// # Errors
    /// The call failed.
    pub async fn acknowledge(&mut self, status: &v1::TaskStatus) -> Result<(), BenchError> {
        if status.uuid.is_empty() {
            return Ok(());
        }
        let request = v1::AcknowledgeRequest {
            caller: self.caller(),
            task_id: status.task_id.clone(),
            uuid: status.uuid.clone(),
        };
        self.client.acknowledge(request).await.map(drop).map_err(BenchError::call("acknowledge"))
    }

    /// Ends the framework and its tasks.
    ///
    /// # Errors
    /// The call failed.
    pub async fn teardown(&mut self) -> Result<(), BenchError> {
        let request = v1::TeardownRequest { caller: self.caller() };
        self.client.teardown(request).await.map(drop).map_err(BenchError::call("teardown"))
    }
}
