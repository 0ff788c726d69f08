//! Gangs: tasks that get their places all in one decision, or none of them does.

use crate::{
    amounts::{slots::SlotSet, time::Time},
    model::slot::SeatSlot,
};

/// How the tasks of one request are placed together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gang {
    /// The fewest tasks that may start. If fewer fit, none starts. Tasks that found no place are dropped.
    pub at_least: usize,
    /// Maximum number of tasks on one agent; none: as many as fit.
    pub per_agent: Option<usize>,
    /// An attribute that has the same value on all their agents, such as `rack`.
    pub within: Option<String>,
}

/// A gang that waits.
#[derive(Clone, Debug)]
pub struct WaitingGang {
    pub terms: Gang,
    /// The start of its turn in the queue for gathering.
    pub(crate) queued: Time,
    /// How often agents were gathered for it in vain.
    pub(crate) vain: u32,
}

/// The agents that are kept free for one gang, or for one large task.
#[derive(Clone, Debug)]
pub struct Gathering {
    pub(crate) seat: SeatSlot,
    pub(crate) agents: SlotSet,
    pub(crate) since: Time,
    pub(crate) is_for_gang: bool,
}
