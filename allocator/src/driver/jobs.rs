//! The job table on the core's thread: calls that read or change it, and how it follows the core.

use super::{
    CallError, Driver, Feed, Input, ReturnedTasks, Subscribing,
    event_loop::{Loop, unexpected},
    feed,
    replies::{Answer, CallSender},
};
use crate::{
    history::{History, now_ms},
    job_table::JobTable,
};
use headroom_allocator_core::{
    command::{Command, FrameworkInfo},
    effect::FrameworkEvent,
    ids::{AgentId, FrameworkId, TaskHandle},
    machine::{Machine, Refusal, Reply, State},
    time::Time,
};
use std::collections::BTreeMap;
use tokio::sync::{broadcast, oneshot};

impl Driver {
    /// Reads a few entries of the job table. Returns when the records of all decisions up to then are durable.
    pub(crate) async fn query_jobs<R: Send + 'static>(
        &self,
        read: impl FnOnce(&State, &JobTable) -> R + Send + 'static,
    ) -> Result<R, CallError> {
        self.read(Input::Read, move |(machine, _, jobs), _| read(machine.state(), jobs)).await
    }

    /// As [`Self::query_jobs`], with the history.
    pub(crate) async fn query_all<R: Send + 'static>(
        &self,
        read: impl FnOnce(&State, &History, &JobTable) -> R + Send + 'static,
    ) -> Result<R, CallError> {
        self.read(Input::Read, move |(machine, history, jobs), _| {
            read(machine.state(), history, jobs)
        })
        .await
    }

    /// As [`Self::query_jobs`], without waiting for pending records.
    pub(crate) async fn peek_jobs<R: Send + 'static>(
        &self,
        read: impl FnOnce(&State, &JobTable) -> R + Send + 'static,
    ) -> Result<R, CallError> {
        self.peek_machine(move |machine, jobs| read(machine.state(), jobs)).await
    }

    /// As [`Self::peek_jobs`], with more of the core than its state.
    pub(crate) async fn peek_machine<R: Send + 'static>(
        &self,
        read: impl FnOnce(&Machine, &JobTable) -> R + Send + 'static,
    ) -> Result<R, CallError> {
        self.read(Input::Peek, move |(machine, _, jobs), _| read(machine, jobs)).await
    }

    /// Changes the job table, and decides on the commands that follow from that.
    pub(crate) async fn change_jobs(
        &self,
        change: impl FnOnce(&State, &mut JobTable) -> Result<Vec<Command>, Refusal> + Send + 'static,
    ) -> Result<(), CallError> {
        let (answer, answered) = oneshot::channel();
        self.send(Input::ChangeJobs(Box::new(change), answer)).await?;
        answered.await.map_err(|_| CallError::Stopped)?.map(drop)
    }

    /// As [`Self::subscribe`], with the framework that `prepare` makes from the present state.
    pub(crate) async fn subscribe_with(
        &self,
        (suppressed, session): (Vec<String>, u64),
        prepare: impl FnOnce(
            &State,
            &mut JobTable,
        ) -> Result<(Option<FrameworkId>, FrameworkInfo), Refusal>
        + Send
        + 'static,
    ) -> Result<(FrameworkId, Feed<FrameworkEvent>), CallError> {
        let (outlet, feed) = feed::channel(super::FRAMEWORK_QUEUE);
        let (answer, answered) = oneshot::channel();
        let subscribing =
            Subscribing { prepare: Box::new(prepare), suppressed, session, outlet, answer };
        self.send(Input::Subscribe(Box::new(subscribing))).await?;
        match answered.await.map_err(|_| CallError::Stopped)?? {
            Reply::Framework(id) => Ok((id, feed)),
            other => Err(unexpected("a subscription", &other)),
        }
    }

    /// The numbers of jobs that change from now on. 0: all may have changed.
    pub(crate) fn job_changes(&self) -> broadcast::Receiver<u64> {
        self.job_changes.subscribe()
    }
}

impl Loop {
    pub(super) fn change_jobs(&mut self, now: Time, change: super::JobChange, answer: CallSender) {
        let result = change(self.machine.state(), &mut self.jobs).and_then(|commands| {
            commands.into_iter().try_fold(Reply::Done, |_, command| {
                self.history.counts.command(&self.machine, &command);
                self.machine.decide(now, command, &mut self.effects)
            })
        });
        self.answer_when_durable(result, answer);
    }

    pub(super) fn answer_when_durable(
        &mut self,
        result: Result<Reply, Refusal>,
        answer: CallSender,
    ) {
        let counts = self.history.count_command(&self.machine, &Command::Wake);
        let result = result.map_err(|refusal| self.refused(refusal));
        self.pass(self.gate.ask_all(), Some(Answer::Call(answer, result, counts)));
    }

    /// Gives the table and the history what an agent knows of the tasks that it has brought.
    pub(super) fn note_returned(
        &mut self,
        agent: AgentId,
        returned: ReturnedTasks,
        frameworks: &BTreeMap<TaskHandle, FrameworkId>,
    ) {
        let state = self.machine.state();
        for (handle, returned) in returned {
            if state.tasks.by_handle.contains_key(&handle) {
                self.jobs.returned(
                    state,
                    handle,
                    (returned.since_ms, returned.status.as_ref()),
                    now_ms(),
                );
                self.history.add_returned(handle, returned);
            } else if let Some((id, status)) = frameworks.get(&handle).zip(returned.status) {
                self.jobs.returned_after_exit(state, (*id, handle, agent), &status, now_ms());
            }
        }
    }

    /// Has the table add its records to the effects of the last command.
    pub(super) fn observe_jobs(&mut self) {
        self.jobs.set_read_only(self.is_read_only);
        self.jobs.observe(self.machine.state(), &mut self.effects, now_ms());
    }

    /// Runs once a turn, before offers are made.
    pub(super) fn settle_jobs(&mut self, now: Time) {
        for teardown in self.jobs.due_teardowns(self.machine.state()) {
            self.tell(now, teardown);
        }
        // Nobody may be watching.
        self.jobs.take_changed().into_iter().for_each(|number| _ = self.job_changes.send(number));
    }
}
