//! The cluster as its readers see it: the command line, Mesos' API and `/metrics`.
//!
//! The deciding thread makes a view at most once a turn, and only if somebody asks. It copies the
//! tables, but shares the tasks and their histories. Readers convert the view on their own threads.

use crate::state::history::History;
use headroom_allocator_core::machine::{Machine, State};
use headroom_types::time::Time;

/// The cluster at the end of one turn.
#[derive(Debug)]
pub struct View {
    /// That moment, on the core's clock.
    pub now: Time,
    pub epoch: u32,
    pub state: State,
    pub history: History,
}

impl View {
    pub fn of(machine: &Machine, history: &History, now: Time) -> Self {
        let state = machine.state().clone();
        Self { now, epoch: machine.epoch(), state, history: history.clone() }
    }
}
