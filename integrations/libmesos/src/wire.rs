//! The envelopes of Mesos' scheduler API.
//!
//! The framework's own messages pass through as encoded bytes: protobuf writes a nested message and
//! a `bytes` field alike. So fields that this library does not know are kept.

use prost::{Message, Oneof};

/// `mesos.v1.scheduler.Call`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Call {
    /// An encoded FrameworkID.
    #[prost(bytes = "vec", optional, tag = "1")]
    framework_id: Option<Vec<u8>>,
    #[prost(int32, optional, tag = "2")]
    kind: Option<i32>,
    #[prost(oneof = "Body", tags = "3, 4, 5, 6, 8, 9, 10, 11, 15, 16, 19")]
    pub(crate) body: Option<Body>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum Body {
    #[prost(message, tag = "3")]
    Subscribe(Subscribe),
    #[prost(message, tag = "4")]
    Accept(Accept),
    #[prost(message, tag = "5")]
    Decline(Decline),
    #[prost(message, tag = "6")]
    Kill(Kill),
    #[prost(message, tag = "8")]
    Acknowledge(Acknowledge),
    #[prost(message, tag = "9")]
    Reconcile(Reconcile),
    #[prost(message, tag = "10")]
    Message(ExecutorMessage),
    #[prost(message, tag = "11")]
    Request(Request),
    #[prost(message, tag = "15")]
    Revive(Roles),
    #[prost(message, tag = "16")]
    Suppress(Roles),
    #[prost(message, tag = "19")]
    UpdateFramework(Subscribe),
}

const TEARDOWN: i32 = 2;

impl Call {
    pub(crate) const TEARDOWN: Self = Self { framework_id: None, kind: Some(TEARDOWN), body: None };

    /// The call with the caller's id.
    pub(crate) fn of(self, framework_id: Option<Vec<u8>>) -> Self {
        Self { framework_id, ..self }
    }

    /// The call's name in Mesos' API.
    pub(crate) fn name(&self) -> &'static str {
        self.body.as_ref().map_or("TEARDOWN", |body| body.kind().1)
    }
}

impl Body {
    fn kind(&self) -> (i32, &'static str) {
        match self {
            Self::Subscribe(_) => (1, "SUBSCRIBE"),
            Self::Accept(_) => (3, "ACCEPT"),
            Self::Decline(_) => (4, "DECLINE"),
            Self::Kill(_) => (6, "KILL"),
            Self::Acknowledge(_) => (8, "ACKNOWLEDGE"),
            Self::Reconcile(_) => (9, "RECONCILE"),
            Self::Message(_) => (10, "MESSAGE"),
            Self::Request(_) => (11, "REQUEST"),
            Self::Revive(_) => (5, "REVIVE"),
            Self::Suppress(_) => (12, "SUPPRESS"),
            Self::UpdateFramework(_) => (17, "UPDATE_FRAMEWORK"),
        }
    }
}

impl From<Body> for Call {
    fn from(body: Body) -> Self {
        Self { framework_id: None, kind: Some(body.kind().0), body: Some(body) }
    }
}

/// What a framework says of itself, when it subscribes and later.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Subscribe {
    #[prost(bytes = "vec", required, tag = "1")]
    pub(crate) framework_info: Vec<u8>,
    #[prost(string, repeated, tag = "2")]
    pub(crate) suppressed_roles: Vec<String>,
    /// Encoded OfferConstraints.
    #[prost(bytes = "vec", optional, tag = "3")]
    pub(crate) offer_constraints: Option<Vec<u8>>,
}

/// The roles that a call is about. None: all.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Roles {
    #[prost(string, repeated, tag = "1")]
    pub(crate) roles: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Accept {
    #[prost(bytes = "vec", repeated, tag = "1")]
    pub(crate) offer_ids: Vec<Vec<u8>>,
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub(crate) operations: Vec<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "3")]
    pub(crate) filters: Option<Vec<u8>>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Decline {
    #[prost(bytes = "vec", repeated, tag = "1")]
    pub(crate) offer_ids: Vec<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "2")]
    pub(crate) filters: Option<Vec<u8>>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Kill {
    #[prost(bytes = "vec", required, tag = "1")]
    pub(crate) task_id: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Acknowledge {
    #[prost(bytes = "vec", required, tag = "1")]
    pub(crate) agent_id: Vec<u8>,
    #[prost(bytes = "vec", required, tag = "2")]
    pub(crate) task_id: Vec<u8>,
    #[prost(bytes = "vec", required, tag = "3")]
    pub(crate) uuid: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Reconcile {
    #[prost(message, repeated, tag = "1")]
    pub(crate) tasks: Vec<Task>,
}

/// A task to reconcile.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Task {
    #[prost(bytes = "vec", required, tag = "1")]
    pub(crate) task_id: Vec<u8>,
    #[prost(bytes = "vec", optional, tag = "2")]
    pub(crate) agent_id: Option<Vec<u8>>,
}

/// A message to an executor, or from one.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ExecutorMessage {
    #[prost(bytes = "vec", required, tag = "1")]
    pub(crate) agent_id: Vec<u8>,
    #[prost(bytes = "vec", required, tag = "2")]
    pub(crate) executor_id: Vec<u8>,
    #[prost(bytes = "vec", required, tag = "3")]
    pub(crate) data: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Request {
    #[prost(bytes = "vec", repeated, tag = "1")]
    pub(crate) requests: Vec<Vec<u8>>,
}

/// `mesos.v1.scheduler.Event`, as far as Mesos' Java classes know it.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Envelope {
    #[prost(oneof = "Event", tags = "2, 3, 4, 5, 6, 7, 8")]
    pub(crate) event: Option<Event>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum Event {
    #[prost(message, tag = "2")]
    Subscribed(Subscribed),
    #[prost(message, tag = "3")]
    Offers(Offers),
    #[prost(message, tag = "4")]
    Rescind(Rescind),
    #[prost(message, tag = "5")]
    Update(Update),
    #[prost(message, tag = "6")]
    Message(ExecutorMessage),
    #[prost(message, tag = "7")]
    Failure(Failure),
    #[prost(message, tag = "8")]
    Error(ErrorMessage),
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Subscribed {
    #[prost(bytes = "vec", required, tag = "1")]
    pub(crate) framework_id: Vec<u8>,
    #[prost(double, optional, tag = "2")]
    pub(crate) heartbeat_interval_seconds: Option<f64>,
    #[prost(bytes = "vec", required, tag = "3")]
    pub(crate) master_info: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Offers {
    #[prost(bytes = "vec", repeated, tag = "1")]
    pub(crate) offers: Vec<Vec<u8>>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Rescind {
    #[prost(bytes = "vec", required, tag = "1")]
    pub(crate) offer_id: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Update {
    /// An encoded TaskStatus.
    #[prost(bytes = "vec", required, tag = "1")]
    pub(crate) status: Vec<u8>,
}

/// An agent is lost, or one of its executors.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Failure {
    #[prost(bytes = "vec", required, tag = "1")]
    pub(crate) agent_id: Vec<u8>,
    #[prost(bytes = "vec", optional, tag = "2")]
    pub(crate) executor_id: Option<Vec<u8>>,
    #[prost(int32, optional, tag = "3")]
    pub(crate) status: Option<i32>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ErrorMessage {
    #[prost(string, required, tag = "1")]
    pub(crate) message: String,
}
