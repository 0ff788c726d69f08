//! Results that only a node has which is lost or removed. Their tasks run again, as if they had been lost with it.

use super::Engine;
use crate::{
    context::{FileProblem, Now},
    job::Job,
    results::{ResultState, TaskResult},
    task::Outcome,
};
use headroom_allocator_core::{agent_status::Standing, machine::State};
use headroom_types::{ids::AgentId, time::Time};
use std::{collections::BTreeMap, time::Duration};

/// A lost node has this long to return with its results, as after a reboot.
pub const RESULT_RETURN_TIME: Duration = Duration::from_secs(600);
/// This bounds the records of one step.
const MAX_LOSSES_PER_STEP: usize = 2_048;

/// The IDs of tasks, by the number of their job.
pub type TasksToRepeat = BTreeMap<u64, Vec<String>>;

#[derive(Debug, Default)]
pub(super) struct LostResults {
    /// For each lost node with an only copy: when its tasks run again.
    deadlines: BTreeMap<AgentId, Time>,
}

/// Whether the result is the one that counts, and its task may run again without anybody asking for that.
fn may_repeat(job: &Job, result: &TaskResult) -> bool {
    let Some(position) = job.spec().position(&result.task_id) else { return false };
    let is_wanted = match job.result() {
        // A foreground command has left by now.
        Some(result) => result.outcome == Outcome::Succeeded && job.spec().lease_ms.is_none(),
        None => job.is_live() && !job.is_recurring(),
    };
    is_wanted
        && result.counts()
        && result.has(ResultState::Due)
        && !job.spec().task(position).no_requeue
        && job.tasks.get(position).outcome() == Some(Outcome::Succeeded)
}

impl Engine {
    /// Gives up the results on removed nodes. The caller has to retry the returned tasks before the next commit.
    pub fn take_lost_results(&mut self, now: Now, state: &State) -> TasksToRepeat {
        let mut tasks = TasksToRepeat::new();
        if self.storage.is_read_only {
            return tasks;
        }
        let is_lost = |agent: &AgentId| state.agents.get(*agent).is_none();
        let lost: Vec<_> = self.uploads.agents_with_only_copy().filter(is_lost).collect();
        self.lost_results.deadlines.retain(|agent, _| lost.binary_search(agent).is_ok());
        let mut removed = Vec::new();
        let mut overdue = Vec::new();
        for agent in lost {
            let next_deadline = now.time + RESULT_RETURN_TIME;
            let deadline = self.lost_results.deadlines.entry(agent).or_insert(next_deadline);
            if state.absent.get(&agent) == Some(&Standing::Gone) {
                let most = MAX_LOSSES_PER_STEP - removed.len();
                removed.extend(self.uploads.results_on(agent).take(most));
            } else if now.time >= *deadline {
                let is_wanted = |(number, index): &(u64, usize)| {
                    let job = self.jobs.get(number);
                    job.is_some_and(|job| {
                        job.results.get(*index).is_some_and(|it| may_repeat(job, it))
                    })
                };
                let most = MAX_LOSSES_PER_STEP - overdue.len();
                overdue.extend(self.uploads.results_on(agent).filter(is_wanted).take(most));
                // The next step takes the rest.
                if overdue.len() < MAX_LOSSES_PER_STEP {
                    *deadline = next_deadline;
                }
            }
        }
        for result in overdue {
            self.note_loss(now, result, &mut tasks);
        }
        for (number, index) in removed {
            self.note_loss(now, (number, index), &mut tasks);
            self.give_up_result(now, number, index);
        }
        tasks
    }

    fn note_loss(&mut self, now: Now, (number, index): (u64, usize), tasks: &mut TasksToRepeat) {
        let Some(job) = self.jobs.get_mut(&number) else { return };
        let Some(result) = job.results.get(index).filter(|it| may_repeat(job, it)) else { return };
        let task_id = result.task_id.clone();
        let detail = format!(
            "the node {} has not uploaded them and is away, so their tasks run again",
            result.hostname
        );
        job.report(now.time, FileProblem::ResultLost, task_id.clone(), detail);
        tasks.entry(number).or_default().push(task_id);
    }

    fn give_up_result(&mut self, now: Now, number: u64, index: usize) {
        let Some(job) = self.jobs.get_mut(&number) else { return };
        let Some(result) = job.results.get(index) else { return };
        let problem = format!("the node {} was removed", result.hostname);
        let task_id = result.task_id.clone();
        job.results.update(index, |result| result.give_up(ResultState::Lost, &problem));
        job.report(now.time, FileProblem::ResultLost, task_id, problem);
        self.touch(now, number);
    }
}
