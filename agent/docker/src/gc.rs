//! Removes containers of this agent without a supervisor, and checks whether Docker can run any.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use headroom_agent_runtime::{
    containers::{Layout, docker::owner},
    supervisor::SupervisorHandle,
};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::body::{CONTAINER_LABEL, OWNER_LABEL};
use super::error::away;
use super::{Daemon, DockerError};

/// How long an agent's start waits for Docker's answer.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Attempts of one sweep while Docker does not answer; the end of the next task starts another sweep. An endless sweep
/// would have systemd start a Docker that somebody has stopped.
const ATTEMPTS: u32 = 30;
const PAUSE: Duration = Duration::from_secs(20);

/// Why tasks in Docker containers can't be run here now; none: they can. `has_slices`: the agent's cgroups are slices
/// of systemd.
pub async fn absence(socket: &Path, has_slices: bool) -> Option<DockerError> {
    check(socket, has_slices).await.map_or_else(|| Some(silence(socket)), Result::err)
}

/// Whether Docker can run our containers; none: it does not answer in time.
pub(super) async fn check(socket: &Path, has_slices: bool) -> Option<Result<(), DockerError>> {
    let checked = async { Daemon::connect(socket).await?.check_for(has_slices).await };
    timeout(TIMEOUT, checked).await.ok()
}

pub(super) fn silence(socket: &Path) -> DockerError {
    away(socket, &format!("no answer within {} s", TIMEOUT.as_secs()))
}

/// Removes containers that an agent's end, a crash or a slow daemon left.
#[derive(Clone, Debug)]
pub struct Sweeper {
    socket: PathBuf,
    layout: Layout,
    is_busy: Arc<AtomicBool>,
}

impl Sweeper {
    /// For the containers of the agent with this state directory.
    pub fn new(socket: &Path, layout: &Layout) -> Sweeper {
        Sweeper { socket: socket.to_owned(), layout: layout.clone(), is_busy: Arc::default() }
    }

    /// Sweeps on the runtime it is called on, unless that is being done already.
    pub fn start(&self) {
        if self.is_busy.swap(true, Ordering::AcqRel) {
            return;
        }
        let sweeper = self.clone();
        tokio::spawn(async move {
            sweeper.sweep_with_timeout().await;
            sweeper.is_busy.store(false, Ordering::Release);
        });
    }

    async fn sweep_with_timeout(&self) {
        for _ in 0..ATTEMPTS {
            match self.sweep().await {
                // A node without Docker has said so at its start.
                Err(DockerError::Away { .. }) if !self.socket.exists() => return,
                Err(DockerError::Away { .. }) => sleep(PAUSE).await,
                Err(error) => return warn!("{error}"),
                Ok(0) => return,
                Ok(removed) => {
                    return info!(removed, "containers at Docker that nobody supervised");
                }
            }
        }
    }

    async fn sweep(&self) -> Result<usize, DockerError> {
        let daemon = Daemon::connect(&self.socket).await?;
        let ours = format!("{OWNER_LABEL}={}", owner(self.layout.state()));
        let mut removed = 0;
        for (docker_id, labels) in daemon.labelled(ours).await? {
            let container = labels.get(CONTAINER_LABEL).map_or("", String::as_str);
            // The document is there before the container, and its supervisor too.
            let supervisor = SupervisorHandle::open(&self.layout.container(container));
            if !supervisor.is_err_and(|error| error.proves_absence()) {
                continue;
            }
            match daemon.save_and_remove(&self.layout, &docker_id).await {
                Ok(()) => removed += 1,
                Err(error @ DockerError::Away { .. }) => return Err(error),
                Err(error) => warn!("{error}"),
            }
        }
        daemon.remove_unused_images(&self.layout).await?;
        Ok(removed)
    }
}
