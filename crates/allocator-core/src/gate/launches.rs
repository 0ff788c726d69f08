//! The answer to an accepted launch waits until the agent has stored its orders.
//!
//! | what dies before the agent stores an order | the framework |
//! |---|---|
//! | the allocator | gets no answer, and reconciles |
//! | the agent | waits: the allocator repeats the order |
//!
//! After that, the task is launched even if both die. An agent that stays away delays an answer by
//! [`MAX_STORING_STEPS`] at most. Then the launch is accepted all the same, as in Mesos.

use super::Leaving;
use crate::model::effect::{AgentOrder, Effect, Fact};
use headroom_types::ids::TaskHandle;
use std::collections::BTreeMap;

/// The steps that an answer waits for an agent.
pub const MAX_STORING_STEPS: u64 = 5;

/// Answers whose launches no agent has stored yet.
#[derive(Debug)]
pub(super) struct Launches<A> {
    answers: BTreeMap<u64, Held<A>>,
    /// The answer that waits for each launch.
    by_task: BTreeMap<TaskHandle, u64>,
    /// Answers held so far.
    held: u64,
    step: u64,
}

#[derive(Debug)]
struct Held<A> {
    answer: A,
    unstored: usize,
    since_step: u64,
}

impl<A> Default for Launches<A> {
    fn default() -> Self {
        Self { answers: BTreeMap::new(), by_task: BTreeMap::new(), held: 0, step: 0 }
    }
}

impl<A> Launches<A> {
    /// Keeps the answer if its command launches anything; else gives it back.
    pub(super) fn hold(&mut self, answer: A, effects: &[Effect]) -> Option<A> {
        let before = self.by_task.len();
        for effect in effects {
            let orders = match effect {
                Effect::Agent(_, AgentOrder::Launch(order)) => std::slice::from_ref(&**order),
                Effect::Agent(_, AgentOrder::LaunchGroup(orders)) => orders,
                _ => continue,
            };
            self.by_task.extend(orders.iter().map(|order| (order.handle, self.held)));
        }
        let unstored = self.by_task.len() - before;
        if unstored == 0 {
            return Some(answer);
        }
        self.answers.insert(self.held, Held { answer, unstored, since_step: self.step });
        self.held += 1;
        None
    }

    /// Appends the answers whose last launch is settled by what leaves from `from` on.
    pub(super) fn release(&mut self, from: usize, leaving: &mut Vec<Leaving<A>>) {
        if self.by_task.is_empty() {
            return;
        }
        let settled = leaving[from..].iter().filter_map(|one| match one {
            Leaving::Effect(Effect::Note(Fact::Stored(task) | Fact::Forgotten(task))) => {
                self.by_task.remove(task)
            }
            _ => None,
        });
        for number in settled.collect::<Vec<_>>() {
            let Some(held) = self.answers.get_mut(&number) else { continue };
            held.unstored -= 1;
            if held.unstored == 0 {
                let held = self.answers.remove(&number);
                leaving.extend(held.map(|held| Leaving::Answer(held.answer)));
            }
        }
    }

    pub(super) fn end_step(&mut self, leaving: &mut Vec<Leaving<A>>) {
        self.step += 1;
        while let Some(oldest) = self.answers.first_entry()
            && oldest.get().since_step + MAX_STORING_STEPS < self.step
        {
            let (number, held) = oldest.remove_entry();
            self.by_task.retain(|_, of| *of != number);
            leaving.push(Leaving::Answer(held.answer));
        }
    }

    pub(super) fn abandon(&mut self) -> impl Iterator<Item = A> {
        self.by_task.clear();
        std::mem::take(&mut self.answers).into_values().map(|held| held.answer)
    }
}
