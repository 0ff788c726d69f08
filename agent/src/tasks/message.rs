//! Orders and questions for the task manager.

use super::View;
use crate::{
    meter::KillOrder,
    tasks::{executors, gpus::UsageByProcess},
};
use headroom_agent_core::{local_lending::LocalLending, status_update::Kill, tasks::Input};
use headroom_proto::v1 as wire;
use std::{net::IpAddr, time::Duration};
use tokio::sync::oneshot;

/// An order or a question for the task manager.
#[derive(Debug)]
pub enum Message {
    /// Something that concerns the tasks alone.
    Input(Input),
    /// Start a task.
    Launch(Box<wire::Launch>),
    /// Start tasks that run together.
    LaunchGroup(wire::LaunchGroup),
    /// End a task.
    Kill(wire::KillTask),
    /// Kill a task, unless it has been promoted meanwhile.
    KillIfLent(u64, Kill),
    /// A framework has acknowledged an update.
    Acknowledge(wire::AcknowledgeStatus),
    /// A task on lent resources is guaranteed them from now on, or a guaranteed one has another size.
    Promote(wire::PromoteTask),
    /// Delete a volume.
    DestroyVolume(wire::DestroyVolume),
    /// Where the tasks of a job are.
    Peers(wire::Peers),
    /// A message of a framework to its executor.
    ToExecutor(wire::ExecutorMessage),
    /// The proof that a caller must bring to speak for an executor, if there is such an executor.
    Credentials {
        /// The framework's id.
        framework: String,
        /// The id in the executor's environment.
        executor: String,
        /// Where the answer goes.
        answer: oneshot::Sender<Option<executors::Credentials>>,
    },
    /// An executor calls.
    Executor(Box<executors::Call>),
    /// What processes use of the GPUs.
    GpuUsage(UsageByProcess),
    /// A task's checks have a new result.
    Checked(u64),
    /// The store has a new checkpoint of a running task.
    Checkpointed { framework: String, task: String },
    /// What the node's owner has decided. It is repeated while it may concern a task.
    Lending(LocalLending),
    /// A task's time limit is near.
    Warn(u64),
    /// A supervisor has ended.
    Ended(u64),
    /// The address by which others reach the node, before a hello.
    NodeIp(IpAddr),
    /// Where tasks reach the cluster from now on.
    Allocators(Box<headroom_client::Allocators>),
    /// All tasks, for a hello. Nothing more is reported until [`Message::Linked`].
    Inventory(oneshot::Sender<Vec<wire::HeldTask>>),
    /// All tasks, for the agent's pages.
    Snapshot(oneshot::Sender<View>),
    /// The allocator has welcomed the agent under this id.
    Linked(String),
    /// The allocator does not give the node up before this time since its boot.
    Lease(Duration),
}

impl From<KillOrder> for Message {
    fn from(order: KillOrder) -> Self {
        match order {
            KillOrder::Preempt(task, kill) => Self::Input(Input::Preempt(task, kill)),
            KillOrder::IfLent(task, kill) => Self::KillIfLent(task, kill),
        }
    }
}
