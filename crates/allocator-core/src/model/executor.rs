//! Executors: containers where a framework's own program runs many tasks (Mesos' custom executors).
//!
//! An executor holds resources once on each agent, however many tasks it runs. So it is entered
//! among the tasks, with a handle and a place in every ledger. A framework may have two executors
//! of one id on an agent, one on promised and one on lent resources. The agent can then preempt the
//! lent one without touching the other.

use headroom_types::{
    ids::{AgentId, TaskHandle},
    reservation::Parts,
    resources::Resources,
};
use std::sync::Arc;

/// The bound on executors of a framework.
pub const MAX_EXECUTORS: usize = 20_000;

/// Where an executor is, whether on lent resources, and its id.
pub type ExecutorKey = (AgentId, bool, Arc<str>);

/// What a framework says of an executor, with each task that is to run in it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Executor {
    /// Names the same executor on every agent.
    pub id: String,
    /// What it holds itself, beside its tasks.
    pub request: Resources,
    /// The reserved parts of that (`None`: see [`Parts::draw`]).
    pub reserved: Option<Parts>,
    /// It is no program of its framework's: the agent itself runs its tasks.
    pub is_default: bool,
    /// All else about it; the core passes it on, and looks only whether it is the same.
    pub payload: Vec<u8>,
}

/// What a task has to do with executors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Kind {
    /// A task with its own container.
    #[default]
    Alone,
    /// It is one.
    Executor {
        /// Whether the agent itself runs its tasks.
        is_default: bool,
        /// What its framework said of it, as a number to compare; relearned ones have none.
        digest: Option<u64>,
    },
    /// It runs in this one.
    In(TaskHandle),
}

/// The executor that launches are for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Host {
    /// It is there.
    There(TaskHandle),
    /// It is to be launched with them, as this.
    New(Kind),
}

impl Kind {
    /// Whether it is an executor.
    #[must_use]
    pub const fn is_executor(self) -> bool {
        matches!(self, Self::Executor { .. })
    }
}
