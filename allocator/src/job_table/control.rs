//! What a change of a job needs to know of the table, and how a job is cancelled.

use super::{JobTable, Selected, Submission, entry::Entry, lifecycle::name_of};
use crate::jobs::description;
use headroom_allocator_core::{
    command::{Command, FrameworkInfo},
    ids::FrameworkId,
    machine::{Refusal, State},
    tasks::TaskState,
};
use headroom_proto::{
    jobs::{COMPOSE_PREFIX, job_name},
    v1::{self, JobKind, JobRecord, JobState},
};
use std::time::Duration;

/// What cancels a job or a task.
#[derive(Debug)]
pub enum Cancellation {
    Commands(Vec<Command>),
    /// The task has no place, so its job's description has to change.
    WaitingTask(String),
}

impl JobTable {
    /// Refuses a second live job of one name and owner. The names of Compose projects are those of their containers
    /// and volumes, so all users share them.
    ///
    /// # Errors
    /// The name is taken.
    pub fn check_name(&self, info: &FrameworkInfo, owner: &str) -> Result<(), Refusal> {
        name_of(info).map_or(Ok(()), |_| self.check_free(&info.name, (owner, &info.principal)))
    }

    /// The framework of the live job that an earlier attempt of this submission has created.
    #[must_use]
    pub fn repeated(&self, info: &FrameworkInfo, submission: &Submission) -> Option<FrameworkId> {
        let is_own =
            |job: &JobRecord| job.owner == submission.owner && job.principal == info.principal;
        let entry = self.named(name_of(info)?, &is_own).filter(|entry| entry.holds_name())?;
        entry.framework.filter(|_| {
            submission.request_id != 0 && entry.stored.request_id == submission.request_id
        })
    }

    fn check_free(&self, framework_name: &str, owner: (&str, &str)) -> Result<(), Refusal> {
        // Other frameworks have always been free to share a name.
        let Some(name) = job_name(framework_name) else { return Ok(()) };
        let is_project = framework_name.starts_with(COMPOSE_PREFIX);
        let is_own = |job: &JobRecord| (&*job.owner, &*job.principal) == owner;
        let clashes = |job: &JobRecord| is_own(job) || is_project && job.kind() == JobKind::Compose;
        let holder = self.named(name, &clashes).filter(|entry| entry.holds_name());
        let Some(job) = holder.map(Entry::record) else { return Ok(()) };
        let JobRecord { number, owner, .. } = job;
        Err(Refusal::Invalid(match is_own(job) {
            true => format!(
                "job {number} is named {name:?} and has not finished; choose another name, or cancel it: \
                 `headroom kill {number}`"
            ),
            false => format!(
                "{owner} runs a Compose project named {name:?}; choose another name with -p, or update theirs \
                 with --take-over"
            ),
        }))
    }

    fn entry(&self, number: u64) -> Result<&Entry, Refusal> {
        self.jobs.get(&number).ok_or_else(|| Refusal::Invalid(format!("there is no job {number}")))
    }

    /// The framework of a live job whose tasks the allocator starts.
    ///
    /// # Errors
    /// It is no such job.
    pub fn managed_framework(
        &self,
        state: &State,
        number: u64,
    ) -> Result<(FrameworkId, FrameworkInfo), Refusal> {
        let entry = self.entry(number)?;
        let framework = entry.framework.and_then(|id| state.frameworks.get(&id));
        match framework.filter(|_| entry.holds_name()) {
            _ if entry.stored.description.is_empty() => Err(Refusal::Invalid(format!(
                "{} was started without --queue, --restart or --retries, so it runs only once; run it again",
                entry.record().name
            ))),
            Some(framework) => Ok((framework.id, framework.info.clone())),
            None if entry.is_finished() => Err(has_finished(&entry.record().name)),
            None => Err(Refusal::Invalid(format!("{} is being cancelled", entry.record().name))),
        }
    }

    /// As [`Self::managed_framework`]. For a finished job: the stored description, for a new framework.
    ///
    /// # Errors
    /// The job cannot start again.
    pub fn framework_for_retry(
        &self,
        state: &State,
        number: u64,
    ) -> Result<(Option<FrameworkId>, FrameworkInfo), Refusal> {
        let entry = self.entry(number)?;
        if !entry.is_finished() || entry.stored.description.is_empty() {
            return self.managed_framework(state, number).map(|(id, info)| (Some(id), info));
        }
        let JobRecord { name, owner, user, principal, .. } = entry.record().clone();
        let is_project = entry.record().kind() == JobKind::Compose;
        if is_project && entry.record().state() == JobState::Cancelled {
            // Only that command checks on which node the project's volumes are by now.
            return Err(Refusal::Invalid(format!(
                "{name} was stopped; `headroom job run` starts it"
            )));
        }
        let job = entry.stored.description.clone();
        self.check_free(&description::decode(&job)?.0.name, (&owner, &principal))?;
        Ok((None, FrameworkInfo { user, principal, job, ..FrameworkInfo::default() }))
    }

    /// `None`: its client launches its tasks.
    #[must_use]
    pub fn specification(&self, number: u64) -> Option<v1::FrameworkInfo> {
        description::decode(&self.jobs.get(&number)?.stored.description).ok().map(|(all, _)| all)
    }

    /// The client of a framework says what its job's result is.
    pub fn report_exit_code(&mut self, id: FrameworkId, exit_code: u32) {
        if let Some(entry) = self.of_framework(id).and_then(|number| self.jobs.get_mut(&number)) {
            entry.reported_exit_code = Some(exit_code.min(u8::MAX.into()));
        }
    }

    /// # Errors
    /// It has finished, or the registry cannot be written.
    pub fn cancel(
        &mut self,
        state: &State,
        Selected { number, task_id }: Selected,
        (by, grace): (&str, Option<Duration>),
    ) -> Result<Cancellation, Refusal> {
        let entry = self.entry(number)?;
        let kill = |handle| Command::OperatorKill(handle, grace);
        if let Some(task_id) = task_id {
            let task = self.task(state, number, Some(&task_id));
            return match entry.launch_of(state, &task_id) {
                Some(handle) => Ok(Cancellation::Commands(vec![kill(handle)])),
                None if task.is_none_or(|task| task.state().is_final()) => {
                    Err(has_finished(&task_id))
                }
                None => Ok(Cancellation::WaitingTask(task_id)),
            };
        }
        if entry.is_finished() {
            return Err(has_finished(&entry.record().name));
        }
        // The framework of a single task stays until that has exited, so that its client hears how.
        let is_single = matches!(entry.record().kind(), JobKind::Task | JobKind::Service);
        let teardown = entry.framework.filter(|_| !is_single || entry.active.len() != 1);
        if teardown.is_some() && self.is_read_only {
            return Err(Refusal::RegistryReadOnly);
        }
        let exists = |handle: &_| {
            state.tasks.by_handle.get(handle).is_some_and(|it| !it.state.is_terminal())
        };
        let kills = entry.active.keys().copied().filter(exists).map(kill);
        let commands = teardown.map(Command::Teardown).into_iter().chain(kills).collect();
        if let Some(entry) = self.jobs.get_mut(&number).filter(|entry| entry.holds_name()) {
            entry.stored.record.set_state(JobState::Cancelling);
            by.clone_into(&mut entry.stored.record.cancelled_by);
            self.cancelling.extend(entry.framework.map(|_| number));
            self.touch(number);
        }
        Ok(Cancellation::Commands(commands))
    }

    /// Removes the frameworks of cancelled jobs, unless their task is being killed.
    #[must_use]
    pub fn due_teardowns(&self, state: &State) -> Vec<Command> {
        let is_killed = |handle| {
            state.tasks.by_handle.get(handle).is_some_and(|it| it.state == TaskState::Killing)
        };
        let cancelled = self.cancelling.iter().filter_map(|number| self.jobs.get(number));
        let due =
            cancelled.filter(|entry| !self.is_read_only && !entry.active.keys().any(is_killed));
        due.filter_map(|entry| entry.framework.map(Command::Teardown)).collect()
    }
}

fn has_finished(name: &str) -> Refusal {
    Refusal::Invalid(format!("{name} has finished already"))
}
