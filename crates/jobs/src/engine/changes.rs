//! What users do to jobs: submit, update, retry, cancel and delete them.
//!
//! A change is checked first. Then the core gets the job's framework, and only if it takes that, the job changes.

use super::{Engine, PERMIT_TIME, Selected};
use crate::{
    context::Now,
    error::{JobError, at_most},
    job::{Dependency, Header, Job, JobState, Status, Summary},
    kinds::service::redeploy::{self, Options},
    spec::{JobSpec, Kind, TaskSpec},
    task::{Outcome, Stop},
};
use headroom_allocator_core::{command::Command, machine::Refusal};
use headroom_types::{
    ids::{FrameworkId, TaskHandle},
    time::Time,
};
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// A specification up to this size does not count for `Limits::live_bytes`: the number of frameworks bounds those.
const USUAL_SPEC_BYTES: usize = 64 << 10;
/// The least time for a client to attach again to the next leader.
const MIN_RESTORED_LEASE: Duration = Duration::from_secs(60);

/// When a change is made. All launches from then on have at least this handle.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    pub now: Now,
    pub next_handle: TaskHandle,
}

#[derive(Clone, Debug, Default)]
pub struct Submission {
    /// That of the live job to update.
    pub framework: Option<FrameworkId>,
    pub summary: Summary,
    pub spec: JobSpec,
    pub rows: Arc<[String]>,
    pub waits_for: Vec<Dependency>,
    /// The numbers of the jobs whose results it takes.
    pub inputs_from: Vec<u64>,
    pub is_paused: bool,
    /// No other job gets the next so many numbers.
    pub reserved_numbers: u32,
    pub options: Options,
}

/// Which tasks start again.
#[derive(Clone, Debug)]
pub enum Retry {
    All,
    /// Those that have failed, were cancelled or have lost a result.
    Failed,
    /// Tasks or services.
    Named(Vec<String>),
}

/// Has the core take a job's framework: a new one, or the one with this ID.
pub trait Subscribe:
    FnOnce(Option<FrameworkId>, &Summary, &JobSpec) -> Result<FrameworkId, Refusal>
{
}
impl<F: FnOnce(Option<FrameworkId>, &Summary, &JobSpec) -> Result<FrameworkId, Refusal>> Subscribe
    for F
{
}

impl Engine {
    /// The job that an earlier attempt of this submission has created.
    #[must_use]
    pub fn repeated(&self, summary: &Summary) -> Option<&Job> {
        let namesakes = self.by_name.get(&summary.name).filter(|_| summary.request_id != 0)?;
        namesakes.iter().rev().filter_map(|number| self.jobs.get(number)).find(|job| {
            let own = job.summary();
            (own.request_id, &own.owner, &own.principal)
                == (summary.request_id, &summary.owner, &summary.principal)
        })
    }

    /// Creates a job, or updates a live one. Returns its number.
    ///
    /// # Errors
    /// Its name is taken, it exceeds a limit, or the core refuses its framework.
    pub fn submit(
        &mut self,
        moment: Moment,
        submission: Submission,
        subscribe: impl Subscribe,
    ) -> Result<u64, JobError> {
        let Submission {
            framework,
            summary,
            mut spec,
            rows,
            waits_for,
            inputs_from,
            is_paused,
            reserved_numbers,
            options,
        } = submission;
        if let Some(stray) = options.again.iter().find(|id| spec.position(id).is_none()) {
            return Err(JobError::UnknownTask(stray.clone()));
        }
        let known =
            framework.and_then(|id| self.of_framework(id).filter(|job| job.framework == Some(id)));
        let mut dependencies = self.with_sources(waits_for, &inputs_from, known);
        let Some(job) = known else {
            self.check_free(&summary)?;
            self.check_size(&summary.owner, &spec, &rows)?;
            self.check_file_bounds(&summary, &spec)?;
            self.check_sources(&dependencies)?;
            let id = subscribe(framework, &summary, &spec)?;
            let Options { hostname, homes, .. } = options;
            let mut job = Job::new(
                Header { summary, dependencies, is_paused, hostname, homes, ..Header::default() },
                spec,
            );
            job.set_rows(rows);
            let number = self.insert(moment.now, job, id);
            self.last_number += u64::from(reserved_numbers);
            self.admitted(moment.now, number);
            return Ok(number);
        };
        let number = job.number();
        check_live(job)?;
        self.check_writable()?;
        if !job.rows().is_empty() && spec.count() != job.tasks.count() {
            return Err(JobError::OtherTasks);
        }
        self.keep_inputs(job, &[], &mut dependencies)?;
        self.check_no_cycle(number, &dependencies)?;
        self.check_sources(&dependencies)?;
        spec.columns.clone_from(&job.spec().columns);
        let named = redeploy::prepare(job, &mut spec, &options)?;
        subscribe(framework, &summary, &spec)?;
        let job = self.jobs.get_mut(&number).ok_or(JobError::Unknown(number))?;
        redeploy::apply(job, spec, named, options);
        let header = job.header_mut();
        header.summary = Summary { name: std::mem::take(&mut header.summary.name), ..summary };
        header.dependencies = dependencies;
        header.min_handle = moment.next_handle.number();
        header.resubmitted_ms = moment.now.unix_ms;
        self.admitted(moment.now, number);
        Ok(number)
    }

    /// Gives a job the next number.
    fn insert(&mut self, now: Now, mut job: Job, framework: FrameworkId) -> u64 {
        self.last_number += 1;
        let (number, header) = (self.last_number, job.header_mut());
        header.number = number;
        header.submitted_ms = now.unix_ms;
        self.by_name.entry(header.summary.name.clone()).or_default().insert(number);
        self.jobs.insert(number, job);
        self.storage.is_counter_unsaved = true;
        self.open(number, framework);
        self.touch(now, number);
        number
    }

    /// Enters a job that only its tasks have brought, after the registry has lost it. It keeps its number, unless
    /// another job has that by now.
    pub fn insert_orphan(
        &mut self,
        now: Now,
        number: u64,
        summary: Summary,
        framework: FrameworkId,
    ) {
        let last_number = self.last_number;
        if number > 0 && !self.jobs.contains_key(&number) {
            self.last_number = number - 1;
        }
        let header = Header { summary, is_orphan: true, ..Header::default() };
        self.insert(now, Job::new(header, JobSpec::default()), framework);
        self.last_number = self.last_number.max(last_number);
    }

    /// Makes a new or finished job live.
    fn open(&mut self, number: u64, framework: FrameworkId) {
        let Some(job) = self.jobs.get_mut(&number) else { return };
        job.result().inspect(|result| _ = self.finished.remove(&(result.finished_ms, number)));
        self.last_sequence += 1;
        job.framework = Some(framework);
        let header = job.header_mut();
        header.sequence = self.last_sequence;
        header.frameworks.push(framework);
        header.status = Status::Live;
        header.cancelled_by.clear();
        header.problem.clear();
        header.reported_exit_code = None;
        self.by_framework.insert(framework, number);
        self.unfinished.insert(number);
        self.wake_dependents(number);
    }

    /// The caller's rights have just been checked, and the job has changed.
    fn admitted(&mut self, now: Now, number: u64) {
        let Some(job) = self.jobs.get_mut(&number) else { return };
        job.controller.permit =
            crate::job::Permit { valid_until: now.time + PERMIT_TIME, ..Default::default() };
        job.controller.next_poll = Time::ZERO;
        job.controller.next_dependency_check = Time::ZERO;
        job.controller.lease_expires =
            job.spec().lease_ms.map(|ms| now.time + Duration::from_millis(ms));
        self.touch(now, number);
    }

    /// Starts or stops the clock of a job's lease. `is_restored`: the job is an earlier leader's.
    pub fn set_attached(&mut self, now: Now, number: u64, is_attached: bool, is_restored: bool) {
        let Some(job) = self.jobs.get_mut(&number) else { return };
        let least = if is_restored { MIN_RESTORED_LEASE } else { Duration::ZERO };
        let lease = job.spec().lease_ms.filter(|_| !is_attached).map(Duration::from_millis);
        job.controller.lease_expires = lease.map(|lease| now.time + lease.max(least));
        self.schedule(number, Some(Time::ZERO));
    }

    /// Refuses a second live job of one name and owner. The names of Compose projects are those of their containers and
    /// volumes, so all users share them.
    fn check_free(&self, new: &Summary) -> Result<(), JobError> {
        // Other frameworks have always been free to share a name.
        if new.framework_name == new.name {
            return Ok(());
        }
        let is_own = |old: &Summary| (&old.owner, &old.principal) == (&new.owner, &new.principal);
        let clashes =
            |old: &Summary| is_own(old) || new.kind == Kind::Compose && old.kind == Kind::Compose;
        let Some(holder) = self.named(&new.name, &clashes).filter(|job| job.is_live()) else {
            return Ok(());
        };
        let name = new.name.clone();
        Err(match is_own(holder.summary()) {
            true => JobError::NameTaken { number: holder.number(), name },
            false => JobError::ProjectTaken { owner: holder.summary().owner.clone(), name },
        })
    }

    fn check_size(&self, owner: &str, spec: &JobSpec, rows: &[String]) -> Result<(), JobError> {
        let unusual = |spec: &JobSpec| spec.bytes().saturating_sub(USUAL_SPEC_BYTES);
        let bytes = unusual(spec) + rows.iter().map(String::len).sum::<usize>();
        let own = self
            .unfinished_below(u64::MAX)
            .take_while(|_| bytes > 0)
            .filter(|job| job.summary().owner == owner);
        let before: usize = own.map(|job| unusual(job.spec()) + job.rows_bytes).sum();
        at_most(
            "the bytes of lines and specifications in your live jobs",
            before + bytes,
            self.limits.live_bytes,
        )
    }

    pub(super) const fn check_writable(&self) -> Result<(), JobError> {
        if self.storage.is_read_only {
            Err(JobError::Core(Refusal::RegistryReadOnly))
        } else {
            Ok(())
        }
    }

    /// A job whose tasks the engine can start.
    ///
    /// # Errors
    /// It is no such job.
    pub fn restartable(&self, number: u64) -> Result<&Job, JobError> {
        let job = self.jobs.get(&number).ok_or(JobError::Unknown(number))?;
        let name = job.summary().name.clone();
        match job.state() {
            _ if job.header().is_spec_expired => Err(JobError::SpecExpired(name)),
            _ if job.header().is_orphan => Err(JobError::Orphan(name)),
            _ if !job.has_spec() => Err(JobError::RunsOnce(name)),
            JobState::Cancelling => Err(JobError::Cancelling(name)),
            // Only that command checks on which node the project's volumes are by now.
            JobState::Finished(Outcome::Cancelled) if job.summary().kind == Kind::Compose => {
                Err(JobError::ProjectStopped(name))
            }
            _ => Ok(job),
        }
    }

    /// Starts tasks again, also of a finished job. With `changed`, they and all that start later use its specification
    /// and dependencies; those that run go on. Returns their IDs.
    ///
    /// # Errors
    /// There is no such task, or the job cannot start again.
    pub fn retry(
        &mut self,
        moment: Moment,
        (number, which): (u64, &Retry),
        changed: Option<&Submission>,
        subscribe: impl Subscribe,
    ) -> Result<Vec<String>, JobError> {
        self.check_writable()?;
        let job = self.restartable(number)?;
        if job.is_pool() {
            return Err(JobError::Pool(job.summary().name.clone()));
        }
        let is_finished = job.is_finished();
        let mut positions = select(job, which, changed.is_some())?;
        let (mut summary, mut spec) = (job.summary().clone(), JobSpec::clone(job.spec()));
        if let Some(changed) = changed {
            let shape = |spec: &JobSpec| {
                spec.tasks
                    .iter()
                    .map(|one| (one.name.clone(), one.indices.clone()))
                    .collect::<Vec<_>>()
            };
            if shape(&changed.spec) != shape(&spec) || changed.spec.count() != spec.count() {
                return Err(JobError::OtherTasks);
            }
            spec = JobSpec {
                columns: spec.columns,
                submitter: spec.submitter,
                ..changed.spec.clone()
            };
            let Summary { command, labels, outputs, priority, role, .. } = changed.summary.clone();
            summary = Summary { command, labels, outputs, priority, role, ..summary };
        }
        if is_finished {
            self.check_free(&summary)?;
            spec.lease_ms = None;
        }
        if spec.is_gang_array() {
            let ranks = positions.iter().flat_map(|position| spec.gang_of(*position));
            positions = ranks.collect::<BTreeSet<_>>().into_iter().collect();
        } else if is_finished && spec.gang.is_some() {
            positions = (0..spec.count()).collect();
        }
        let mut dependencies = match changed {
            Some(changed) => {
                self.with_sources(changed.waits_for.clone(), &changed.inputs_from, Some(job))
            }
            None => job.header().dependencies.clone(),
        };
        self.keep_inputs(job, &positions, &mut dependencies)?;
        self.check_no_cycle(number, &dependencies)?;
        self.check_sources(&dependencies)?;
        let task_ids: Vec<_> = positions.iter().map(|position| spec.task_id(*position)).collect();
        for one in
            spec.tasks.iter_mut().filter(|one| one.former.is_some() && task_ids.contains(&one.name))
        {
            one.former.iter_mut().for_each(|former| former.is_replaced = true);
            one.former.take_if(|_| is_finished);
        }
        let framework = subscribe(job.framework, &summary, &spec)?;
        if is_finished {
            self.open(number, framework);
        }
        let job = self.jobs.get_mut(&number).ok_or(JobError::Unknown(number))?;
        for position in positions {
            job.controller.waits.remove(&position);
            job.replace_results(position);
            job.tasks.update(position, |task| {
                task.stop = Some(Stop::Replace);
                task.reset();
                task.grown_memory_mib.take_if(|_| changed.is_some());
                if spec.task(position).is_scheduled() {
                    task.cron.get_or_insert_default().is_in_run = true;
                }
            });
        }
        if spec != **job.spec() {
            job.note_added_inputs(&spec, moment.next_handle);
            job.set_spec(spec);
        }
        let task_count = job.tasks.count();
        let failed = job.tasks.count_of(Outcome::Failed);
        let header = job.header_mut();
        header.earlier_failures =
            if is_finished { failed } else { header.earlier_failures.min(failed) };
        if task_ids.len() == task_count {
            header.checkpoint_warning = None;
        }
        header.summary = summary;
        header.min_handle = moment.next_handle.number();
        header.resubmitted_ms = moment.now.unix_ms;
        header.dependencies = dependencies;
        if is_finished {
            header.is_paused = header.held_by.is_some();
            header.is_gang_launched = false;
            header.gang_restarts = 0;
        }
        job.controller.next_poll = Time::ZERO;
        job.controller.next_dependency_check = Time::ZERO;
        self.forget_permit(number);
        self.touch(moment.now, number);
        Ok(task_ids)
    }

    /// Replaces the descriptions of a job's tasks by others with the same IDs. Those that run go on.
    ///
    /// # Errors
    /// The registry cannot be written.
    pub fn amend(&mut self, now: Now, number: u64, tasks: Vec<TaskSpec>) -> Result<(), JobError> {
        self.check_writable()?;
        let job = self.jobs.get_mut(&number).ok_or(JobError::Unknown(number))?;
        job.set_spec(JobSpec { tasks, ..JobSpec::clone(job.spec()) });
        self.touch(now, number);
        Ok(())
    }

    /// Returns the commands for the core. `by` has cancelled it, and may know the job's `exit_code`.
    ///
    /// # Errors
    /// It has finished, or the registry cannot be written.
    pub fn cancel(
        &mut self,
        now: Now,
        Selected { number, task_id }: &Selected,
        (by, grace, exit_code): (&str, Option<Duration>, Option<u32>),
    ) -> Result<Vec<Command>, JobError> {
        let is_writable = self.check_writable();
        let job = self.jobs.get_mut(number).ok_or(JobError::Unknown(*number))?;
        let kill = |handle| Command::OperatorKill(handle, grace);
        let mut commands = Vec::new();
        if let Some(id) = task_id {
            let task = job.task(id).filter(|task| !matches!(task.state, JobState::Finished(_)));
            let task = task.ok_or_else(|| JobError::Finished(id.clone()))?;
            // A batch is killed when it has reported, and only if this task runs then.
            let launch = task.launch.filter(|(_, launch)| launch.runs || !launch.is_batch);
            commands.extend(launch.map(|(handle, _)| kill(handle)));
            if commands.is_empty() {
                is_writable?;
            }
            match task.position {
                // A rank that has lost another one might ask for a new start before it is killed.
                Some(position) if job.spec().is_gang_array() => {
                    let others = job.spec().gang_of(position).filter(|rank| *rank != position);
                    let launches = others.filter_map(|rank| job.launch_of(rank));
                    commands.extend(launches.map(|(handle, _)| kill(handle)));
                    job.spec().gang_of(position).for_each(|rank| cancel_task(job, rank));
                }
                // Only this run is cancelled.
                Some(position) if job.spec().task(position).is_scheduled() && launch.is_some() => {}
                Some(position) => cancel_task(job, position),
                None => {}
            }
        } else if job.is_finished() {
            return Err(JobError::Finished(job.summary().name.clone()));
        } else {
            let is_single =
                matches!(job.summary().kind, Kind::Task | Kind::Service) && job.launches.len() == 1;
            if let Some(framework) = job.framework.filter(|_| !is_single) {
                is_writable?;
                commands.push(Command::Teardown(framework));
            }
            commands.extend(job.launches.keys().copied().map(kill));
            if job.is_live() {
                let header = job.header_mut();
                header.status = Status::Cancelling;
                by.clone_into(&mut header.cancelled_by);
                header.reported_exit_code = exit_code;
            }
        }
        self.touch(now, *number);
        Ok(commands)
    }

    /// Forgets a finished job.
    ///
    /// # Errors
    /// It has not finished, or the registry cannot be written.
    pub fn delete(&mut self, number: u64) -> Result<(), JobError> {
        self.check_writable()?;
        let job = self.jobs.get(&number).ok_or(JobError::Unknown(number))?;
        if !job.is_finished() {
            return Err(JobError::Live(job.summary().name.clone()));
        }
        self.check_unneeded(job)?;
        self.uploads.retry_soon(Time::ZERO);
        self.remove(number);
        Ok(())
    }
}

/// The caller kills its launch.
fn cancel_task(job: &mut Job, position: usize) {
    if job.tasks.get(position).is_active() {
        job.tasks.update(position, |task| task.stop = Some(Stop::Cancel));
    } else if job.tasks.get(position).outcome().is_none() {
        job.finish_task(position, Outcome::Cancelled);
    }
}

pub(super) fn check_live(job: &Job) -> Result<(), JobError> {
    match job.header().status {
        Status::Live => Ok(()),
        Status::Cancelling => Err(JobError::Cancelling(job.summary().name.clone())),
        Status::Finished(_) => Err(JobError::Finished(job.summary().name.clone())),
    }
}

/// `is_changed`: the retry is of use to a live job even if it selects nothing.
fn select(job: &Job, which: &Retry, is_changed: bool) -> Result<Vec<usize>, JobError> {
    let (spec, all) = (job.spec(), 0..job.tasks.count());
    match which {
        Retry::All => Ok(all.collect()),
        Retry::Failed => {
            let has_failed = |at: &usize| {
                matches!(job.tasks.get(*at).outcome(), Some(Outcome::Failed | Outcome::Cancelled))
                    || job.has_lost_result(*at)
            };
            let failed: Vec<_> = all.filter(has_failed).collect();
            if failed.is_empty() && !(is_changed && job.is_live()) {
                Err(JobError::NothingFailed)
            } else {
                Ok(failed)
            }
        }
        Retry::Named(names) if names.is_empty() && job.is_finished() => {
            Err(JobError::Finished("the job".to_owned()))
        }
        Retry::Named(names) => {
            let mut positions = BTreeSet::new();
            for name in names {
                let service = spec.groups().filter(|(_, one)| one.service.name == *name);
                let found: Vec<_> = service
                    .flat_map(|(first, one)| first..first + one.count())
                    .chain(spec.position(name))
                    .collect();
                if found.is_empty() {
                    return Err(JobError::UnknownTask(name.clone()));
                }
                positions.extend(found);
            }
            Ok(positions.into_iter().collect())
        }
    }
}
