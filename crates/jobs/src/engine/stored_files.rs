//! The files in the store that the jobs' records name, and those that the store lacks.

use super::Engine;
use crate::{
    attempt::Attempt,
    context::{FileProblem, Now},
    error::JobError,
    job::Job,
    migrate,
    results::{OutputResult, ResultState, TaskResult},
    stored::{Archive, StoredOutput},
};
use headroom_types::{
    ids::{AgentId, TaskHandle},
    time::Time,
};
use std::collections::BTreeSet;

/// The store may delete all others.
#[derive(Debug, Default)]
pub struct NamedFiles {
    /// The URIs of input files, each with whether a job that has not finished needs it.
    pub inputs: Vec<(String, bool)>,
    /// The IDs of what nodes have uploaded. One may occur several times.
    pub uploaded: Vec<String>,
}

/// The named files that the store lacks.
#[derive(Clone, Debug, Default)]
pub struct MissingFiles {
    pub ids: BTreeSet<String>,
    /// An allocator that has led before may still bring them.
    pub may_return: bool,
}

impl MissingFiles {
    fn concerns(&self, archive: &Archive) -> bool {
        archive.missing.is_some() || self.ids.contains(&archive.id)
    }

    fn mark(&self, archive: &mut Archive) {
        archive.set_missing(self.ids.contains(&archive.id), self.may_return);
    }

    /// Output whose time is over is not lost. Returns whether there was any.
    fn note_expired_output(&self, job: &mut Job, wall_ms: u64) -> bool {
        let outputs = job.attempts.numbered().filter(|(_, it)| {
            it.stored.until_ms <= wall_ms
                && it.stored.output_id().is_some_and(|id| self.ids.contains(id))
        });
        let outputs: Vec<_> = outputs.map(|(number, _)| number).collect();
        for number in &outputs {
            job.attempts.update_stored(*number, |stored| stored.output = StoredOutput::Gone);
        }
        !outputs.is_empty()
    }

    fn tasks_with_checkpoint(&self, job: &Job) -> Vec<usize> {
        let concerned = job
            .checkpoints()
            .filter(|(_, it)| it.saved.iter().any(|it| self.concerns(&it.archive)));
        concerned.map(|(position, _)| position).collect()
    }

    /// Returns whether anything has changed.
    fn mark_results(&self, job: &mut Job, now: Now) -> bool {
        let mut has_changed = false;
        for number in job.results.numbers_where(|it| it.archives().any(|it| self.concerns(it))) {
            let mut lost = None;
            has_changed |= job.results.update_in_memory(number, |result| {
                let was_whole = !result.has(ResultState::Lost);
                for archive in result.outputs.iter_mut().filter_map(OutputResult::archive_mut) {
                    self.mark(archive);
                }
                let output =
                    result.outputs.iter().find(|it| was_whole && it.state() == ResultState::Lost);
                lost = output.map(|output| (result.task_id.clone(), result.describe(output)));
            });
            if let Some((task_id, detail)) = lost {
                job.report(now.time, FileProblem::ResultLost, task_id, detail);
            }
        }
        job.results.losses += u64::from(has_changed);
        has_changed
    }

    /// Returns whether it concerns any.
    fn mark_checkpoints(&self, job: &mut Job) -> bool {
        let positions = self.tasks_with_checkpoint(job);
        for &position in &positions {
            let is_pending = job.update_checkpoints(position, |checkpoints| {
                for checkpoint in &mut checkpoints.saved {
                    self.mark(&mut checkpoint.archive);
                }
                checkpoints.is_pending()
            });
            // A running task saves a new one at once.
            let handle = job.launch_of(position).map(|(handle, _)| handle);
            if is_pending && let Some(launch) = handle.and_then(|it| job.launches.get_mut(&it)) {
                launch.saving.version = 0;
                launch.saving.next = Some(Time::ZERO);
            }
        }
        !positions.is_empty()
    }
}

impl Engine {
    #[must_use]
    pub fn named_files(&self) -> NamedFiles {
        self.files_unexpired_at(0)
    }

    /// The named files without those whose time is over by an unguarded clock. Nothing may be deleted by this.
    #[must_use]
    pub fn files_unexpired_at(&self, wall_ms: u64) -> NamedFiles {
        let mut named = NamedFiles::default();
        for job in self.jobs.values() {
            named.inputs.extend(job.inputs().map(|uri| (uri.clone(), !job.is_finished())));
            let outputs: BTreeSet<_> = job
                .attempts
                .newest_first()
                .filter(|it| wall_ms < it.stored.until_ms && !self.has_expired_output(it))
                .filter_map(|attempt| attempt.stored.output_id())
                .collect();
            named.uploaded.extend(outputs.into_iter().map(str::to_owned));
            let results = job.results.all().filter(|result| {
                wall_ms < job.expiry_ms(result) || result.sequence > 0 && !job.may_expire_results()
            });
            named.uploaded.extend(results.flat_map(TaskResult::archives).map(|it| it.id.clone()));
            if job
                .result()
                .is_none_or(|it| wall_ms < it.finished_ms + self.limits.store_retention_ms)
            {
                let checkpoints = job.checkpoints().flat_map(|(_, it)| &it.saved);
                named.uploaded.extend(checkpoints.map(|it| it.archive.id.clone()));
            }
        }
        named
    }

    /// Takes all files that the store lacks, and asks their nodes for them again. They stay in the records.
    pub fn set_missing(&mut self, now: Now, missing: &MissingFiles) {
        if missing.ids.is_empty() && self.missing.is_empty() {
            return;
        }
        let mut changed = Vec::new();
        for job in self.jobs.values_mut() {
            let is_missing = |archive: &Archive| missing.concerns(archive);
            if migrate::expire_missing(job, is_missing, now.unix_ms, self.limits.store_retention_ms)
                | missing.note_expired_output(job, now.unix_ms)
                | missing.mark_results(job, now)
                | missing.mark_checkpoints(job)
            {
                changed.push(job.number());
            }
            for (number, attempt) in job.attempts.numbered() {
                let is_new = |id| missing.ids.contains(id) && !self.missing.contains(id);
                if attempt.stored.output_id().is_some_and(is_new) {
                    self.uploads.add_output(job, number, Time::ZERO);
                }
            }
        }
        self.missing.clone_from(&missing.ids);
        for number in changed {
            self.touch(now, number);
            self.wake_dependents(number);
        }
    }

    /// Deletes the result for one output. `attempt`: as in [`crate::results::Results::find`].
    ///
    /// # Errors
    /// Another job needs it, or the registry cannot be written.
    pub fn delete_result(
        &mut self,
        now: Now,
        number: u64,
        task_id: &str,
        attempt: Option<TaskHandle>,
        path: &str,
    ) -> Result<(), JobError> {
        self.check_writable()?;
        self.check_unneeded(self.jobs.get(&number).ok_or(JobError::Unknown(number))?)?;
        let job = self.jobs.get_mut(&number).ok_or(JobError::Unknown(number))?;
        let Some(found) = job.results.find_number(task_id, attempt) else { return Ok(()) };
        job.results.update(found, |result| {
            for output in result.outputs.iter_mut().filter(|output| output.path() == path) {
                output.discard(ResultState::Deleted);
            }
        });
        self.retention.has_grown |= !job.has_files();
        self.uploads.retry_soon(now.time);
        self.touch(now, number);
        Ok(())
    }

    /// The results that only this node has, each with its job.
    pub fn results_only_on(&self, agent: AgentId) -> impl Iterator<Item = (&Job, &TaskResult)> {
        self.uploads.results_on(agent).filter_map(|(job, number)| {
            let job = self.jobs.get(&job)?;
            Some((job, job.results.get(number)?))
        })
    }

    /// The attempts whose last checkpoint only this node has, each with its job and why its upload has failed.
    pub fn checkpoints_only_on(
        &self,
        agent: AgentId,
    ) -> impl Iterator<Item = (&Job, &Attempt, &str)> {
        self.jobs.values().flat_map(move |job| {
            job.checkpoints().filter_map(move |(position, checkpoints)| {
                let awaited = checkpoints.awaited.as_ref().filter(|it| it.agent == agent)?;
                let attempt =
                    job.attempts.by_handle(&job.spec().task_id(position), awaited.handle)?;
                Some((job, attempt, checkpoints.problem.as_str()))
            })
        })
    }
}
