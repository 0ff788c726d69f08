//! The state of a task and its reason, as frameworks see them.

use crate::ids::{AgentId, TaskHandle};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use thiserror::Error;

/// How far a task is. The numbers are those of `headroom.v1`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TaskState {
    /// Accepted, on its way to the agent.
    Staging = 1,
    /// Running.
    Running = 2,
    /// Asked to end.
    Killing = 3,
    /// Ended with exit code 0.
    Finished = 4,
    /// Ended otherwise by itself.
    Failed = 5,
    /// Ended because it was asked to.
    Killed = 6,
    /// Nobody knows of it any more.
    Lost = 7,
    /// Refused, its description was wrong.
    Error = 8,
    /// The agent does not answer. The task may run on, and its framework hears of it again then.
    Unreachable = 9,
}

impl TaskState {
    /// Whether it holds nothing any more.
    #[must_use]
    pub const fn is_terminal(self) -> bool {
        matches!(self, Self::Finished | Self::Failed | Self::Killed | Self::Lost | Self::Error)
    }

    /// Whether a task in this state holds its resources.
    #[must_use]
    pub const fn holds_resources(self) -> bool {
        matches!(self, Self::Staging | Self::Running | Self::Killing)
    }
}

/// A preemption that would happen again on the same node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Eviction {
    /// The node's disk was full, and the task held so much of it.
    DiskSpace { held_mib: u64, held_inodes: u32 },
    /// The node's owner has killed the task.
    ByOwner,
}

/// Why a task is in its state. The numbers are those of `headroom.v1`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reason {
    /// Nothing special.
    #[default]
    None = 0,
    /// Exit code other than 0, or a signal.
    CommandFailed = 1,
    /// Killed by the kernel for passing its memory limit.
    MemoryLimit = 2,
    /// Lent resources were taken back.
    Preempted = 3,
    /// The agent could not start it.
    LaunchFailed = 4,
    /// The task's description was wrong.
    InvalidTask = 5,
    /// The description of a task of its group was wrong, or the group's as a whole.
    InvalidGroup = 32,
    /// The offers it was to use are not there any more.
    InvalidOffers = 6,
    /// By a KILL call.
    KilledByFramework = 7,
    /// The operator asked.
    KilledByOperator = 8,
    /// The framework has ended.
    FrameworkRemoved = 9,
    /// The agent did not answer for too long.
    AgentLost = 10,
    /// The agent came back without it.
    AgentRestarted = 11,
    /// The agent did not answer for too long, and is back.
    AgentReturned = 14,
    /// The answer to a question.
    Reconciliation = 12,
    /// As `Reconciliation`: the task's agent is registered and does not have it.
    NotOnAgent = -1,
    /// The agent's state directory is full.
    StateDirectoryFull = 13,
    /// A task of its group failed or was ended, and so was it.
    GroupEnded = 33,
    /// The executor ended first.
    ExecutorEnded = 30,
    /// The executor did not register in time.
    ExecutorSilent = 31,
    /// It ran longer than it may.
    MaxCompletionTime = 20,
    /// A health check has a new result, or failed too often.
    HealthCheck = 21,
    /// What its check finds changed.
    Check = 22,
    /// An operator drains its agent.
    AgentDraining = 40,
    /// An operator has declared its agent gone, or drains it to that end.
    AgentGone = 41,
}

impl From<TaskState> for i32 {
    fn from(state: TaskState) -> Self {
        state as Self
    }
}

/// A number that no state has.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("{0} is no state of a task")]
pub struct NotAState(i32);

impl TryFrom<i32> for TaskState {
    type Error = NotAState;

    fn try_from(number: i32) -> Result<Self, NotAState> {
        Ok(match number {
            1 => Self::Staging,
            2 => Self::Running,
            3 => Self::Killing,
            4 => Self::Finished,
            5 => Self::Failed,
            6 => Self::Killed,
            7 => Self::Lost,
            8 => Self::Error,
            9 => Self::Unreachable,
            _ => return Err(NotAState(number)),
        })
    }
}

impl Reason {
    /// Whether a status of this reason answers a framework, rather than reporting a change.
    #[must_use]
    pub const fn is_answer(self) -> bool {
        matches!(self, Self::Reconciliation | Self::NotOnAgent)
    }
}

impl From<Reason> for i32 {
    fn from(reason: Reason) -> Self {
        match reason {
            Reason::NotOnAgent => Reason::Reconciliation as Self,
            reason => reason as Self,
        }
    }
}

impl From<i32> for Reason {
    /// A newer version can have reasons that this one does not know. They are ignored.
    fn from(number: i32) -> Self {
        match number {
            1 => Self::CommandFailed,
            2 => Self::MemoryLimit,
            3 => Self::Preempted,
            4 => Self::LaunchFailed,
            5 => Self::InvalidTask,
            6 => Self::InvalidOffers,
            7 => Self::KilledByFramework,
            8 => Self::KilledByOperator,
            9 => Self::FrameworkRemoved,
            10 => Self::AgentLost,
            11 => Self::AgentRestarted,
            12 => Self::Reconciliation,
            13 => Self::StateDirectoryFull,
            14 => Self::AgentReturned,
            20 => Self::MaxCompletionTime,
            21 => Self::HealthCheck,
            22 => Self::Check,
            30 => Self::ExecutorEnded,
            31 => Self::ExecutorSilent,
            32 => Self::InvalidGroup,
            33 => Self::GroupEnded,
            40 => Self::AgentDraining,
            41 => Self::AgentGone,
            _ => Self::None,
        }
    }
}

/// What a task's check found last; nothing yet, or nothing in time, without a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CheckResult {
    /// A command's exit code.
    Command(Option<i32>),
    /// A server's status code.
    Http(Option<u32>),
    /// Whether a connection came about.
    Tcp(Option<bool>),
}

impl CheckResult {
    /// Whether the check succeeded.
    #[must_use]
    pub fn is_success(self) -> bool {
        match self {
            Self::Command(code) => code == Some(0),
            Self::Http(status) => status.is_some_and(|status| (200..400).contains(&status)),
            Self::Tcp(succeeded) => succeeded == Some(true),
        }
    }
}

/// A task status update.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskStatus {
    /// The framework's name for it.
    pub name: String,
    /// Where it is.
    pub agent: Option<AgentId>,
    /// How far it is.
    pub state: TaskState,
    /// The task's newest state, where updates about it wait behind this one.
    pub latest: Option<TaskState>,
    /// Why.
    pub reason: Reason,
    /// For people.
    pub message: String,
    /// Of its main process.
    pub exit_code: Option<i32>,
    /// The signal that ended its main process.
    pub signal: Option<i32>,
    /// The launch that it is about; the core fills it in if there was one.
    pub handle: Option<TaskHandle>,
    /// Set: sent again until it is acknowledged.
    pub uuid: Option<[u8; 16]>,
    /// Milliseconds since 1970, on the sender's clock; 0: the core said it.
    pub timestamp_ms: u64,
    /// All else that an executor said; the core passes it on and never looks.
    pub payload: Vec<u8>,
    /// What its health check found last.
    pub healthy: Option<bool>,
    /// What its check found last.
    pub check: Option<CheckResult>,
    /// What the agent says of its container; the core passes it on and never looks.
    pub container: Option<Arc<[u8]>>,
}

impl TaskStatus {
    /// A status that the core itself makes: needs no acknowledgement.
    #[must_use]
    pub fn of(name: &str, agent: Option<AgentId>, state: TaskState, reason: Reason) -> Self {
        Self {
            name: name.to_owned(),
            agent,
            state,
            latest: None,
            reason,
            message: String::new(),
            exit_code: None,
            signal: None,
            uuid: None,
            timestamp_ms: 0,
            payload: Vec::new(),
            healthy: None,
            check: None,
            handle: None,
            container: None,
        }
    }

    /// Adds a message for people.
    #[must_use]
    pub fn saying(mut self, message: impl Into<String>) -> Self {
        self.message = message.into();
        self
    }
}
