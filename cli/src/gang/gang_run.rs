//! The steps of a gang: all tasks get a place, run, and end together.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use headroom_client::Framework;
use headroom_client::scheduler::{Scheduler, Step};
use headroom_proto::v1::event::Event;
use headroom_proto::v1::{Offer, TaskState, TaskStatus};
use serde_json::json;
use tokio::sync::watch;

use super::args::GangArgs;
use super::pmi::{Abort, PmiServer, aborted};
use super::progress::{Progress, Turn};
use crate::failure::Failure;
use crate::log_reader::OutputSink;
use crate::run::event_writer::EventWriter;
use crate::run::follow::{self, Followers};
use crate::run::foreground::{Foreground, Wake, at};
use crate::run::outcome::Ending;
use crate::run::plan::{MAX_PLACEMENTS, Plan};
use crate::run::task_run::has_output;
use crate::run::upload::server::Uploads;

#[derive(Debug)]
pub(super) enum Phase {
    /// The places that the gang has been offered, and when to start with those.
    Placing {
        offers: Vec<Offer>,
        start_at: Option<Instant>,
    },
    Running(Progress),
}

/// A gang from its first subscription to its end.
#[derive(Debug)]
pub(super) struct GangRun<'a> {
    pub(super) args: &'a GangArgs,
    pub(super) plan: &'a Plan,
    pub(super) framework: Framework,
    pub(super) events: &'a EventWriter,
    pub(super) phase: Phase,
    /// Number of starts, with those that came too late for their offers.
    pub(super) placements: u32,
    restarts: u32,
    pub(super) foreground: Foreground<'a>,
    /// The tasks whose output is followed.
    followed: BTreeSet<String>,
    /// The tasks that get signals.
    pub(super) running: watch::Sender<BTreeSet<String>>,
    pub(super) uploads: Option<Uploads>,
    pub(super) pmi: Option<PmiServer>,
}

pub(super) enum GangWake {
    Common(Wake),
    /// No further offer has come.
    Start,
    Abort(Abort),
}

impl Scheduler for GangRun<'_> {
    type End = Ending;
    type Error = Failure;
    type Wake = GangWake;

    fn framework_mut(&mut self) -> &mut Framework {
        &mut self.framework
    }

    fn is_retryable(&self, failure: &Failure) -> bool {
        failure.is_temporary()
    }

    async fn subscribed(&mut self) -> Step<Self> {
        self.foreground.subscribed(self.framework.id());
        match &self.phase {
            Phase::Placing { .. } => self.request().await?,
            Phase::Running(progress) if progress.active().next().is_none() => {
                return self.over().await;
            }
            Phase::Running(progress) => {
                self.framework.reconcile(progress.active().cloned().collect()).await?;
                // The order to end may have been lost with the stream.
                if self.foreground.stops > 0 || progress.failed().is_some() {
                    self.kill().await?;
                }
            }
        }
        Ok(None)
    }

    async fn hear(&mut self, event: Event) -> Step<Self> {
        match event {
            Event::Offers(offers) => self.collect(offers.offers).await.map(|()| None),
            Event::Rescind(rescind) => self.rescinded(&rescind.offer_id).await.map(|()| None),
            Event::Update(status) => self.update(&status).await,
            _ => Ok(None),
        }
    }

    async fn wake(&mut self) -> GangWake {
        let (start_at, is_launched) = match &self.phase {
            Phase::Placing { start_at, .. } => (*start_at, false),
            Phase::Running(_) => (None, true),
        };
        tokio::select! {
            wake = self.foreground.wake(is_launched) => GangWake::Common(wake),
            () = at(start_at) => GangWake::Start,
            abort = aborted(&mut self.pmi) => GangWake::Abort(abort),
        }
    }

    async fn woken(&mut self, wake: GangWake) -> Step<Self> {
        match wake {
            GangWake::Common(Wake::Signal(signal)) => return self.stop(signal).await,
            GangWake::Common(Wake::Waits) => self.foreground.waits(&self.framework).await?,
            GangWake::Common(Wake::Unwritable(source)) => {
                return Err(Failure::Io { action: "cannot write the output", source });
            }
            GangWake::Start => self.launch().await?,
            GangWake::Abort(abort) => self.abort(abort).await?,
        }
        Ok(None)
    }

    async fn away(&mut self, why: String, pause: Duration) -> Step<Self> {
        let launched = matches!(self.phase, Phase::Running(_)).then_some(["the tasks", "go on"]);
        self.foreground.away(&self.framework, (why, pause), launched).await
    }
}

impl<'a> GangRun<'a> {
    pub(super) fn new(
        args: &'a GangArgs,
        plan: &'a Plan,
        framework: Framework,
        events: &'a EventWriter,
        foreground: Foreground<'a>,
    ) -> Self {
        GangRun {
            args,
            plan,
            framework,
            events,
            phase: Phase::Placing { offers: Vec::new(), start_at: None },
            placements: 0,
            restarts: 0,
            foreground,
            followed: BTreeSet::new(),
            running: watch::Sender::default(),
            uploads: None,
            pmi: None,
        }
    }

    async fn update(&mut self, status: &TaskStatus) -> Result<Option<Ending>, Failure> {
        let rank = match &self.phase {
            Phase::Running(progress) => progress.rank(&status.task_id),
            Phase::Placing { .. } => None,
        };
        if let Some(rank) = rank {
            self.events.state(status);
            self.running.send_modify(|running| match status.state() {
                TaskState::Running => _ = running.insert(status.task_id.clone()),
                _ => _ = running.remove(&status.task_id),
            });
            // This must come before the acknowledgement, after which the agent can delete the task.
            if has_output(status) && self.followed.insert(status.task_id.clone()) {
                self.follow(rank, &status.task_id);
            }
        }
        // If the leader dies while it answers the acknowledgement, nobody else may know of the end.
        let turn = match &mut self.phase {
            Phase::Running(progress) => progress.note(status, self.foreground.stops > 0),
            Phase::Placing { .. } => Turn::GoesOn,
        };
        if turn == Turn::Over {
            // Until then, the next allocator finds the output. A teardown acknowledges too.
            let ending = self.over().await?;
            if ending.is_none() {
                self.framework.acknowledge(status).await?;
            }
            return Ok(ending);
        }
        self.framework.acknowledge(status).await?;
        if turn == Turn::Failed {
            self.say_who_failed();
            self.kill().await?;
        }
        Ok(None)
    }

    /// Copies a task's output, each line with its rank.
    fn follow(&mut self, rank: usize, task_id: &str) {
        let json = self.events.json_task().map(|_| task_id.to_owned());
        let sink = |of| OutputSink::new(of, json.clone(), false).with_prefix(format!("[{rank}] "));
        let followers = self.foreground.followers.get_or_insert_with(Followers::new);
        followers.add(self.framework.client(), task_id, self.framework.id(), sink);
    }

    /// No task is left: the gang ends or starts again.
    async fn over(&mut self) -> Result<Option<Ending>, Failure> {
        let finished =
            follow::finish(self.foreground.followers.take(), Ending::finished(), self.events).await;
        let action = "cannot write the output";
        let finished = finished.map_err(|source| Failure::Io { action, source })?;
        let Phase::Running(progress) = &self.phase else { return Ok(None) };
        let misplaced = progress.is_misplaced();
        let Some((rank, ending)) = progress.failed().cloned() else {
            return Ok(Some(finished));
        };
        let again = if misplaced {
            self.placements < MAX_PLACEMENTS
        } else {
            self.restarts < self.args.max_restarts
        };
        if self.foreground.stops > 0 || !again {
            let message = ending.message.map(|message| format!("rank {rank}: {message}"));
            return Ok(Some(Ending { message, ..ending }));
        }
        if !misplaced {
            self.restarts += 1;
            self.foreground.begin_to_wait();
            let text = format!("starting again, {} of {}", self.restarts, self.args.max_restarts);
            self.events.say("restarting", &text, json!({ "restart": self.restarts }));
        }
        self.request().await.map(|()| None)
    }
}
