//! Ends the node's tasks when the machine shuts down, and only then: an agent that stops for another reason
//! leaves them running.
//!
//! Systemd stops services in the reverse order of their start. So the tasks still have the network, Docker and
//! all mounts, and the allocator hears of their ends at once.

use crate::{
    meter,
    tasks::{self, TaskView},
};
use headroom_agent_cgroups::Class;
use headroom_agent_core::tasks::Input;
use headroom_agent_runtime::containers::Layout;
use std::{collections::BTreeSet, time::Duration};
use tokio::{
    process::Command,
    sync::{mpsc, oneshot},
    time::{Instant, sleep, timeout},
};
use tracing::info;

/// Systemd answers at once, even while it stops.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The allocator hears in the next step that the node takes no new work.
const STEP: Duration = Duration::from_secs(1);
/// Systemd gives the agent 90 s to stop (deploy/systemd).
const TASKS_TIMEOUT: Duration = Duration::from_secs(75);
/// The longest wait for frameworks that have not acknowledged the ends.
const UPDATES_TIMEOUT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(200);

/// Returns at once unless the machine shuts down, else when all tasks have ended. Lent ones have `lent_time` for
/// their exit and the upload of their checkpoints.
pub(crate) async fn end_tasks(
    (layout, lent_time): (&Layout, Duration),
    tasks: &mpsc::Sender<tasks::Message>,
    meter: &mpsc::Sender<meter::Message>,
) {
    if !is_shutting_down().await {
        return;
    }
    info!("the machine shuts down, so all tasks are stopped");
    let _ = meter.try_send(meter::Message::RefuseWork("its machine shuts down"));
    sleep(STEP).await;
    let began = Instant::now();
    let mut until = began + TASKS_TIMEOUT;
    let lent_grace_ms = headroom_types::time::millis(lent_time * 2 / 3);
    let mut uploads = BTreeSet::new();
    while Instant::now() < until {
        // Tasks that were launched meanwhile end too.
        let (answer, view) = oneshot::channel();
        let _ = tasks.try_send(tasks::Message::Snapshot(answer));
        let _ = tasks.try_send(tasks::Message::Input(Input::EndWithNode { lent_grace_ms }));
        if let Ok(view) = view.await {
            uploads.extend(view.tasks.iter().map(|task| task.container.clone()));
            uploads.retain(|id| {
                layout.unsaved_checkpoint(id).is_some() && began.elapsed() < lent_time
            });
            if view.tasks.is_empty() && uploads.is_empty() {
                return;
            }
            let is_over = |task: &TaskView| {
                task.state.is_terminal()
                    || task.class == Class::Revocable && began.elapsed() >= lent_time
            };
            if uploads.is_empty() && view.tasks.iter().all(is_over) {
                until = until.min(Instant::now() + UPDATES_TIMEOUT);
            }
        }
        sleep(PAUSE).await;
    }
}

/// Whether systemd is stopping the machine. Without systemd nobody can tell.
async fn is_shutting_down() -> bool {
    let asked = Command::new("systemctl").arg("is-system-running").kill_on_drop(true).output();
    let answer = timeout(RESPONSE_TIMEOUT, asked).await;
    answer.is_ok_and(|said| said.is_ok_and(|said| said.stdout.trim_ascii() == b"stopping"))
}
