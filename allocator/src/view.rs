//! The cluster as its readers see it: the command line, Mesos' API and `/metrics`.
//!
//! The deciding thread makes a view at most once a turn, and only if somebody asks. It copies the
//! tables, but shares the tasks and their histories. Readers convert the view on their own threads.

use crate::history::History;
use headroom_allocator_core::{
    machine::{Machine, State},
    tasks::{Task, TaskState},
    time::Time,
};

/// The cluster at the end of one turn.
#[derive(Debug)]
pub(crate) struct View {
    /// That moment, on the core's clock.
    pub(crate) now: Time,
    pub(crate) epoch: u32,
    pub(crate) state: State,
    pub(crate) history: History,
}

impl View {
    pub(crate) fn of(machine: &Machine, history: &History, now: Time) -> Self {
        let state = machine.state().clone();
        Self { now, epoch: machine.epoch(), state, history: history.clone() }
    }
}

/// The state of a task as readers see it: nobody knows whether the tasks of a silent agent run.
pub(crate) fn state_seen(state: &State, task: &Task) -> TaskState {
    let answers = state.agents.get(task.agent).is_some_and(|agent| agent.connected);
    if answers || task.state.is_terminal() { task.state } else { TaskState::Unreachable }
}
