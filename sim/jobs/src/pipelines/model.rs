//! What the user may expect, by what the tasks have done and without any bound.

use super::{TRUE_OFFSET_MS, store::Store};
use crate::{Violation, world::World};
use headroom_allocator_service::jobs::records;
use headroom_jobs::{job::JobState, task::Outcome};
use headroom_types::ids::{AgentId, TaskHandle};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

pub(super) const USER: &str = "ann";

/// An exit with 0.
#[derive(Clone, Debug)]
pub(super) struct Success {
    pub(super) job: u64,
    pub(super) task: String,
    pub(super) handle: TaskHandle,
    pub(super) agent: AgentId,
    /// Its exit, or the last time at which its array was not finished.
    pub(super) kept_since: Duration,
    /// The wall clock was wrong at one of these times, so it may stay for longer.
    pub(super) is_misdated: bool,
    /// The ID of its result. `None`: it has written none.
    pub(super) file: Option<String>,
    pub(super) input: Option<BTreeSet<String>>,
}

/// The results that a job had when it finished.
#[derive(Debug)]
pub(super) struct Version {
    pub(super) files: BTreeSet<String>,
    pub(super) has_succeeded: bool,
    pub(super) has_gaps: bool,
}

#[derive(Debug, Default)]
pub(super) struct ModelJob {
    pub(super) is_cron: bool,
    pub(super) has_checkpoints: bool,
    pub(super) source: Option<u64>,
    pub(super) takes_any_result: bool,
    pub(super) is_finished: bool,
    pub(super) versions: Vec<Version>,
    /// By task: its last one.
    pub(super) successes: BTreeMap<String, Success>,
    /// By task: the steps of work that its next attempt must find.
    pub(super) owed_work: BTreeMap<String, u64>,
    /// Its successful tasks have had different inputs.
    pub(super) has_mixed_inputs: bool,
}

#[derive(Debug, Default)]
pub(super) struct Model {
    pub(super) retention: Duration,
    pub(super) jobs: BTreeMap<u64, ModelJob>,
    /// The successes that the user has seen, and whose results she has not deleted.
    pub(super) owed: BTreeMap<TaskHandle, Success>,
    seen: BTreeSet<TaskHandle>,
    pub(super) promised: usize,
}

/// The files that `job fetch` would find for an attempt. `None`: it would not find the attempt.
fn listed_files(world: &World, success: &Success) -> Option<Vec<String>> {
    let leader = &world.leader;
    let job = leader.jobs.engine.job(success.job)?;
    let task = records::task_out(
        leader.machine.state(),
        job,
        job.task(&success.task)?,
        &leader.viewer(USER),
    );
    let start_id = success.handle.to_string();
    let mut attempts = task.results.into_iter().filter_map(|it| it.attempt).chain(task.attempts);
    let attempt = attempts.find(|it| it.start_id == start_id && it.finished_ms.is_some())?;
    Some(attempt.stored_results.into_iter().map(|file| file.id).collect())
}

impl Model {
    pub(super) fn new(retention: Duration) -> Self {
        Self { retention, ..Self::default() }
    }

    /// Notes the jobs that have finished, and the runs of cron jobs.
    pub(super) fn observe(&mut self, world: &World) {
        for (number, own) in self.jobs.iter_mut().filter(|(_, own)| !own.is_finished) {
            let Some(job) = world.leader.jobs.engine.job(*number) else { continue };
            let succeeded = JobState::Finished(Outcome::Succeeded);
            let counts = |success: &&Success| {
                if own.is_cron {
                    // Its exit was acknowledged.
                    world.agents.iter().all(|agent| !agent.tasks.contains_key(&success.handle))
                } else {
                    job.task(&success.task).is_some_and(|task| task.state == succeeded)
                }
            };
            let successes: Vec<_> = own.successes.values().filter(counts).collect();
            for success in successes.iter().filter(|success| self.seen.insert(success.handle)) {
                self.owed.insert(success.handle, (*success).clone());
                self.promised += 1;
            }
            for success in self.owed.values_mut().filter(|it| it.job == *number && !own.is_cron) {
                success.is_misdated |= world.leader.setup.clock_offset_ms != TRUE_OFFSET_MS;
                if !job.is_finished() && world.now < success.kept_since + self.retention {
                    success.kept_since = world.now;
                }
            }
            own.has_mixed_inputs |= successes.iter().any(|it| it.input != successes[0].input);
            if job.is_finished() {
                let files: BTreeSet<_> =
                    successes.iter().filter_map(|it| it.file.clone()).collect();
                let has_gaps = successes.len() < job.counts().total as usize;
                own.versions.push(Version {
                    files,
                    has_succeeded: job.state() == succeeded,
                    has_gaps,
                });
                own.is_finished = true;
            }
        }
    }

    /// Those that have not expired, each with its file.
    fn kept(&self, now: Duration) -> impl Iterator<Item = (&Success, &String)> {
        let kept =
            self.owed.values().filter(move |success| now < success.kept_since + self.retention);
        kept.filter_map(|success| Some((success, success.file.as_ref()?)))
    }

    /// Each result is in the store, or on its way from a node of the cluster.
    pub(super) fn check_results(&self, world: &World, store: &Store) -> Result<(), Violation> {
        if let Some((&job, _)) = self.jobs.iter().find(|(_, job)| job.has_mixed_inputs) {
            return Err(Violation::WrongInput {
                job,
                problem: "its tasks have had different ones",
            });
        }
        // Listing them takes most of a run's time.
        let lists = world.now.as_millis().is_multiple_of(3_000);
        for (success, file) in self.kept(world.now).filter(|(_, file)| !store.lost.contains(*file))
        {
            let lost = |problem| {
                Err(Violation::ResultLost { task: success.task.clone(), problem, at: world.now })
            };
            let is_stored = store.files.contains(file);
            if !is_stored && store.deleted.contains(file) {
                return lost("the store has deleted it");
            }
            if !is_stored && world.agents.iter().all(|agent| agent.id != Some(success.agent)) {
                return lost("its node was removed");
            }
            if lists
                && listed_files(world, success)
                    .is_none_or(|files| is_stored != files.contains(file))
            {
                return lost("its task does not list it");
            }
        }
        Ok(())
    }

    /// In the end the store has all that nodes can give it, and nothing that has expired.
    pub(super) fn unsettled(&self, world: &World, store: &Store) -> Option<String> {
        let has_node =
            |success: &Success| world.agents.iter().any(|agent| agent.id == Some(success.agent));
        let mut kept = self.kept(world.now);
        if let Some((success, _)) =
            kept.find(|(it, file)| !store.files.contains(*file) && has_node(it))
        {
            return Some(format!("the result of {} is not stored", success.task));
        }
        let is_needed =
            |number| self.jobs.values().any(|job| !job.is_finished && job.source == Some(number));
        let overdue = self.owed.values().find(|success| {
            world.now > success.kept_since + 2 * self.retention
                && !success.is_misdated
                && !is_needed(success.job)
                && success.file.as_ref().is_some_and(|file| {
                    store.files.contains(file) && !store.misdated.contains(file)
                })
        });
        overdue.map(|success| format!("the result of {} has not expired", success.task))
    }
}
