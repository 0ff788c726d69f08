//! A framework that uses the gRPC API.

use std::time::Duration;

use headroom_proto::v1::{
    AcceptRequest, AcknowledgeRequest, Caller, Event, FrameworkInfo, Offer, Resources,
    SubscribeRequest, TaskInfo, TaskStatus, event::Event as FromAgent,
    scheduler_client::SchedulerClient,
};
use tokio::time::timeout;
use tonic::{
    Status, Streaming,
    transport::{Channel, Endpoint},
};

use crate::wait::LONG;

/// A subscribed framework.
#[derive(Debug)]
pub struct Framework {
    /// The client for calls.
    pub client: SchedulerClient<Channel>,
    /// The framework's identity, which every call carries.
    pub caller: Caller,
    events: Streaming<Event>,
}

impl Framework {
    /// Subscribes a framework.
    ///
    /// # Errors
    /// The allocator refused the subscription.
    ///
    /// # Panics
    /// Nothing listens at the address, or the allocator does not answer.
    pub async fn subscribe(address: &str, info: FrameworkInfo) -> Result<Self, Status> {
        let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("an address");
        let mut client = SchedulerClient::new(endpoint.connect().await.expect("a connection"));
        let request = SubscribeRequest { framework: Some(info), ..Default::default() };
        let mut events = client.subscribe(request).await?.into_inner();
        let Some(FromAgent::Subscribed(subscribed)) = next(&mut events, LONG).await else {
            panic!("not subscribed")
        };
        let caller = Caller { framework_id: subscribed.framework_id, session: subscribed.session };
        Ok(Self { client, caller, events })
    }

    /// Waits for the next event; none if it does not come in time.
    pub async fn event(&mut self, within: Duration) -> Option<FromAgent> {
        next(&mut self.events, within).await
    }

    /// Waits for an offer of at least this many CPUs and skips smaller ones.
    ///
    /// # Panics
    /// No such offer comes.
    pub async fn offer(&mut self, cpus: f64) -> Offer {
        loop {
            let Some(said) = self.event(LONG).await else { panic!("no offer came") };
            let FromAgent::Offers(offers) = said else { continue };
            let fits = |offer: &Offer| offer.resources.as_ref().is_some_and(|r| r.cpus >= cpus);
            if let Some(offer) = offers.offers.into_iter().find(fits) {
                return offer;
            }
        }
    }

    /// Waits for the next status update and acknowledges it.
    ///
    /// # Panics
    /// No update comes.
    pub async fn update(&mut self) -> TaskStatus {
        loop {
            let Some(said) = self.event(LONG).await else { panic!("no update came") };
            let FromAgent::Update(status) = said else { continue };
            self.acknowledge(&status).await.expect("acknowledged");
            return status;
        }
    }

    /// Acknowledges an update, if it needs that.
    ///
    /// # Errors
    /// The allocator refused the call, or is gone.
    pub async fn acknowledge(&mut self, status: &TaskStatus) -> Result<(), Status> {
        if status.uuid.is_empty() {
            return Ok(());
        }
        let (caller, uuid) = (Some(self.caller.clone()), status.uuid.clone());
        let acknowledge = AcknowledgeRequest { caller, task_id: status.task_id.clone(), uuid };
        self.client.acknowledge(acknowledge).await.map(drop)
    }

    /// Launches tasks on an offer.
    ///
    /// # Errors
    /// The allocator refused the call.
    pub async fn accept(&mut self, offer: &Offer, tasks: Vec<TaskInfo>) -> Result<(), Status> {
        let request = AcceptRequest {
            caller: Some(self.caller.clone()),
            offer_ids: vec![offer.offer_id.clone()],
            tasks,
            refuse_ms: Some(600_000),
            operations: Vec::new(),
        };
        self.client.accept(request).await.map(drop)
    }
}

/// A task that runs `line` in a shell.
#[must_use]
pub fn task(name: &str, resources: Resources, line: &str) -> TaskInfo {
    let command = headroom_proto::v1::Command { shell: line.into(), ..Default::default() };
    TaskInfo {
        task_id: name.into(),
        resources: Some(resources),
        command: Some(command),
        ..Default::default()
    }
}

async fn next(events: &mut Streaming<Event>, within: Duration) -> Option<FromAgent> {
    timeout(within, events.message()).await.ok()?.ok()??.event
}
