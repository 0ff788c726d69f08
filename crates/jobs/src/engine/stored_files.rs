//! The files in the store that the jobs' records name, and the results that one job gets of another.

use super::Engine;
use crate::{
    attempt::Attempt,
    context::Now,
    controller::POLL_INTERVAL,
    error::JobError,
    job::Job,
    stored::{Archive, StoredResults},
};
use headroom_allocator_core::{ids::AgentId, tasks::TaskState, time::Time};
use std::collections::BTreeSet;

/// The store may delete all others.
#[derive(Debug, Default)]
pub struct NamedFiles {
    /// The URIs of input files, each with whether a job that has not finished needs it.
    pub inputs: Vec<(String, bool)>,
    /// The IDs of what nodes have uploaded.
    pub uploaded: BTreeSet<String>,
}

/// An archive of results, with the directory that `job fetch` would unpack it in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResultFile<'a> {
    pub directory: String,
    pub archive: &'a Archive,
}

impl Job {
    /// That of each task.
    pub fn last_attempts(&self) -> impl Iterator<Item = &Attempt> {
        self.attempts.task_ids().filter_map(|id| self.attempts.last_of(id))
    }

    fn successes(&self) -> impl Iterator<Item = &Attempt> {
        self.last_attempts().filter(|attempt| attempt.state == TaskState::Finished)
    }

    /// The stored results of the tasks that have succeeded.
    pub fn result_files(&self) -> impl Iterator<Item = ResultFile<'_>> {
        self.successes().flat_map(move |attempt| {
            let name = &self.summary().name;
            let own =
                attempt.task_id.strip_prefix(name.as_str()).and_then(|rest| rest.strip_prefix('-'));
            let directory = match own.unwrap_or(&attempt.task_id) {
                own if own == name => name.clone(),
                own => format!("{name}/{own}"),
            };
            attempt
                .stored
                .archives()
                .iter()
                .map(move |archive| ResultFile { directory: directory.clone(), archive })
        })
    }

    /// A success whose results the store does not have.
    #[must_use]
    pub fn unstored_result(&self) -> Option<&Attempt> {
        self.successes().find(|attempt| !matches!(attempt.stored.results, StoredResults::In(_)))
    }

    pub(super) fn has_stored_results(&self) -> bool {
        self.attempts.newest_first().any(|attempt| !attempt.stored.archives().is_empty())
    }
}

impl Engine {
    /// Checkpoints of a finished job are kept for `kept_ms`, as results are.
    #[must_use]
    pub fn named_files(&self, now_ms: u64, kept_ms: u64) -> NamedFiles {
        let (mut named, sources) = (NamedFiles::default(), self.sources());
        for job in self.jobs.values() {
            named.inputs.extend(job.inputs().map(|uri| (uri.clone(), !job.is_finished())));
            let is_kept = |attempt: &&Attempt| {
                now_ms < attempt.stored.until_ms || sources.contains(&job.number())
            };
            let of_attempts = job.attempts.newest_first().filter(is_kept).flat_map(|attempt| {
                attempt
                    .stored
                    .archives()
                    .iter()
                    .map(|it| it.id.as_str())
                    .chain(attempt.stored.output_id())
            });
            let is_recent = job.result().is_none_or(|result| now_ms < result.finished_ms + kept_ms);
            let tasks = job.tasks.detailed(0).take_while(|_| is_recent);
            let checkpoints =
                tasks.filter_map(|(_, task)| task.checkpoints.as_ref()).flat_map(|it| &it.saved);
            for id in of_attempts.chain(checkpoints.map(|it| it.archive.id.as_str())) {
                if !named.uploaded.contains(id) {
                    named.uploaded.insert(id.to_owned());
                }
            }
        }
        named
    }

    /// The jobs whose results an unfinished one needs.
    #[must_use]
    pub fn sources(&self) -> BTreeSet<u64> {
        self.unfinished_below(u64::MAX)
            .flat_map(|job| job.spec().inputs_from.iter().copied())
            .collect()
    }

    /// Has nodes upload the results and output again that the store has lost.
    pub fn upload_again(&mut self, is_missing: impl Fn(&str) -> bool) {
        for job in self.jobs.values() {
            let is_stored =
                |number: &usize| job.attempts.get(*number).is_some_and(|it| it.stored.until_ms > 0);
            job.attempts
                .numbers()
                .filter(is_stored)
                .for_each(|number| self.uploads.add_attempt(job, number, Time::ZERO, &is_missing));
        }
    }

    /// Has tasks do without a checkpoint that is damaged or lost. Returns whether a task had it.
    pub fn drop_checkpoint(&mut self, now: Now, id: &str) -> bool {
        let mut found = Vec::new();
        for job in self.unfinished_below(u64::MAX) {
            let tasks = job
                .tasks
                .detailed(0)
                .filter_map(|(at, task)| Some((at, task.checkpoints.as_ref()?)));
            let tasks = tasks
                .filter(|(_, checkpoints)| checkpoints.saved.iter().any(|it| it.archive.id == id));
            found.extend(tasks.map(|(position, _)| (job.number(), position)));
        }
        for &(number, position) in &found {
            self.jobs.entry(number).and_modify(|job| {
                job.tasks.update(position, |task| {
                    task.checkpoints.get_or_insert_default().saved.retain(|it| it.archive.id != id)
                });
            });
            self.touch(now, number);
        }
        !found.is_empty()
    }

    /// Forgets the stored result of a task for one of its job's outputs.
    ///
    /// # Errors
    /// Another job needs it, or the registry cannot be written.
    pub fn delete_results(
        &mut self,
        now: Now,
        number: u64,
        task_id: &str,
        output: &str,
    ) -> Result<(), JobError> {
        self.check_writable()?;
        let is_needed = self.sources().contains(&number);
        let job = self.jobs.get_mut(&number).ok_or(JobError::Unknown(number))?;
        let last = job
            .attempts
            .last_number_of(task_id)
            .ok_or_else(|| JobError::UnknownTask(task_id.to_owned()))?;
        if is_needed {
            return Err(JobError::ResultsNeeded(job.summary().name.clone()));
        }
        job.attempts.update_stored(last, |stored| {
            if let StoredResults::In(archives) = &mut stored.results {
                *archives =
                    archives.iter().filter(|archive| archive.path != output).cloned().collect();
            }
        });
        self.touch(now, number);
        Ok(())
    }

    /// The unexpired results that only this node has, each with its job.
    pub fn results_only_on(
        &self,
        agent: AgentId,
        now_ms: u64,
    ) -> impl Iterator<Item = (&Job, &Attempt)> {
        self.jobs.values().filter(|job| !job.summary().outputs.is_empty()).flat_map(move |job| {
            let is_only_there = move |attempt: &&Attempt| {
                attempt.agent == Some(agent)
                    && attempt.results_expire_ms.is_some_and(|expiry_ms| now_ms < expiry_ms)
                    && attempt.stored.problem().is_some()
            };
            job.last_attempts().filter(is_only_there).map(move |attempt| (job, attempt))
        })
    }

    /// Has a job wait until the store has the results that it needs. Returns when to look again.
    pub(super) fn check_inputs_from(&mut self, now: Time, number: u64) -> Option<Time> {
        let job = self
            .jobs
            .get(&number)
            .filter(|job| job.is_live() && !job.spec().inputs_from.is_empty())?;
        let is_ready = |source: &Job| source.is_finished() && source.unstored_result().is_none();
        // Until then the dependency on that job holds it, and wakes it.
        let is_due = job.header().waits_for.is_empty();
        if is_due && now < job.controller.next_results_check {
            return job.controller.awaited_results.map(|_| job.controller.next_results_check);
        }
        let mut sources = job.spec().inputs_from.iter().copied();
        let awaited =
            sources.find(|source| !is_due || !self.jobs.get(source).is_some_and(is_ready));
        let controller = &mut self.jobs.get_mut(&number)?.controller;
        controller.awaited_results = awaited;
        controller.next_results_check = if is_due { now + POLL_INTERVAL } else { now };
        awaited.filter(|_| is_due).map(|_| now + POLL_INTERVAL)
    }
}
