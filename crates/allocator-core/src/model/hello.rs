//! How an agent introduces itself: with its node and its tasks.

use crate::model::{
    domain::Domain, executor::Kind, framework_info::FrameworkInfo, shared_gpus::GpuNumber,
};
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    reservation::Parts,
    resources::Resources,
    task_status::TaskState,
};
use std::{collections::BTreeMap, time::Duration};

/// An agent introduces itself with its node and its tasks.
#[derive(Clone, Debug, Default)]
pub struct AgentHello {
    /// The agent's id; none until it has received one.
    pub agent: Option<AgentId>,
    /// A name that the agent chose for itself before it had an id. If the answer to its first hello
    /// is lost, the allocator knows it by this name. Empty: it has none.
    pub instance: String,
    /// The fingerprint of the key that the agent has proved; none: it came from this machine, or the
    /// cluster is open.
    pub key: Option<String>,
    /// Random names of the newest starts of agents with this state directory, the present one first.
    pub starts: Vec<String>,
    /// The newest epoch of the allocator that the agent knows. It refuses orders of older ones.
    pub epoch: u32,
    /// The node's name.
    pub hostname: String,
    /// The node's total resources.
    pub total: Resources,
    /// The node promises nothing as guaranteed.
    pub lends_only: bool,
    /// The node's IPv4 address; empty if unknown.
    pub ip: String,
    /// Attributes, by which frameworks choose nodes.
    pub attributes: BTreeMap<String, String>,
    /// The node's region and zone, if configured.
    pub domain: Option<Domain>,
    /// The part of the total that the agent's configuration reserves.
    pub reserved: Parts,
    /// The agent's tasks, including ended ones with undelivered updates.
    pub tasks: Vec<HeldTask>,
    /// The ids that their frameworks chose themselves, where they did.
    pub given_ids: BTreeMap<FrameworkId, String>,
    /// The frameworks of those that belong to jobs, for a registry that has lost them.
    pub jobs: BTreeMap<FrameworkId, FrameworkInfo>,
}

/// A task that an agent already has.
#[derive(Clone, Debug)]
pub struct HeldTask {
    /// The launch.
    pub handle: TaskHandle,
    /// The framework it belongs to.
    pub framework: FrameworkId,
    /// The framework's name for it.
    pub name: String,
    /// The role it was launched in.
    pub role: String,
    /// The task's resources.
    pub request: Resources,
    /// The reserved part of its resources.
    pub reserved: Parts,
    /// Whether its resources are lent.
    pub revocable: bool,
    /// The GPU that it holds a share of, as its launch order said.
    pub shared_gpu: Option<GpuNumber>,
    /// The task's newest state.
    pub state: TaskState,
    /// Whether it is an executor, or runs in one.
    pub kind: Kind,
    /// For how long the agent has had it. Zero if it does not say.
    pub age: Duration,
}
