//! The answers of frameworks to inverse offers.

use super::framework_id::shown_id;
use crate::history::History;
use headroom_allocator_core::{
    agents::Agent, inverse::Answer, machine::State, maintenance::MachineId, time::Time,
};
use std::{sync::Arc, time::Duration};

/// A framework's answer to an inverse offer.
pub(super) struct InverseAnswer {
    pub(super) machine: MachineId,
    pub(super) framework_id: Arc<str>,
    pub(super) answer: Answer,
    pub(super) age: Duration,
}

impl InverseAnswer {
    pub(super) fn all(state: &State, history: &History, now: Time) -> Vec<Self> {
        let of = |agent: &Agent| {
            let machine = state.maintenance.machine(&agent.node)?.clone();
            Some((agent.id, machine))
        };
        let answers = state.agents.iter().filter_map(of).flat_map(|(id, machine)| {
            state.inverse.of(id).filter_map(move |(framework, inverse_offer)| {
                let (answer, at) = inverse_offer.answer?;
                let (machine, framework_id) = (machine.clone(), shown_id(history, framework));
                Some(Self { machine, framework_id, answer, age: now.since(at) })
            })
        });
        answers.collect()
    }
}
