//! Connects a keeper with the core's thread and the agents.

use super::keeper::{Call, Keeper, Now};
use crate::{
    agents::Directory,
    convert::Wrong,
    driver::{CallError, Driver, Feed},
    history::now_ms,
};
use headroom_core::{
    command::{Command, FrameworkInfo},
    effect::FrameworkEvent,
    ids::FrameworkId,
};
use headroom_proto::v1::{Peers, allocator_message::Message};
use std::{
    future::poll_fn,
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
}

/// Lasts until the last end of a job's tasks, or until somebody else subscribes as its framework.
pub(super) struct Session {
    driver: Driver,
    directory: Directory,
    keeper: Keeper,
    feed: Feed<FrameworkEvent>,
}

impl Session {
    /// Subscribes as the framework, which has left.
    pub(super) async fn open(
        driver: &Driver,
        directory: &Directory,
        id: FrameworkId,
        known: &FrameworkInfo,
    ) -> Result<Self, SessionError> {
        let (_, session) = Uuid::new_v4().as_u64_pair();
        let keeper = Keeper::new(id, known, session)?;
        let (_, feed) =
            driver.subscribe(Some(id), keeper.info().clone(), Vec::new(), session).await?;
        Ok(Self { driver: driver.clone(), directory: directory.clone(), keeper, feed })
    }

    pub(super) async fn run(mut self) {
        if let Err(error) = self.follow().await {
            warn!(job = self.keeper.info().name, "cannot start its tasks now: {error}");
        }
        // If the framework has not ended, the next look finds it.
        self.driver.tell(Command::FrameworkGone(self.keeper.caller())).await;
    }

    async fn follow(&mut self) -> Result<(), SessionError> {
        let (began, mut events) = (Instant::now(), Vec::new());
        loop {
            let sight = match self.keeper.question(began.elapsed()) {
                Some(question) => {
                    Some(self.driver.peek(|machine, _| question.answer(machine.state())).await?)
                }
                None => None,
            };
            self.take_waiting(&mut events);
            let now = Now { time: began.elapsed(), unix_ms: now_ms() };
            for call in self.keeper.turn(now, std::mem::take(&mut events), sight)? {
                self.carry_out(call).await?;
            }
            if self.keeper.has_ended() {
                return Ok(());
            }
            let until = (began + self.keeper.next_turn()).into();
            match timeout_at(until, poll_fn(|context| self.feed.poll_next(context))).await {
                Ok(Some(event)) => events.push(event),
                Ok(None) => return Ok(()),
                Err(_) => {}
            }
        }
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

    async fn carry_out(&self, call: Call) -> Result<(), CallError> {
        match call {
            Call::Core(command) => match *command {
                // The task may be gone by now, and nothing depends on the answer.
                Command::Acknowledge { .. } | Command::Resize(..) | Command::OperatorKill(..) => {
                    self.driver.tell(*command).await;
                }
                command => _ = self.driver.call(command).await?,
            },
            Call::Peers(agent, peers) => {
                let peers = Peers { epoch: self.driver.epoch().into(), ..peers };
                // The keeper repeats it.
                let _ = self.directory.tell(agent, Message::Peers(peers));
            }
        }
        Ok(())
    }
}
