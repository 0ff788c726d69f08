//! The signal that tells a task to write a checkpoint, because it will be stopped soon.

use super::{Message, TaskManager};
use crate::meter;
use headroom_agent_core::status_update::Kill;
use headroom_agent_runtime::{
    containerizer::Container,
    containers::{Monitoring, Warning},
};
use headroom_proto::v1 as wire;
use headroom_types::task_status::Reason;
use std::{
    fs,
    time::{Duration, SystemTime},
};
use tokio::{sync::mpsc, time::sleep};

/// Among a container's state files, so that the next agent knows of the signal too.
const WARNED_FILE: &str = "warned";
const MOVED: &str = "it was moved, because it will finish sooner on another node";
const MADE_ROOM: &str = "it was preempted for a job of a user below their fair share, or for one that has waited for days";
/// Added to the lead before a move. The task is starved: beside busy owners it gets about 0.3 % of a CPU. A higher
/// priority would be at their expense.
const MOVE_EXTRA_MS: u64 = 15 * 60 * 1_000;

/// Gives a kill its warning, if nobody waits for the task's resources. `own_ms`: the task's grace period.
pub(super) fn added(
    kill: Kill,
    order: &wire::KillTask,
    warning: Option<Warning>,
    own_ms: Option<u64>,
    has_checkpoint: bool,
) -> Kill {
    let is_requeued = kill.reason == Reason::Preempted && order.grace_ms.is_none();
    // Another job waits for it only if its time is bounded.
    let is_move = is_requeued && order.max_grace_ms.is_none();
    // A retry or restart of its job goes on from what it saves now.
    let is_saved = has_checkpoint && kill.reason == Reason::KilledByFramework;
    let can_wait = (is_requeued || is_saved || kill.reason == Reason::AgentDraining)
        && order.grace_ms.is_none();
    let why = match (is_move, is_requeued) {
        (true, _) => MOVED.to_owned(),
        (false, true) => MADE_ROOM.to_owned(),
        (false, false) => kill.why,
    };
    let kill = Kill { why, ..kill };
    let Some(Warning { lead_ms, .. }) = warning.filter(|_| can_wait) else { return kill };
    let lead_ms = if is_move { lead_ms.saturating_add(MOVE_EXTRA_MS) } else { lead_ms };
    // The warning and the grace period together stay within the order's maximum.
    let most_ms = order.max_grace_ms.unwrap_or(u64::MAX);
    let warning_ms = lead_ms.min(most_ms / 2);
    Kill { warning_ms, grace_ms: own_ms.map(|own_ms| own_ms.min(most_ms - warning_ms)), ..kill }
}

/// The run time after which a task is warned of its time limit. At the start, the signal would kill it.
pub(super) fn due_after(monitoring: &Monitoring) -> Option<Duration> {
    let (limit_ms, lead_ms) = (monitoring.max_completion_ms?, monitoring.warning?.lead_ms);
    Some(Duration::from_millis(if lead_ms < limit_ms { limit_ms - lead_ms } else { limit_ms / 2 }))
}

/// Never returns.
pub(super) async fn send_after(
    pause: Option<Duration>,
    handle: u64,
    inbox: &mpsc::WeakSender<Message>,
) {
    if let Some(pause) = pause {
        sleep(pause).await;
        if let Some(inbox) = inbox.upgrade() {
            let _ = inbox.send(Message::Warn(handle)).await;
        }
    }
    std::future::pending().await
}

pub(super) fn sent_at(container: &Container) -> Option<SystemTime> {
    container.spec().monitoring.warning?;
    container.dir().join(WARNED_FILE).metadata().ok()?.modified().ok()
}

/// A task may exit just before its signal. `exit_ms` is in milliseconds since 1970.
pub(super) fn was_sent_before(container: &Container, exit_ms: u64) -> bool {
    let exit = SystemTime::UNIX_EPOCH + Duration::from_millis(exit_ms.saturating_add(1));
    sent_at(container).is_some_and(|sent| sent <= exit)
}

impl TaskManager {
    pub(super) fn warn(&self, handle: u64) {
        let Some(container) = self.containers.get(&handle) else { return };
        let is_recorded = sent_at(container).is_some()
            || fs::write(container.dir().join(WARNED_FILE), "").is_ok();
        // Without a record or a kill, its exit with 0 would pass for a success.
        if !is_recorded && self.tasks.get(handle).is_none_or(|task| task.kill.is_none()) {
            return;
        }
        if let Some(warning) = container.spec().monitoring.warning {
            crate::signal::signal_in_background(container, warning.signal);
        }
        self.report_signal(handle);
    }

    /// The earlier agent may have died between storing a kill and sending its signal.
    pub(super) fn resume_warning(&self, handle: u64) {
        let kill = self.tasks.get(handle).and_then(|task| task.kill.as_ref());
        if kill.is_none_or(|kill| kill.warned_until_unix_ms.is_none()) {
            return;
        }
        if self.containers.get(&handle).and_then(sent_at).is_some() {
            self.report_signal(handle);
        } else {
            self.warn(handle);
        }
    }

    /// Has the meter leave a starved task the CPU time to handle its signal.
    pub(super) fn report_signal(&self, handle: u64) {
        let _ = self.outputs.meter.try_send(meter::Message::Signalled(handle));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_checkpoint_only_a_drain_or_a_requeue_waits_for_a_warning() {
        let times = |reason, grace_ms, max_grace_ms| {
            let order = wire::KillTask { grace_ms, max_grace_ms, ..Default::default() };
            let warning = Some(Warning { signal: 10, lead_ms: 60 });
            let kill =
                added(Kill { grace_ms, ..Kill::new(reason, "") }, &order, warning, Some(20), false);
            (kill.warning_ms, kill.grace_ms)
        };
        assert_eq!(times(Reason::Preempted, None, None), (900_060, Some(20)));
        assert_eq!(times(Reason::Preempted, None, Some(120)), (60, Some(20)));
        assert_eq!(times(Reason::Preempted, None, Some(30)), (15, Some(15)));
        assert_eq!(times(Reason::AgentDraining, None, None), (60, Some(20)));
        assert_eq!(times(Reason::AgentDraining, None, Some(30)), (15, Some(15)));
        assert_eq!(times(Reason::Preempted, Some(0), None), (0, Some(0)));
        assert_eq!(times(Reason::KilledByFramework, None, None), (0, None));
    }
}
