//! Gangs: tasks that get their places all in one decision, or none of them does.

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
