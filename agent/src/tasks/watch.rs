//! Watches a container: its start, the results of its checks, its end.

use super::{Message, TaskManager, warning};
use headroom_agent_core::tasks::Input;
use headroom_linux::file::watch_readable;
use headroom_types::task_status::TaskState;
use std::{fs, os::fd::OwnedFd, path::Path, sync::Arc, time::Duration};
use tokio::{io::unix::AsyncFd, sync::mpsc, time::sleep};

/// The pauses between two looks for a start. It takes milliseconds, or minutes where files are fetched.
const FIRST_PAUSE: Duration = Duration::from_millis(2);
const LONGEST_PAUSE: Duration = Duration::from_millis(100);
/// The pause between two looks for results of checks.
const CHECKS_PAUSE: Duration = Duration::from_millis(500);

impl TaskManager {
    /// Sends [`Input::Started`] when a task executes its own program, [`Message::Checked`] when its
    /// checks have a new result, and [`Message::Ended`] when its supervisor ends.
    pub(super) fn watch(&self, handle: u64) {
        let (Some(task), Some(container)) = (self.tasks.get(handle), self.containers.get(&handle))
        else {
            return;
        };
        if container.spec().is_outer() {
            return;
        }
        let inbox = self.events.downgrade();
        let pidfd =
            container.supervisor().and_then(|supervisor| watch_readable(supervisor.pidfd()).ok());
        let staging = task.state == TaskState::Staging;
        let starting = staging.then(|| container.starting_file());
        let checks = container.checks_file();
        let has_run = container.age().filter(|_| !staging).unwrap_or_default();
        let until_warning = warning::due_after(&container.spec().monitoring)
            .and_then(|due| due.checked_sub(has_run));
        tokio::spawn(async move {
            if let Some(pidfd) = pidfd {
                if let Some(starting) = starting
                    && starts(&pidfd, &starting).await
                    && let Some(inbox) = inbox.upgrade()
                {
                    let _ = inbox.send(Message::Input(Input::Started(handle))).await;
                }
                let exit = async {
                    if let Some(checks) = checks {
                        follow_checks(&pidfd, &checks, handle, &inbox).await;
                    }
                    let _ = pidfd.readable().await;
                };
                tokio::select! {
                    () = exit => {}
                    () = warning::send_after(until_warning, handle, &inbox) => {}
                }
            }
            if let Some(inbox) = inbox.upgrade() {
                let _ = inbox.send(Message::Ended(handle)).await;
            }
        });
    }
}

/// Waits until a task executes its own program; false if its supervisor ends before that is seen. It
/// may take long: lent work gets no CPU while its owner needs all.
async fn starts(supervisor: &AsyncFd<Arc<OwnedFd>>, starting: &Path) -> bool {
    let mut pause = FIRST_PAUSE;
    while starting.exists() {
        tokio::select! {
            _ = supervisor.readable() => return false,
            () = sleep(pause) => pause = (pause * 2).min(LONGEST_PAUSE),
        }
    }
    true
}

/// Sends [`Message::Checked`] at each new result, until the supervisor ends.
async fn follow_checks(
    supervisor: &AsyncFd<Arc<OwnedFd>>,
    document: &Path,
    handle: u64,
    inbox: &mpsc::WeakSender<Message>,
) {
    let mut seen = None;
    loop {
        let written = fs::metadata(document).and_then(|data| data.modified()).ok();
        if written.is_some() && written != seen {
            seen = written;
            let Some(inbox) = inbox.upgrade() else { return };
            let _ = inbox.send(Message::Checked(handle)).await;
        }
        tokio::select! {
            _ = supervisor.readable() => return,
            () = sleep(CHECKS_PAUSE) => {}
        }
    }
}
