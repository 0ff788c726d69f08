//! A gang in the foreground: makes the calls that [`Gang`] decides on, follows the output, and reports.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::{Duration, Instant};

use headroom_client::Framework;
use headroom_client::layout::Layout;
use headroom_client::scheduler::{Scheduler, Step};
use headroom_mpi::pmi::{Abort, PmiServer, aborted};
use headroom_mpi::{Attempt, Collected, Gang, GangSpec, Next, Placement, Turn};
use headroom_proto::v1::event::Event;
use headroom_proto::v1::{self, Offer, TaskInfo, TaskState, TaskStatus, Uri};
use serde_json::json;
use tokio::sync::watch;

use super::args::GangArgs;
use super::own_ip::own_ip;
use crate::failure::Failure;
use crate::log_reader::OutputSink;
use crate::run::event_writer::EventWriter;
use crate::run::follow::{self, Followers};
use crate::run::foreground::{Foreground, Wake, at};
use crate::run::outcome;
use crate::run::outcome::RunOutcome;
use crate::run::plan::{MAX_PLACEMENTS, Plan};
use crate::run::stored_inputs;
use crate::run::task_run::has_output;
use crate::run::upload::Upload;
use crate::{exit, state};

/// A gang from its first subscription to its end.
#[derive(Debug)]
pub(super) struct GangRun<'a> {
    args: &'a GangArgs,
    plan: &'a Plan,
    pub(super) framework: Framework,
    events: &'a EventWriter,
    gang: Gang<RunOutcome>,
    foreground: Foreground<'a>,
    /// The tasks whose output is followed.
    followed: BTreeSet<String>,
    /// The tasks that get signals.
    pub(super) running: watch::Sender<BTreeSet<String>>,
    pmi: Option<PmiServer>,
}

pub(super) enum GangWake {
    Common(Wake),
    /// No further offer has come.
    Start,
    Abort(Abort),
}

impl Scheduler for GangRun<'_> {
    type End = RunOutcome;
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
        match self.gang.attempt() {
            None => self.request().await?,
            Some(attempt) if attempt.active().next().is_none() => {
                return self.over().await;
            }
            Some(attempt) => {
                self.framework.reconcile(attempt.active().cloned().collect()).await?;
                // The kill may have been lost with the stream.
                if self.foreground.stops > 0 || attempt.failed().is_some() {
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
        let (start_at, is_launched) = (self.gang.start_at(), self.gang.attempt().is_some());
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
        let launched = self.gang.attempt().is_some().then_some(["the tasks", "keep running"]);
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
            gang: Gang::new(GangSpec {
                name: plan.task_id.clone(),
                size: args.size as usize,
                min_size: args.least(),
                resources: plan.wanted.clone(),
                ports: plan.ports,
                max_restarts: args.max_restarts,
                max_placements: MAX_PLACEMENTS,
            }),
            foreground,
            followed: BTreeSet::new(),
            running: watch::Sender::default(),
            pmi: None,
        }
    }

    async fn update(&mut self, status: &TaskStatus) -> Result<Option<RunOutcome>, Failure> {
        if let Some(rank) = self.gang.attempt().and_then(|attempt| attempt.rank(&status.task_id)) {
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
        let turn = match self.gang.attempt_mut() {
            Some(attempt) if state::is_terminal(status.state) => {
                let ending = outcome::of(status, self.foreground.stops > 0);
                attempt.exited(status, (ending.code != exit::OK).then_some(ending))
            }
            Some(attempt) => {
                attempt.progressed(status);
                Turn::Continue
            }
            None => Turn::Continue,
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
    async fn over(&mut self) -> Result<Option<RunOutcome>, Failure> {
        let finished =
            follow::finish(self.foreground.followers.take(), RunOutcome::finished(), self.events)
                .await;
        let action = "cannot write the output";
        let finished = finished.map_err(|source| Failure::Io { action, source })?;
        match self.gang.next(self.foreground.stops > 0) {
            None => return Ok(None),
            Some(Next::Succeeded) => return Ok(Some(finished)),
            Some(Next::Failed(rank, ending)) => {
                let message = ending.message.map(|message| format!("rank {rank}: {message}"));
                return Ok(Some(RunOutcome { message, ..ending }));
            }
            Some(Next::PlaceAgain) => {}
            Some(Next::Restart(restart)) => {
                self.foreground.begin_to_wait();
                let text = format!("starting again, {restart} of {}", self.args.max_restarts);
                self.events.say("restarting", &text, json!({ "restart": restart }));
            }
        }
        self.request().await.map(|()| None)
    }

    async fn request(&mut self) -> Result<(), Failure> {
        let terms = v1::Gang { ports: self.plan.ports, ..self.args.terms() };
        Ok(self.framework.request(self.gang.request(), Some(terms)).await?)
    }

    async fn collect(&mut self, offers: Vec<Offer>) -> Result<(), Failure> {
        match self.gang.collect(offers, Instant::now()) {
            Collected::Wait => Ok(()),
            Collected::Start => self.launch().await,
            Collected::Decline(ids) => Ok(self.framework.decline(ids).await?),
        }
    }

    async fn rescinded(&mut self, offer_id: &str) -> Result<(), Failure> {
        let Some(others) = self.gang.rescinded(offer_id) else { return Ok(()) };
        self.framework.decline(others).await?;
        // The same nodes will do next time.
        self.framework.revive().await?;
        self.request().await
    }

    async fn launch(&mut self) -> Result<(), Failure> {
        let Some(Placement { offers, layout, task_ids: ids }) = self.gang.start() else {
            return Ok(());
        };
        self.serve_pmi(&layout)
            .await
            .map_err(|source| Failure::Io { action: "cannot serve PMI", source })?;
        let files = self.store_hostfile(&layout).await?;
        let mut tasks = BTreeMap::<String, Vec<TaskInfo>>::new();
        for (rank, member) in layout.members.iter().enumerate() {
            let mut task = self.plan.task_with(member.resources.clone(), &files);
            task.task_id.clone_from(&ids[rank]);
            if let Some(command) = &mut task.command {
                command.environment.extend(layout.environment(&self.plan.task_id, rank));
                let pmi = self.pmi.as_ref().map(|pmi| pmi.environment(rank));
                command.environment.extend(pmi.into_iter().flatten());
            }
            tasks.entry(member.offer_id.clone()).or_default().push(task);
        }
        let mut nodes: Vec<_> = layout.members.iter().map(|member| &*member.hostname).collect();
        nodes.dedup();
        let text = format!("launching {} tasks on {}", ids.len(), nodes.join(", "));
        self.events.detail("launching", &text, json!({ "tasks": ids, "nodes": nodes }));
        for offer in offers {
            match tasks.remove(&offer.offer_id) {
                Some(tasks) => self.framework.accept(offer.offer_id, tasks).await?,
                None => self.framework.decline(vec![offer.offer_id]).await?,
            }
        }
        Ok(())
    }

    async fn store_hostfile(&self, layout: &Layout) -> Result<Vec<Uri>, Failure> {
        if !self.args.hostfile {
            return Ok(Vec::new());
        }
        let file = Upload::of_input("hostfile", layout.hostfile().as_bytes());
        let file =
            file.map_err(|source| Failure::Io { action: "cannot write the hostfile", source })?;
        stored_inputs::store(&[file.readable()], self.framework.client()).await
    }

    /// Serves what MPI programs ask for, until this command exits or the gang starts again.
    async fn serve_pmi(&mut self, layout: &Layout) -> io::Result<()> {
        let allocator = self.framework.client().address().place();
        let node = layout.farthest();
        let pmi = PmiServer::serve(own_ip(node, &allocator).await?, layout.members.len()).await?;
        self.pmi = Some(pmi);
        Ok(())
    }

    async fn abort(&mut self, Abort { rank, exit_code }: Abort) -> Result<(), Failure> {
        if self
            .gang
            .attempt_mut()
            .is_some_and(|attempt| attempt.fail(rank, RunOutcome::aborted(exit_code)))
        {
            self.say_who_failed();
            self.kill().await?;
        }
        Ok(())
    }

    fn say_who_failed(&self) {
        if let Some((rank, ending)) = self.gang.attempt().and_then(Attempt::failed)
            && self.foreground.stops == 0
        {
            let text = format!("rank {rank} failed{}; killing the others", ending.how());
            let fields = json!({ "rank": rank, "exit_code": ending.code });
            self.events.say("failed", &text, fields);
        }
    }

    /// Handles a signal: the first one ends the tasks with their grace period, the second kills them
    /// at once.
    async fn stop(&mut self, signal: i32) -> Result<Option<RunOutcome>, Failure> {
        self.foreground.stops += 1;
        if self.gang.attempt().is_none() {
            return Ok(Some(RunOutcome::withdrawn(signal)));
        }
        let text = match self.foreground.stops {
            1 => "stopping all tasks; Ctrl-C again kills them at once",
            _ => "killing all tasks; Ctrl-C again does not wait for them",
        };
        self.events.say("stopping", text, json!({}));
        self.kill().await.map(|()| None)
    }

    async fn kill(&self) -> Result<(), Failure> {
        let Some(attempt) = self.gang.attempt() else { return Ok(()) };
        let grace_ms = self.foreground.grace_ms();
        for task_id in attempt.active() {
            self.framework.kill(task_id, grace_ms).await?;
        }
        Ok(())
    }
}
