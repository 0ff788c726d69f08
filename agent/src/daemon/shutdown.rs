//! Ends the node's tasks when the machine shuts down, and only then: an agent that stops for another reason
//! leaves them running.
//!
//! Systemd stops services in the reverse order of their start. So the tasks still have the network, Docker and
//! all mounts, and the allocator hears of their ends at once.

use crate::{meter, tasks};
use headroom_agent_core::tasks::Input;
use std::time::Duration;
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

/// Returns at once unless the machine shuts down, else when all tasks have ended.
pub(crate) async fn end_tasks(
    tasks: &mpsc::Sender<tasks::Message>,
    meter: &mpsc::Sender<meter::Message>,
) {
    if !is_shutting_down().await {
        return;
    }
    info!("the machine shuts down, so all tasks are stopped");
    let _ = meter.try_send(meter::Message::RefuseWork("its machine shuts down"));
    sleep(STEP).await;
    let mut until = Instant::now() + TASKS_TIMEOUT;
    let mut have_ended = false;
    while Instant::now() < until {
        // Tasks that were launched meanwhile end too.
        let _ = tasks.try_send(tasks::Message::Input(Input::EndWithNode));
        let (answer, view) = oneshot::channel();
        if tasks.try_send(tasks::Message::Snapshot(answer)).is_ok()
            && let Ok(view) = view.await
        {
            if view.tasks.is_empty() {
                return;
            }
            if !have_ended && view.tasks.iter().all(|task| task.state.is_terminal()) {
                (have_ended, until) = (true, until.min(Instant::now() + UPDATES_TIMEOUT));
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
