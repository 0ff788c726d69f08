//! Carries out what the node's owner has decided about lent tasks, and counts them for the node's lending report.

#![expect(
    clippy::result_large_err,
    reason = "a refused start is rare, and its update is sent as it is"
)]

use super::{TaskManager, warning};
use crate::meter;
use headroom_agent_cgroups::Class;
use headroom_agent_core::{
    local_lending::{LocalLending, Restriction, Stop},
    status_update::{Kill, StatusUpdate},
    task::Task,
    tasks::{End, Input},
};
use headroom_agent_runtime::containers::{BELOW_FLOOR, batch};
use headroom_server::{
    clock::unix_ms,
    lending_report::counter::{Phase, Reading, Subject},
};
use headroom_types::{
    task_status::{Eviction, Reason},
    time::millis,
};
use jiff::Timestamp;
use std::time::Duration;
use tokio::sync::mpsc;

/// The kill by the node's owner. A job starts a lent task again, on another node.
#[must_use]
pub fn owners_kill(is_lent: bool, grace_ms: Option<u64>) -> Kill {
    let reason = if is_lent { Reason::Preempted } else { Reason::KilledByOperator };
    let eviction = is_lent.then_some(Eviction::ByOwner);
    Kill { grace_ms, eviction, ..Kill::new(reason, "the owner of its node has killed it") }
}

impl TaskManager {
    /// `lending`: what holds until the first message says otherwise.
    pub(crate) fn with_local_lending(
        self,
        lending: LocalLending,
        report: mpsc::Sender<Reading>,
    ) -> Self {
        Self { local_lending: lending, lending_report: Some(report), ..self }
    }

    /// The allocator launches lent tasks until it hears that the node has stopped lending.
    pub(super) fn check_lending(&self) -> Result<(), StatusUpdate> {
        if let Some(restriction) = self.local_lending.restriction {
            return Err(StatusUpdate::not_lending(restriction.reason()));
        }
        if self.floors.is_any_undercut() {
            let _ = self.outputs.meter.try_send(meter::Message::BelowFloor);
            return Err(StatusUpdate::not_lending(BELOW_FLOOR));
        }
        Ok(())
    }

    pub(super) fn obey_owner(&mut self, lending: LocalLending) {
        self.local_lending = lending;
        if let Some(why) = lending.restriction.and_then(Restriction::kill_reason) {
            return self.apply(Input::EndLent(why));
        }
        let Some(left) = lending.hours_left(Timestamp::now()) else { return };
        let lent = self
            .tasks
            .iter()
            .filter(|task| task.revocable && task.kill.is_none() && !task.has_ended());
        let stops = lent
            .filter_map(|task| Some(Input::Kill(task.handle(), self.stop_before_end(task, left)?)));
        self.apply_all(stops.collect());
    }

    fn stop_before_end(&self, task: &Task, left: Duration) -> Option<Kill> {
        let container = self.containers.get(&task.handle())?;
        let spec = container.spec();
        let lead_ms = spec
            .monitoring
            .warning
            .filter(|_| warning::sent_at(container).is_none())
            .map_or(0, |it| it.lead_ms);
        let wanted = Stop {
            warning: Duration::from_millis(lead_ms),
            grace: Duration::from_millis(spec.grace_ms),
        };
        let age = container.age().unwrap_or(Duration::MAX);
        let Stop { warning, grace } =
            wanted.if_due(spec.checkpoint_directory().is_some(), age, left)?;
        let why = match self.local_lending.restriction {
            Some(Restriction::Paused) => {
                "its node's lending hours end while the owner has paused it, so it could not save its work"
            }
            _ => "its node's lending hours end",
        };
        let kill = Kill::new(Reason::Preempted, why);
        Some(Kill { warning_ms: millis(warning), grace_ms: Some(millis(grace)), ..kill })
    }

    pub(super) fn count_end(&self, handle: u64, end: &End) {
        let Some((report, container)) =
            self.lending_report.as_ref().zip(self.containers.get(&handle))
        else {
            return;
        };
        let spec = container.spec();
        let (Class::Revocable, Ok(Some(exit))) = (spec.class, &end.exit) else { return };
        let cpu_seconds = match spec.batch.is_empty() {
            true => exit.usage.cpu_usage_ns.unwrap_or_default() as f64 / 1e9,
            false => {
                batch::status(container.dir(), spec).iter().filter_map(|it| it.cpu_seconds).sum()
            }
        };
        let kill = self.tasks.get(handle).and_then(|task| task.kill.as_ref());
        let is_preempted = kill.is_some_and(|kill| kill.reason == Reason::Preempted);
        let node = self.node.hostname.clone();
        // If the queue is full, the report lacks this task.
        let _ = report.try_send(Reading {
            key: spec.id.clone(),
            subject: Subject::Tasks {
                node,
                user: spec.account(),
                principal: spec.principal.clone(),
            },
            value: cpu_seconds,
            started_ms: exit.started_unix_ms,
            at_ms: exit.finished_unix_ms.min(unix_ms()),
            phase: if is_preempted { Phase::Preempted } else { Phase::Finished },
        });
    }
}
