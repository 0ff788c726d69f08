//! Applies [`headroom_agent_core::guard::network`] to the lent cgroups.
//!
//! The controllers need several samples a second, so they have a thread. It exists only while lent
//! traffic flows or is limited.
//!
//! | what may fail | what follows |
//! |---|---|
//! | the agent, or this thread | the limits' lease runs out, and the programs free each socket |
//! | the agent, and the next one starts within the lease | its programs replace the old ones, and free each socket |

mod interfaces;
mod owner_name;
mod session;
#[cfg(test)]
mod tests;

use crate::{
    cgroup::{Controller, Tree},
    measure::probe::{Pacing, Probe},
};
use headroom_agent_core::guard::{ActiveLimit, Protection, network::MIN_BYTES_PER_S};
use session::{Session, Shared};
use std::{
    sync::Arc,
    thread::{self, JoinHandle},
};
use tracing::warn;

pub(super) struct NetworkGuard {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
    /// The lent bytes at the last step.
    bytes: u64,
}

impl NetworkGuard {
    /// `None`: nothing is to be limited, or the probe has an absence that says why it cannot be.
    pub(super) fn start(
        probe: &mut Probe,
        tree: Option<&Tree>,
        protection: Protection,
    ) -> Option<Self> {
        let tree = tree.filter(|_| protection != Protection::CpuOnly)?;
        probe.start_pacing(|pacing| Self::new(pacing, tree, protection))
    }

    /// Attaches the programs, which also clears the limits of an earlier agent.
    fn new(pacing: Pacing, tree: &Tree, protection: Protection) -> Result<Self, String> {
        for tree in tree.with_predecessors() {
            let lent = tree.revocable();
            let dir = lent.dir(Controller::Unified);
            let dir = &dir.ok_or("that needs cgroup v2, alone or beside v1")?.path;
            // The lent cgroup of an earlier agent may be gone.
            let Ok(id) = lent.inode(Controller::Unified) else { continue };
            let failed = |error| format!("cannot attach programs to {}: {error}", dir.display());
            pacing.attach(dir, id).map_err(failed)?;
        }
        let shared = Arc::new(Shared::new(pacing, tree.clone(), protection));
        Ok(Self { shared, thread: None, bytes: 0 })
    }

    /// Starts the controllers if lent traffic has flowed since the last step.
    pub(super) fn step(&mut self) {
        let bytes = self.shared.pacing.traffic().bytes.iter().sum();
        let moved = bytes - std::mem::replace(&mut self.bytes, bytes);
        let is_running = self.thread.as_ref().is_some_and(|thread| !thread.is_finished());
        if is_running || (moved as f64) < MIN_BYTES_PER_S {
            return;
        }
        let shared = Arc::clone(&self.shared);
        let thread = thread::Builder::new().name("headroom-network".to_owned());
        let started = thread.spawn(move || {
            if let Err(error) = Session::run(&shared) {
                warn!("cannot pace lent traffic: {error}");
            }
        });
        self.thread = started.inspect_err(|error| warn!("cannot start a thread: {error}")).ok();
    }

    pub(super) fn limits(&self) -> Vec<ActiveLimit> {
        self.shared.limits()
    }
}

impl Drop for NetworkGuard {
    fn drop(&mut self) {
        self.shared.stop();
    }
}
