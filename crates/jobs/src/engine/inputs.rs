//! `--input-from`: a dependency that also takes the other job's results.
//!
//! They are bound when that job has finished and its manifest is complete. For as long as any task's work rests on
//! them, all tasks get the same ones, even if that job is retried. They cannot be deleted and do not expire until the
//! job that takes them has finished.

use super::Engine;
use crate::{
    error::JobError,
    job::{Dependency, Input, Job},
    limits::POLL_INTERVAL,
    results::{Gap, Manifest, Readiness, ResultState, TaskResult},
    spec::Kind,
    task::Outcome,
};
use headroom_types::{ids::TaskHandle, time::Time};
use std::collections::{BTreeMap, BTreeSet};

/// Whether a task has succeeded, runs or has a checkpoint, and so has read the job's present input.
fn uses_input(job: &Job) -> bool {
    job.tasks.count_of(Outcome::Succeeded) > 0
        || job.tasks.detailed(0).any(|(_, task)| {
            task.is_active() && (!task.is_outdated() || job.spec().has_checkpoints())
        })
        || job.checkpoints().any(|(_, checkpoints)| checkpoints.has_files())
}

fn manifest_for<'a>(source: &'a Job, input: Option<&Input>) -> Manifest<'a> {
    input.map_or_else(|| source.manifest(), |input| source.manifest_of(input))
}

/// What the results lack of a job that has not succeeded, or of which a node could not pack everything.
fn warning(source: &Job, manifest: &Manifest<'_>) -> String {
    let mut warnings = Vec::new();
    let total = source.counts().total as usize;
    if manifest.results.len() < total {
        warnings
            .push(format!("only {} of its {total} tasks have succeeded", manifest.results.len()));
    }
    if let Some(result) = manifest.results.iter().find(|result| !result.warning.is_empty()) {
        warnings.push(format!("{}: {}", result.task_id, result.warning));
    }
    warnings.join("; ")
}

/// A required output that a successful task lacks. Its node could not check that at the exit, or has lost it since.
fn absent_output<'a>(source: &Job, manifest: &Manifest<'a>) -> Option<Gap<'a>> {
    // In most gangs, one rank writes the results.
    let mut written = BTreeSet::new();
    if source.summary().kind == Kind::Gang {
        written.extend(manifest.outputs().filter_map(|(_, it)| Some(it.archive()?.path.as_str())));
    }
    let (result, output) = manifest.outputs().find(|(_, output)| {
        output.state() == ResultState::Absent
            && source.requires_output(output.path())
            && !written.contains(output.path())
    })?;
    Some(Gap::Output(result, output))
}

impl Engine {
    /// The jobs whose results an unfinished one takes, each with one such job.
    pub(super) fn sources(&self) -> BTreeMap<u64, &Job> {
        let jobs = self.unfinished_below(u64::MAX);
        jobs.flat_map(|job| job.sources().map(move |source| (source.number, job))).collect()
    }

    pub(super) fn check_unneeded(&self, job: &Job) -> Result<(), JobError> {
        let Some(consumer) = self.sources().remove(&job.number()) else { return Ok(()) };
        Err(JobError::ResultsNeeded { name: job.summary().name.clone(), by: consumer.number() })
    }

    /// Joins what a job waits for with the jobs whose results it takes. `before`: the job, unless it is new.
    pub(super) fn with_sources(
        &self,
        mut dependencies: Vec<Dependency>,
        inputs_from: &[u64],
        before: Option<&Job>,
    ) -> Vec<Dependency> {
        for &number in inputs_from {
            let mut source = Dependency::on_results(number, self.jobs.get(&number));
            if let Some(known) = before.and_then(|job| job.source(number)) {
                source.any_result = known.any_result;
            }
            source.add_to(&mut dependencies);
        }
        dependencies
    }

    /// Refuses dependencies whose results no task could get.
    pub(super) fn check_sources(&self, dependencies: &[Dependency]) -> Result<(), JobError> {
        let mut names = BTreeSet::new();
        for dependency in dependencies.iter().filter(|it| it.takes_results) {
            let source = self.source_job(dependency)?;
            let name = source.summary().name.clone();
            if source.summary().outputs.is_empty() {
                return Err(JobError::NoOutputs(name));
            }
            if !names.insert(name.clone()) {
                return Err(JobError::SourcesShareName(name));
            }
            if source.restarts_for_ever() && !dependency.any_result {
                return Err(JobError::NeverSucceeds(name));
            }
            if source.is_finished() || dependency.input.is_some() {
                self.complete_input(dependency)?;
            }
        }
        Ok(())
    }

    /// For a retry of the tasks at `positions`, which are sorted: keeps the input that the job's other tasks, or any
    /// checkpoints, rest on.
    pub(super) fn keep_inputs(
        &self,
        job: &Job,
        positions: &[usize],
        dependencies: &mut [Dependency],
    ) -> Result<(), JobError> {
        let is_fixed = (0..job.tasks.count()).any(|position| {
            let task = job.tasks.get(position);
            let is_retried = positions.binary_search(&position).is_ok();
            let resumes = task.checkpoints.as_ref().is_some_and(|it| it.has_files())
                || task.is_active() && job.spec().has_checkpoints();
            resumes
                || !is_retried && (task.is_active() || task.outcome() == Some(Outcome::Succeeded))
        });
        for dependency in dependencies.iter_mut().filter(|it| it.takes_results) {
            dependency.input = None;
            dependency.is_met = false;
            dependency.checked_losses = None;
            if is_fixed {
                let known =
                    job.source(dependency.number).ok_or(JobError::InputFixed(job.number()))?;
                dependency.input.clone_from(&known.input);
            }
            if let Some(input) = &mut dependency.input {
                input.is_outdated = self.is_retried_since(dependency.number, input);
            }
        }
        Ok(())
    }

    fn is_retried_since(&self, source: u64, input: &Input) -> bool {
        self.jobs.get(&source).is_some_and(|source| source.header().sequence != input.sequence)
    }

    fn source_job(&self, dependency: &Dependency) -> Result<&Job, JobError> {
        self.jobs.get(&dependency.number).ok_or(JobError::SourceDeleted(dependency.number))
    }

    /// `None`: the store may still get what it lacks.
    fn complete_input(&self, dependency: &Dependency) -> Result<Option<Input>, JobError> {
        let source = self.source_job(dependency)?;
        let manifest = manifest_for(source, dependency.input.as_ref());
        let readiness = match manifest.readiness() {
            Readiness::Complete if dependency.input.is_none() => {
                let is_partial =
                    |it: &&&TaskResult| !it.warning.is_empty() && !dependency.any_result;
                let partial = manifest.results.iter().find(is_partial).map(|it| Gap::Partial(it));
                let gap = absent_output(source, &manifest).or(partial);
                gap.map_or(Readiness::Complete, Readiness::Incomplete)
            }
            readiness => readiness,
        };
        match readiness {
            Readiness::Pending(_) => Ok(None),
            Readiness::Incomplete(gap) => Err(JobError::InputIncomplete {
                number: source.number(),
                name: source.summary().name.clone(),
                gap: gap.to_string(),
            }),
            Readiness::Complete => Ok(Some(dependency.input.clone().unwrap_or_else(|| Input {
                sequence: source.header().sequence,
                finished_ms: source.header().kept_since_ms,
                tasks: manifest.results.len(),
                warning: warning(source, &manifest),
                is_outdated: false,
            }))),
        }
    }

    /// What the store lacks of a dependency's results.
    pub(super) fn input_gap(&self, dependency: &Dependency) -> Option<String> {
        match manifest_for(self.jobs.get(&dependency.number)?, dependency.input.as_ref())
            .readiness()
        {
            Readiness::Complete => None,
            Readiness::Pending(gap) | Readiness::Incomplete(gap) => Some(gap.to_string()),
        }
    }

    /// Has a job wait for the new results of a source that was retried, unless a task uses the earlier ones.
    pub(super) fn release_inputs(&mut self, number: u64) {
        let Some(job) = self.jobs.get(&number).filter(|job| job.is_live()) else { return };
        let is_stale = |it: &&Dependency| {
            it.input.as_ref().is_some_and(|input| self.is_retried_since(it.number, input))
        };
        let stale: Vec<_> = job.sources().filter(is_stale).map(|it| it.number).collect();
        if stale.is_empty() || uses_input(job) {
            return;
        }
        let Some(header) = self.jobs.get_mut(&number).map(Job::header_mut) else { return };
        for dependency in header.dependencies.iter_mut().filter(|it| stale.contains(&it.number)) {
            dependency.input = None;
            dependency.checked_losses = None;
        }
    }

    /// Binds a job's inputs, and fails its waiting tasks if one cannot become complete. Returns when to check again.
    pub(super) fn check_inputs(
        &mut self,
        now: Time,
        number: u64,
        next_handle: TaskHandle,
    ) -> Option<Time> {
        let job = self.jobs.get(&number).filter(|job| job.is_live())?;
        job.sources().next()?;
        let may_read = now >= job.controller.next_results_check;
        let mut dependencies = job.header().dependencies.clone();
        let mut failure = None;
        let mut is_pending = false;
        for dependency in dependencies.iter_mut().filter(|it| it.takes_results && it.is_met) {
            // Once results are bound, only a loss can take one away.
            let losses = self.jobs.get(&dependency.number).map(|source| source.results.losses);
            if losses.is_some() && dependency.checked_losses == losses {
                continue;
            }
            dependency.checked_losses = None;
            let input = if may_read { self.complete_input(dependency) } else { Ok(None) };
            match input {
                Ok(Some(input)) => {
                    dependency.input = Some(input);
                    dependency.checked_losses = losses;
                }
                Ok(None) => is_pending = true,
                Err(error) => failure = Some(error),
            }
        }
        let job = self.jobs.get_mut(&number)?;
        // A launch that the job has lost track of, as after a restore, may have read other results.
        if dependencies
            .iter()
            .zip(&job.header().dependencies)
            .any(|(new, old)| new.input != old.input)
        {
            job.header_mut().min_handle = next_handle.number();
        }
        if dependencies != job.header().dependencies {
            job.header_mut().dependencies = dependencies;
        }
        if let Some(error) = failure {
            for position in job.tasks.waiting().collect::<Vec<_>>() {
                job.fail_task(position, &error);
            }
        } else if !is_pending {
            return None;
        }
        if may_read {
            job.controller.next_results_check = now + POLL_INTERVAL;
        }
        Some(job.controller.next_results_check)
    }
}
