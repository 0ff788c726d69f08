//! Orders to agents.

use crate::model::{executor::Kind, shared_gpus::GpuNumber};
use headroom_types::{
    ids::{FrameworkId, TaskHandle},
    reservation::Parts,
    resources::Resources,
    task_status::Reason,
};
use std::{sync::Arc, time::Duration};
use thiserror::Error;

/// An order to an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AgentOrder {
    /// The agent is registered; orders follow.
    Welcome,
    /// The answer to the agent's heartbeat with this number.
    Heartbeat(u64),
    /// Launch one task or executor.
    Launch(Arc<LaunchOrder>),
    /// Launch all of these or none, in one executor; it comes first if it is new.
    LaunchGroup(Arc<[LaunchOrder]>),
    /// A task that ran on lent resources holds these as a promise from now on. It runs on.
    Promote {
        /// The task.
        task: TaskHandle,
        /// What it holds now.
        request: Resources,
        /// The reserved part of that.
        reserved: Parts,
    },
    /// Kill a task or an executor.
    Kill {
        /// The task.
        task: TaskHandle,
        /// From SIGTERM to SIGKILL; none: as the task says. With [`Reason::AgentDraining`], and with
        /// [`Reason::Preempted`] unless it is zero, this is the longest that it may be.
        grace: Option<Duration>,
        /// Why.
        reason: Reason,
    },
    /// Hand a framework's message to its executor.
    ToExecutor {
        /// The executor.
        executor: TaskHandle,
        /// The message.
        data: Vec<u8>,
    },
    /// Remove a volume with its content.
    DestroyVolume {
        /// The role that it is reserved for.
        role: String,
        /// The volume's id.
        volume: String,
    },
    /// The framework has acknowledged this update.
    Acknowledge {
        /// The task.
        task: TaskHandle,
        /// The update.
        uuid: [u8; 16],
    },
    /// Kill all tasks and do not come back; this ends the stream.
    Dismiss(Dismissal),
}

/// Why an agent is dismissed.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum Dismissal {
    /// An operator declared it gone.
    #[error("an operator has declared this agent gone")]
    DeclaredGone,
    /// An operator took its machine down for maintenance.
    #[error("an operator has taken this agent's machine down")]
    MachineDown,
}

/// All that an agent needs for a launch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LaunchOrder {
    /// The launch.
    pub handle: TaskHandle,
    /// For whom.
    pub framework: FrameworkId,
    /// The id that it chose itself; empty: none.
    pub given_id: String,
    /// Whom to run as, if the task names nobody.
    pub user: String,
    /// The name of the framework's principal, and their ID for a node that has no such account.
    pub person: Option<(String, u32)>,
    /// The role.
    pub role: String,
    /// Whether what it holds is lent.
    pub revocable: bool,
    /// The GPU that it shares with all other tasks of this number on the agent.
    pub shared_gpu: Option<GpuNumber>,
    /// The reserved part of what it holds, its volumes included.
    pub reserved: Parts,
    /// Whether it is an executor, or runs in one.
    pub kind: Kind,
    /// What the framework wrote.
    pub payload: Vec<u8>,
    /// Of an executor: all else that the framework said of itself
    /// ([`crate::model::command::FrameworkInfo::payload`]).
    pub said: Vec<u8>,
}
