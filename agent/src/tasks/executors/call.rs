//! Calls of executors, checked, on its way to the task manager.

use headroom_proto::mesos::v1::{
    TaskInfo, TaskState, TaskStatus,
    executor::{self, Event, call::Type},
    task_status::Source,
};
use thiserror::Error;
use tokio::sync::{mpsc, oneshot};

/// Why a call was refused, with Mesos' codes.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum CallError {
    /// 400.
    #[error("{0}")]
    Wrong(String),
    /// 401.
    #[error(
        "this is not the executor it says it is: send the value of \
         MESOS_EXECUTOR_AUTHENTICATION_TOKEN as a bearer token, or call from its container"
    )]
    Unproven,
    /// 403.
    #[error("Executor is not subscribed")]
    NotSubscribed,
    /// 501.
    #[error("Unknown call type")]
    Unknown,
    /// 503.
    #[error("{0}")]
    Busy(&'static str),
}

/// Where a call's answer goes.
pub type Answer = oneshot::Sender<Result<(), CallError>>;

/// A call of one executor.
#[derive(Debug)]
pub struct Call {
    /// The framework's id.
    pub framework_id: String,
    /// The id in the executor's environment.
    pub executor_id: String,
    /// The call itself.
    pub kind: CallKind,
    /// Where the answer goes.
    pub answer: Answer,
}

/// The kinds of calls.
#[derive(Debug)]
pub enum CallKind {
    /// Send events here from now on.
    Subscribe {
        /// Tasks with unacknowledged updates.
        unacknowledged_tasks: Vec<TaskInfo>,
        /// Those updates.
        unacknowledged_updates: Vec<TaskStatus>,
        /// Where events go.
        events: mpsc::Sender<Event>,
    },
    /// The state of a task.
    Update(Box<TaskStatus>),
    /// A message to the framework.
    Message(Vec<u8>),
    /// No news.
    Heartbeat,
}

/// Reads a call; `events`: where its events would go.
pub(super) fn kind(
    call: executor::Call,
    events: impl FnOnce() -> mpsc::Sender<Event>,
) -> Result<CallKind, CallError> {
    let missing = |what: &str| CallError::Wrong(format!("Expecting '{what}' to be present"));
    let executor_id = call.executor_id.value.clone();
    Ok(match call.r#type() {
        Type::Unknown => return Err(CallError::Unknown),
        Type::Subscribe => {
            let subscribe = call.subscribe.ok_or_else(|| missing("subscribe"))?;
            let updates = subscribe.unacknowledged_updates.into_iter().map(|update| update.status);
            CallKind::Subscribe {
                unacknowledged_tasks: subscribe.unacknowledged_tasks,
                unacknowledged_updates: updates.collect(),
                events: events(),
            }
        }
        Type::Update => {
            let status = call.update.ok_or_else(|| missing("update"))?.status;
            check(&status, &executor_id)?;
            CallKind::Update(Box::new(status))
        }
        Type::Message => {
            CallKind::Message(call.message.ok_or_else(|| missing("message"))?.data.into())
        }
        Type::Heartbeat => CallKind::Heartbeat,
    })
}

/// Mesos' rules for updates (src/slave/validation.cpp).
fn check(status: &TaskStatus, executor_id: &str) -> Result<(), CallError> {
    let wrong = |why: &str| Err(CallError::Wrong(why.to_owned()));
    match status.uuid.as_ref().map(|uuid| uuid.len()) {
        None => return wrong("Expecting 'uuid' to be present"),
        Some(16) => {}
        Some(_) => return wrong("Not a valid UUID"),
    }
    if status.executor_id.as_ref().is_some_and(|id| id.value != executor_id) {
        return wrong("ExecutorID in Call does not match ExecutorID in TaskStatus");
    }
    if status.source.is_none() || status.source() != Source::Executor {
        return wrong("Received Call from executor with a source other than SOURCE_EXECUTOR");
    }
    if status.state() == TaskState::TaskStaging {
        return wrong("Received TASK_STAGING from executor, which is not allowed");
    }
    Ok(())
}
