//! Connects a controller with the core's thread and the agents.

use super::{
    admission,
    controller::{Call, JobController, Now},
    variables,
};
use crate::{
    agents::Directory,
    convert::Wrong,
    driver::{CallError, Driver, Feed},
    history::now_ms,
    rights::{RightsError, Settings},
};
use headroom_allocator_core::{
    command::{Caller, Command, FrameworkInfo},
    effect::FrameworkEvent,
    ids::FrameworkId,
    machine::Refusal,
};
use headroom_proto::v1::{Peers, allocator_message::Message};
use std::{
    future::poll_fn,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Instant,
};
use thiserror::Error;
use tokio::time::timeout_at;
use tracing::warn;
use uuid::Uuid;

/// Maximum number of events in one turn.
const MAX_EVENTS: usize = 10_000;

#[derive(Debug, Error)]
pub(super) enum SessionError {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error(transparent)]
    Wrong(#[from] Wrong),
    #[error(transparent)]
    Rights(#[from] RightsError),
}

impl SessionError {
    /// Whether somebody has subscribed as the framework, or removed it.
    pub(super) const fn is_superseded(&self) -> bool {
        matches!(
            self,
            Self::Call(CallError::Refused(Refusal::WrongSession(_) | Refusal::UnknownFramework(_)))
        )
    }
}

/// Lasts until the last end of a job's tasks, or until somebody else subscribes as its framework.
pub(super) struct Session {
    driver: Driver,
    directory: Directory,
    rights: Arc<Settings>,
    controller: JobController,
    /// Whether the job's owner lacks a right that its tasks need.
    is_held: bool,
    feed: Feed<FrameworkEvent>,
}

impl Session {
    /// Subscribes as the framework, which has left.
    pub(super) async fn open(
        driver: &Driver,
        directory: &Directory,
        rights: &Arc<Settings>,
        id: FrameworkId,
        known: &FrameworkInfo,
    ) -> Result<Self, SessionError> {
        let (_, session) = Uuid::new_v4().as_u64_pair();
        let lines = driver.peek_jobs(move |_, jobs| jobs.lines(id)).await?;
        let controller = JobController::new(Caller { framework: id, session }, known, lines)?;
        let (info, read) = (controller.info().clone(), known.job.clone());
        let subscribed = driver.subscribe_with((Vec::new(), session), move |state, _| {
            // A user may have changed the job since it was read.
            let known = state.frameworks.get(&id).filter(|it| !it.connected && it.info.job == read);
            known.map(|_| (Some(id), info)).ok_or(Refusal::WrongSession(id))
        });
        let (_, feed) = subscribed.await?;
        let (driver, directory, rights) = (driver.clone(), directory.clone(), Arc::clone(rights));
        Ok(Self { driver, directory, rights, controller, is_held: false, feed })
    }

    pub(super) async fn run(mut self) {
        if let Err(error) = self.follow().await
            && !error.is_superseded()
        {
            warn!(job = self.controller.info().name, "cannot start its tasks now: {error}");
        }
        // If the framework has not ended, the next look finds it.
        self.driver.tell(Command::FrameworkGone(self.controller.caller())).await;
    }

    async fn follow(&mut self) -> Result<(), SessionError> {
        let (began, mut events) = (Instant::now(), Vec::new());
        self.check_rights().await;
        loop {
            let snapshot = match self.controller.question(began.elapsed()) {
                Some(question) => {
                    Some(self.driver.peek_machine(|core, jobs| question.answer(core, jobs)).await?)
                }
                None => None,
            };
            self.take_waiting(&mut events);
            // Every start needs an offer.
            if self.is_held || events.iter().any(|it| matches!(it, FrameworkEvent::Offers(_))) {
                self.check_rights().await;
            }
            let now = Now { time: began.elapsed(), unix_ms: now_ms() };
            for call in self.controller.turn(now, std::mem::take(&mut events), snapshot)? {
                self.carry_out(call).await?;
            }
            if self.controller.has_ended() {
                return Ok(());
            }
            let until = (began + self.controller.next_turn()).into();
            match timeout_at(until, poll_fn(|context| self.feed.poll_next(context))).await {
                Ok(Some(event)) => events.push(event),
                Ok(None) => return Ok(()),
                Err(_) => {}
            }
        }
    }

    /// Holds the job's starts back while its owner lacks a right. Running tasks go on.
    async fn check_rights(&mut self) {
        let missing = admission::missing_right(&self.rights, self.controller.info()).await;
        if let Some(missing) = missing.as_ref().filter(|_| !self.is_held) {
            warn!(job = self.controller.info().name, "none of its tasks starts: {missing}");
        }
        self.is_held = missing.is_some();
        self.controller.hold(self.is_held);
    }

    /// Treats the launches as if the owner made them now. They can differ from what was checked: an undone
    /// change launches an earlier description, and the tasks of a former operator are confined.
    async fn restrict(&self, mut command: Command) -> Result<Command, RightsError> {
        let info = self.controller.info();
        if let Command::Accept { actions, .. } = &mut command
            && let Some(owner) = admission::owner(&self.rights, info).await
        {
            let launches = std::mem::take(actions);
            *actions = owner.restrict_launches(&info.user, &info.roles, launches).await?;
        }
        Ok(command)
    }

    /// One record serves all ends that have come meanwhile.
    fn take_waiting(&mut self, events: &mut Vec<FrameworkEvent>) {
        let mut context = Context::from_waker(Waker::noop());
        while events.len() < MAX_EVENTS
            && let Poll::Ready(Some(event)) = self.feed.poll_next(&mut context)
        {
            events.push(event);
        }
    }

    async fn carry_out(&self, call: Call) -> Result<(), SessionError> {
        match call {
            Call::Core(command) => match *command {
                // The task may be gone by now, and nothing depends on the answer.
                Command::Acknowledge { .. } | Command::Resize(..) | Command::OperatorKill(..) => {
                    self.driver.tell(*command).await;
                }
                command @ Command::Accept { .. } if self.controller.wants_job_variables() => {
                    let command =
                        self.driver.peek_jobs(|state, jobs| variables::add(state, jobs, command));
                    self.driver.call(self.restrict(command.await?).await?).await?;
                }
                command => _ = self.driver.call(self.restrict(command).await?).await?,
            },
            Call::Peers(agent, peers) => {
                let peers = Peers { epoch: self.driver.epoch().into(), ..peers };
                // The controller repeats it.
                let _ = self.directory.tell(agent, Message::Peers(peers));
            }
        }
        Ok(())
    }
}
