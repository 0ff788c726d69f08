//! What a command gives back at once: a reply, or why it was refused.

use crate::model::limits::LimitScope;
use headroom_types::{
    ids::{AgentId, FrameworkId},
    reservation::Fault,
};
use thiserror::Error;

/// What a command gave back at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// Nothing but that it was done.
    Done,
    /// The agent of a hello.
    Agent(AgentId),
    /// The framework of a subscription.
    Framework(FrameworkId),
    /// Offers were accepted without their operations, for this reason.
    LeftOut(Box<Refusal>),
}

/// Why a command was refused; nothing has changed.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum Refusal {
    /// No framework of that id.
    #[error("framework {0} is not known here; subscribe again without an id")]
    UnknownFramework(FrameworkId),
    /// No agent of that id.
    #[error("agent {0} is not known here; it must say hello again")]
    UnknownAgent(AgentId),
    /// No such task.
    #[error("no task {0:?}")]
    UnknownTask(String),
    /// The caller's session is not the framework's newest.
    #[error("framework {0} has subscribed again since; use the newest session")]
    WrongSession(FrameworkId),
    /// An operator has declared the agent gone.
    #[error(
        "an operator has declared agent {0} gone; to use its node again start its agent with a new state directory"
    )]
    AgentGone(AgentId),
    /// An operator has taken the agent's machine down.
    #[error("an operator has taken machine {0} down; its agent is let in again when it is up")]
    MachineDown(String),
    /// Another machine has the agent's id, and is connected or expected back.
    #[error(
        "agent {0} is another one, on node {1}, and this state directory is a copy of its own; \
         start this agent with a new --state-dir"
    )]
    AgentElsewhere(AgentId, String),
    /// An agent knows a foreign epoch: a registry was lost, or an old copy of it restored.
    #[error("the agent knows of epoch {0}; this allocator begins a later one, connect again")]
    LaterEpoch(u32),
    /// An invitation was used too late.
    #[error("the invitation has expired; `headroom invite` makes a new one, for 15 minutes")]
    InvitationOver {
        /// Until when it counted, in seconds since 1970.
        until_s: u64,
        /// The allocator's time, likewise.
        now_s: u64,
    },
    /// The command needs a record.
    #[error("the registry can't be written now")]
    RegistryReadOnly,
    /// A field is wrong.
    #[error("{0}")]
    Invalid(String),
    /// Resources can't be reserved as requested.
    #[error("agent {0}: {1}")]
    Reservation(AgentId, Fault),
    /// A user or role has as many live jobs and frameworks as it may.
    #[error("{scope} has {live} live jobs and frameworks, {}", too_many(*limit))]
    TooManyJobs {
        /// Who has them.
        scope: LimitScope,
        /// How many there are.
        live: usize,
        /// An operator's limit. `None`: the rest of the cluster's bound is for other users.
        limit: Option<usize>,
    },
    /// A named bound is reached.
    #[error("at most {bound} {what} are allowed; {hint}")]
    Bound {
        /// Of what.
        what: &'static str,
        /// How many.
        bound: usize,
        /// What to do.
        hint: &'static str,
    },
}

fn too_many(limit: Option<usize>) -> String {
    let cause = match limit {
        Some(limit) => format!("and the limit is {limit} (`headroom limit list`)"),
        None => "and what the cluster can hold besides is kept for other users".to_owned(),
    };
    format!(
        "{cause}; wait until some have finished, cancel some, or submit many commands as one array"
    )
}
