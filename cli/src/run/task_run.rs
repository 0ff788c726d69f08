//! The steps of a run: wait for an offer, launch, follow the task, end.

use std::io;
use std::time::Duration;

use headroom_client::scheduler::{self, Scheduler, Step};
use headroom_client::{ClientError, Framework};
use headroom_proto::v1::event::Event;
use headroom_proto::v1::{Reason, TaskState, TaskStatus};
use serde_json::json;
use tokio::sync::watch;

use super::event_writer::EventWriter;
use super::follow::{self, Followers};
use super::foreground::{Foreground, Wake};
use super::outcome::{self, RunOutcome};
use super::plan::Plan;
use crate::failure::Failure;
use crate::log_reader::OutputSink;
use crate::state;

/// The state of a run, from its first subscription to its end.
#[derive(Debug)]
pub(crate) struct TaskRun<'a> {
    pub(super) plan: &'a Plan,
    pub(super) detach: bool,
    pub(super) framework: Framework,
    pub(super) events: &'a EventWriter,
    pub(super) launched: bool,
    /// Whether the allocator has accepted the launch. If not, it may never have received it.
    pub(super) launch_taken: bool,
    pub(super) placements: u32,
    /// The uuid of the last update that was printed.
    pub(super) told: Vec<u8>,
    pub(super) foreground: Foreground<'a>,
    /// The error if this process's output is closed or full, so that the task's output has no
    /// reader.
    pub(super) unwritable: Option<io::Error>,
    /// The framework's id, once the task runs.
    pub(super) running: watch::Sender<String>,
}

impl Scheduler for TaskRun<'_> {
    type End = RunOutcome;
    type Error = Failure;
    type Wake = Wake;

    fn framework_mut(&mut self) -> &mut Framework {
        &mut self.framework
    }

    fn is_retryable(&self, failure: &Failure) -> bool {
        failure.is_temporary()
    }

    async fn subscribed(&mut self) -> Step<Self> {
        self.foreground.subscribed(self.framework.id());
        self.request_resources(self.launched).await?;
        if self.launched {
            self.framework.suppress().await?;
            self.framework.reconcile(vec![self.plan.task_id.clone()]).await?;
        }
        if self.launched && self.foreground.stops > 0 {
            self.kill().await?;
        }
        Ok(None)
    }

    async fn hear(&mut self, event: Event) -> Step<Self> {
        match event {
            Event::Offers(offers) => self.choose(offers.offers).await?,
            Event::Update(status) => return Ok(self.update(&status).await?),
            Event::Rescind(rescind) => {
                let text = format!("an offer was rescinded: {}", rescind.reason);
                self.events.detail("rescinded", &text, json!({ "reason": rescind.reason }));
            }
            Event::Failure(failure) => {
                let text = format!("agent {} failed: {}", failure.agent_id, failure.reason);
                let fields = json!({ "agent_id": failure.agent_id, "reason": failure.reason });
                self.events.detail("agent_failed", &text, fields);
            }
            // A user moves such a task by hand, so there is no answer to inverse offers.
            _ => {}
        }
        Ok(None)
    }

    async fn wake(&mut self) -> Wake {
        self.foreground.wake(self.launched).await
    }

    async fn woken(&mut self, wake: Wake) -> Step<Self> {
        match wake {
            Wake::Signal(signal) => Ok(self.stop(signal).await?),
            Wake::Waits => self.foreground.waits(&self.framework).await.map(|()| None),
            Wake::Unwritable(error) => Ok(self.give_up_output(error).await?),
        }
    }

    async fn away(&mut self, why: String, pause: Duration) -> Step<Self> {
        let launched = self.launched.then_some(["the task", "keeps running"]);
        self.foreground.away(&self.framework, (why, pause), launched).await
    }
}

impl<'a> TaskRun<'a> {
    pub(crate) fn new(
        plan: &'a Plan,
        framework: Framework,
        events: &'a EventWriter,
        foreground: Foreground<'a>,
        detach: bool,
    ) -> Self {
        TaskRun {
            plan,
            detach,
            framework,
            events,
            launched: false,
            launch_taken: false,
            placements: 0,
            told: Vec::new(),
            foreground,
            unwritable: None,
            running: watch::Sender::default(),
        }
    }

    pub(crate) fn framework(&self) -> &Framework {
        &self.framework
    }

    /// Runs the task until it ends, across restarts of the allocator.
    pub(crate) async fn run(&mut self) -> Result<RunOutcome, Failure> {
        match scheduler::run(self).await {
            Ok(ending) => self.finish(ending).await,
            Err(failure @ Failure::Client(_)) => self.exited_while_away(failure).await,
            Err(failure) => Err(failure),
        }
    }

    async fn update(&mut self, status: &TaskStatus) -> Result<Option<RunOutcome>, ClientError> {
        if status.task_id == self.plan.task_id {
            // The allocator repeats an update until it is acknowledged.
            if status.uuid.is_empty() || status.uuid != self.told {
                self.events.state(status);
                self.told.clone_from(&status.uuid);
            }
            if has_output(status) && !self.detach && self.foreground.followers.is_none() {
                self.foreground.followers = Some(self.follow());
            }
        }
        let is_own = status.task_id == self.plan.task_id;
        let has_ended = is_own && state::is_terminal(status.state);
        let returns = has_ended && self.may_place_again(status);
        if has_ended && !returns {
            // While the end is not acknowledged, the next allocator knows the task too, so that the
            // rest of its output can be read. The framework's end acknowledges it.
            return Ok(Some(outcome::of(status, self.foreground.stops > 0)));
        }
        self.framework.acknowledge(status).await?;
        if is_own && status.state == TaskState::Running as i32 {
            if self.detach {
                return Ok(Some(RunOutcome::detached()));
            }
            self.running.send_replace(self.framework.id().to_owned());
        }
        if returns {
            self.launched = false;
            self.framework.revive().await?;
            self.request_resources(false).await?;
        }
        Ok(None)
    }

    fn follow(&self) -> Followers {
        let (client, json) = (self.framework.client(), self.events.json_task());
        let mut followers = Followers::new();
        let sink = |stream| OutputSink::new(stream, json.clone(), false);
        followers.add(client, &self.plan.task_id, self.framework.id(), sink);
        followers
    }

    /// Handles a signal: the first one ends the task with its grace period, the second kills it at
    /// once.
    async fn stop(&mut self, signal: i32) -> Result<Option<RunOutcome>, ClientError> {
        self.foreground.stops += 1;
        if !self.launched {
            return Ok(Some(RunOutcome::withdrawn(signal)));
        }
        let (event, text) = match self.foreground.stops {
            1 => ("stopping", "stopping the task; Ctrl-C again kills it at once"),
            _ => ("killing", "killing the task; Ctrl-C again does not wait for it"),
        };
        self.events.say(event, text, json!({}));
        self.kill().await.map(|()| None)
    }

    async fn kill(&self) -> Result<(), ClientError> {
        self.framework.kill(&self.plan.task_id, self.foreground.grace_ms()).await
    }

    async fn give_up_output(
        &mut self,
        error: io::Error,
    ) -> Result<Option<RunOutcome>, ClientError> {
        if self.unwritable.is_none() {
            self.unwritable = Some(error);
            self.kill().await?;
        }
        Ok(None)
    }

    /// Waits for the rest of the output.
    pub(super) async fn finish(&mut self, mut ending: RunOutcome) -> Result<RunOutcome, Failure> {
        tokio::select! {
            finished = follow::finish(self.foreground.followers.take(), ending.clone(), self.events) => {
                match finished {
                    Ok(finished) => ending = finished,
                    Err(error) => self.unwritable = Some(error),
                }
            }
            _ = self.foreground.signals.next() => ending = ending.without_all_output(),
        }
        match self.unwritable.take() {
            None => Ok(ending),
            Some(source) => Err(Failure::Io { action: "cannot write the output", source }),
        }
    }
}

/// Whether the task has started, so that it can have output.
pub(crate) fn has_output(status: &TaskStatus) -> bool {
    let reason = Reason::try_from(status.reason).unwrap_or_default();
    let state = TaskState::try_from(status.state).unwrap_or_default();
    reason != Reason::LaunchFailed
        && matches!(
            state,
            TaskState::Running | TaskState::Killing | TaskState::Finished | TaskState::Failed
        )
}
