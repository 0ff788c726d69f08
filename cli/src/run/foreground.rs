//! What a run and a gang have in common: somebody waits for them, and may lose patience.

use std::future::pending;
use std::io;
use std::time::{Duration, Instant};

use headroom_client::Framework;
use serde_json::json;

use super::event_writer::EventWriter;
use super::follow::Followers;
use super::outcome::RunOutcome;
use super::plan::Plan;
use crate::failure::Failure;
use crate::signals::Signals;
use crate::watchdog;

/// After this time, the command explains why its tasks are waiting.
const EXPLAIN_AFTER: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(crate) enum Wake {
    Signal(i32),
    /// The tasks still have no places.
    Waits,
    /// This process's output is closed or full.
    Unwritable(io::Error),
}

#[derive(Debug)]
pub(crate) struct Foreground<'a> {
    plan: &'a Plan,
    events: &'a EventWriter,
    pub(crate) signals: Signals,
    /// Number of signals to end.
    pub(crate) stops: u32,
    pub(crate) followers: Option<Followers>,
    timeout: Option<Duration>,
    explain_at: Option<Instant>,
    place_by: Option<Instant>,
    away_since: Option<Instant>,
}

impl<'a> Foreground<'a> {
    pub(crate) fn new(
        plan: &'a Plan,
        events: &'a EventWriter,
        signals: Signals,
        timeout: Option<Duration>,
    ) -> Self {
        let (stops, followers, explain_at, place_by, away_since) = Default::default();
        let mut new = Self {
            plan,
            events,
            signals,
            stops,
            followers,
            timeout,
            explain_at,
            place_by,
            away_since,
        };
        new.begin_to_wait();
        new
    }

    /// The tasks wait for places from now on.
    pub(crate) fn begin_to_wait(&mut self) {
        let now = Instant::now();
        self.explain_at = Some(now + EXPLAIN_AFTER);
        self.place_by = self.timeout.and_then(|timeout| now.checked_add(timeout));
    }

    pub(crate) fn subscribed(&mut self, id: &str) {
        watchdog::watch(id);
        let word = if self.away_since.take().is_some() { "again " } else { "" };
        let text = format!("subscribed {word}as framework {id}");
        self.events.detail("subscribed", &text, json!({ "framework_id": id }));
    }

    pub(crate) async fn wake(&mut self, is_launched: bool) -> Wake {
        let next = self.explain_at.into_iter().chain(self.place_by).min();
        tokio::select! {
            signal = self.signals.next() => Wake::Signal(signal),
            () = at(next.filter(|_| !is_launched)) => Wake::Waits,
            error = unwritable(&mut self.followers) => Wake::Unwritable(error),
        }
    }

    /// Says why the tasks wait, or gives up.
    pub(crate) async fn waits(&mut self, framework: &Framework) -> Result<(), Failure> {
        if self.explain_at.take_if(|at| *at <= Instant::now()).is_none() {
            return Err(Failure::not_placed(&self.plan.task_id, self.timeout));
        }
        self.events.explain(framework).await;
        Ok(())
    }

    /// The grace period for the next kill: the first signal leaves it as it is, the second one takes it away.
    pub(crate) fn grace_ms(&self) -> Option<u64> {
        (self.stops > 1).then_some(0)
    }

    /// Waits for the next attempt, unless the allocator would have ended the framework by now. `launched`: what runs
    /// meanwhile, and that it goes on.
    pub(crate) async fn away(
        &mut self,
        framework: &Framework,
        (why, pause): (String, Duration),
        launched: Option<[&str; 2]>,
    ) -> Result<Option<RunOutcome>, Failure> {
        let since = self.away_since.get_or_insert_with(|| {
            let effect =
                launched.map(|[what, goes]| format!("; {what} {goes}")).unwrap_or_default();
            let text = format!("the allocator is gone ({why}), trying again{effect}");
            self.events.say("disconnected", &text, json!({ "reason": why }));
            Instant::now()
        });
        let abandoned = Failure::abandoned(framework, &self.plan.task_id, since.elapsed());
        if since.elapsed() > self.plan.away {
            return Err(abandoned);
        }
        let signal = tokio::select! {
            () = tokio::time::sleep(pause) => return Ok(None),
            () = at(self.place_by.filter(|_| launched.is_none())) => {
                return Err(Failure::not_placed(&self.plan.task_id, self.timeout));
            }
            signal = self.signals.next() => signal,
        };
        self.stops += 1;
        let Some([what, _]) = launched else { return Ok(Some(RunOutcome::withdrawn(signal))) };
        if self.stops > 1 {
            return Err(abandoned);
        }
        let text = format!("{what} will be stopped when the allocator is back");
        self.events.say("stopping", &text, json!({}));
        Ok(None)
    }
}

pub(crate) async fn at(time: Option<Instant>) {
    match time {
        Some(time) => tokio::time::sleep_until(time.into()).await,
        None => pending().await,
    }
}

async fn unwritable(followers: &mut Option<Followers>) -> io::Error {
    match followers {
        Some(followers) => followers.unwritable().await,
        None => pending().await,
    }
}
