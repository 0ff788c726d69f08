//! The job engine on the core's thread: calls that read or change its jobs, and its turns.

use super::{
    CallError, Driver, Input,
    event_loop::Loop,
    replies::{Answer, CallSender},
};
use crate::convert::agent::ReturnedTasks;
use crate::{
    jobs::{Core, Jobs, Request},
    state::history::{History, now_ms},
};
use headroom_allocator_core::{
    command::Command,
    machine::{Refusal, Reply, State},
};
use headroom_jobs::{context::Now, engine::Returned};
use headroom_types::{
    ids::{AgentId, FrameworkId, TaskHandle},
    time::Time,
};
use std::collections::BTreeMap;
use tokio::{
    sync::{broadcast, mpsc::error::TrySendError, oneshot},
    time::timeout_at,
};

/// How often in one turn of the loop the jobs answer the offers that their requests have led to.
const MAX_ROUNDS: usize = 4;

impl Driver {
    /// Reads a few jobs. Returns when the records of all decisions up to then are durable.
    pub async fn query_jobs<R: Send + 'static>(
        &self,
        read: impl FnOnce(&State, &Jobs, Now) -> R + Send + 'static,
    ) -> Result<R, CallError> {
        self.read(Input::Read, move |(machine, _, jobs), time| {
            read(machine.state(), jobs, at(time))
        })
        .await
    }

    /// As [`Self::query_jobs`], with the history.
    pub async fn query_all<R: Send + 'static>(
        &self,
        read: impl FnOnce(&State, &History, &Jobs) -> R + Send + 'static,
    ) -> Result<R, CallError> {
        self.read(Input::Read, move |(machine, history, jobs), _| {
            read(machine.state(), history, jobs)
        })
        .await
    }

    /// As [`Self::query_jobs`], without waiting for pending records.
    pub async fn peek_jobs<R: Send + 'static>(
        &self,
        read: impl FnOnce(&State, &Jobs) -> R + Send + 'static,
    ) -> Result<R, CallError> {
        self.read(Input::Peek, move |(machine, _, jobs), _| read(machine.state(), jobs)).await
    }

    /// Changes jobs. Returns when the change is durable.
    pub async fn change_jobs<R: Send + 'static>(
        &self,
        change: impl FnOnce(&mut Jobs, &mut Core<'_>) -> Result<R, Refusal> + Send + 'static,
    ) -> Result<R, CallError> {
        let ((answer, answered), (result, changed)) = (oneshot::channel(), oneshot::channel());
        let change = Box::new(move |jobs: &mut Jobs, core: &mut Core<'_>| {
            change(jobs, core).map(|it| _ = result.send(it))
        });
        self.send(Input::ChangeJobs(change, answer)).await?;
        answered.await.map_err(|_| CallError::Stopped)??;
        changed.await.map_err(|_| CallError::Stopped)
    }

    /// The numbers of jobs that change from now on. 0: all may have changed.
    pub fn job_changes(&self) -> broadcast::Receiver<u64> {
        self.job_changes.subscribe()
    }

    /// Returns when the job engine may have an upload to order.
    pub async fn upload_due(&self) -> Result<(), CallError> {
        let mut next = self.next_upload.clone();
        loop {
            let due = *next.borrow_and_update();
            let changed = match due {
                Some(due) => timeout_at(due.into(), next.changed()).await,
                None => Ok(next.changed().await),
            };
            let Ok(changed) = changed else { return Ok(()) };
            changed.map_err(|_| CallError::Stopped)?;
        }
    }
}

pub(super) fn at(time: Time) -> Now {
    Now { time, unix_ms: now_ms() }
}

impl Loop {
    pub(super) fn with_jobs<R>(
        &mut self,
        now: Time,
        change: impl FnOnce(&mut Jobs, &mut Core<'_>) -> R,
    ) -> R {
        self.jobs.engine.set_read_only(self.is_read_only);
        change(
            &mut self.jobs,
            &mut Core { now: at(now), machine: &mut self.machine, effects: &mut self.effects },
        )
    }

    pub(super) fn change_jobs(&mut self, now: Time, change: super::JobChange, answer: CallSender) {
        let result = self
            .with_jobs(now, change)
            .map(|()| Reply::Done)
            .map_err(|refusal| self.refused(refusal));
        let counts = self.history.count_command(&self.machine, &Command::Wake);
        self.pass(self.gate.ask_all(), Some(Answer::Call(answer, result, counts)));
    }

    /// Gives the engine and the history what an agent knows of the tasks that it has brought.
    pub(super) fn note_returned(
        &mut self,
        now: Time,
        agent: AgentId,
        returned: ReturnedTasks,
        frameworks: &BTreeMap<TaskHandle, FrameworkId>,
    ) {
        self.jobs.engine.set_read_only(self.is_read_only);
        for (handle, task) in returned {
            if let Some(&framework) = frameworks.get(&handle) {
                self.jobs.adopt_orphan(
                    at(now),
                    self.machine.state(),
                    framework,
                    task.about.as_deref(),
                );
                let returned = Returned {
                    framework,
                    handle,
                    agent,
                    since_ms: task.since_ms,
                    newest: task.status.as_ref(),
                };
                self.jobs.engine.returned(at(now), &self.machine, returned);
            }
            if self.machine.state().tasks.by_handle.contains_key(&handle) {
                self.history.add_returned(handle, task);
            }
        }
    }

    /// Has the engine add its records to the effects of the last command.
    pub(super) fn observe_jobs(&mut self) {
        self.with_jobs(self.now(), |jobs, core| {
            jobs.observe(core.now, core.machine, core.effects);
            jobs.engine.save(core.effects);
        });
    }

    /// Makes offers, and has the jobs answer them at once.
    pub(super) fn settle_jobs(&mut self, now: Time) {
        for round in 0..MAX_ROUNDS {
            let mut core =
                Core { now: at(now), machine: &mut self.machine, effects: &mut self.effects };
            let has_decided = self.jobs.settle(&mut core, |machine, command| {
                let counts = self.history.count_command(machine, command);
                self.history.count_outcome(counts, true);
                true
            });
            if has_decided {
                self.jobs.engine.save(&mut self.effects);
                self.gate.pass(
                    self.gate.ask_for_effects(),
                    &mut self.effects,
                    None,
                    &mut self.leaving,
                );
            } else if round > 0 {
                break;
            }
            self.make_offers(now);
        }
        // Nobody may be watching.
        self.jobs
            .engine
            .take_changed()
            .into_iter()
            .for_each(|number| _ = self.job_changes.send(number));
    }

    pub(super) fn send_job_requests(&mut self, now: Time) {
        for request in std::mem::take(&mut self.jobs.requests) {
            // The engine repeats both kinds.
            if let Err(TrySendError::Full(Request::Authorize { number, token, .. })) =
                self.job_requests.try_send(request)
            {
                self.jobs.engine.authorized(
                    at(now),
                    number,
                    token,
                    Err("too many checks of rights are waiting".to_owned()),
                );
            }
        }
    }
}
