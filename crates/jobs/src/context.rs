//! What a job's controller reads besides its job, and what it asks for.

use crate::{
    attempt::Attempt,
    bad_nodes::{SetAside, SetAsideNodes},
    limits::Limits,
    starvation::Moves,
};
use headroom_allocator_core::{
    command::Command,
    effect::OfferMade,
    machine::{Machine, State},
};
use headroom_types::{ids::AgentId, resources::Resources, time::Time};
use std::sync::Arc;

#[derive(Clone, Copy, Debug, Default)]
pub struct Now {
    pub time: Time,
    pub unix_ms: u64,
}

/// What the engine wants done for a job, in this order. Nothing may leave before the engine's records are durable.
#[derive(Debug)]
pub enum Action {
    Core(Box<Command>),
    /// Subscribe as the job's framework, in the engine's session.
    Subscribe,
    Launch(Arc<OfferMade>, Vec<Start>),
    /// Check the owner's rights, and answer with this token.
    Authorize(u64),
    Peers(Vec<AgentId>, Peers),
    /// Log that its last change is rolled back.
    RolledBack,
}

/// One launch: a task, or a batch of them.
#[derive(Debug)]
pub struct Start {
    pub name: String,
    pub positions: Vec<usize>,
    pub is_batch: bool,
    /// What it holds at first.
    pub resources: Resources,
    /// Set: it may grow up to this, beyond its request.
    pub max_memory_mib: Option<f64>,
    /// Where all ranks of its gang are.
    pub gang: Option<Arc<[Rank]>>,
}

/// The place of a gang's task. Those of one node follow each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rank {
    /// Its node's.
    pub hostname: String,
    /// At which the other ranks reach its node.
    pub address: String,
    /// Its first port, and its last.
    pub port: u16,
    pub last_port: u16,
    /// The number of its node in the gang, and its own number there.
    pub node: usize,
    pub local_rank: usize,
}

/// Where a job's tasks are, so that they reach one another by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peers {
    pub known: Vec<Peer>,
    /// The IDs of tasks that may run at an address that this leader has not heard.
    pub unknown: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    pub task_id: String,
    pub service: String,
    pub address: String,
    pub key: String,
    pub is_healthy: bool,
}

/// What people may want to hear of a job.
#[derive(Clone, Debug)]
pub enum Event {
    Started,
    Finished,
    /// A task of a job that outlives failures has failed.
    Failing(Box<Attempt>),
    /// The cluster has interrupted a task, other than by a preemption.
    Interrupted(Box<Attempt>),
    /// A scheduled time has come, and the run before has not finished.
    Missed {
        has_started: bool,
    },
    NodeSetAside(Box<SetAside>),
    Files {
        problem: FileProblem,
        task_id: String,
        detail: String,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileProblem {
    CheckpointFailed,
    CheckpointSkipped,
    ResultRefused,
    ResultExpired,
    ResultLost,
}

#[derive(Debug)]
pub(crate) struct Context<'a> {
    pub(crate) now: Now,
    pub(crate) machine: &'a Machine,
    pub(crate) session: u64,
    pub(crate) limits: &'a Limits,
    /// When a result of this moment expires.
    pub(crate) store_until_ms: u64,
    pub(crate) set_aside: &'a mut SetAsideNodes,
    pub(crate) moves: &'a mut Moves,
    pub(crate) last_token: &'a mut u64,
    pub(crate) actions: Vec<Action>,
}

impl<'a> Context<'a> {
    pub(crate) const fn state(&self) -> &'a State {
        self.machine.state()
    }

    pub(crate) fn command(&mut self, command: Command) {
        self.actions.push(Action::Core(Box::new(command)));
    }
}
