//! Applies [`headroom_agent_core::guard::network`] to the lent cgroups.
//!
//! The controllers need several samples a second, so they have a thread. It exists only while lent
//! traffic flows or is limited.
//!
//! | what may fail | what follows |
//! |---|---|
//! | the agent | the last limits stay; the next agent's programs replace the old ones, and find the limits again |
//! | this thread | the limits are lifted, the coverage has the error, and the next step starts another |

mod interfaces;
mod owner_name;
mod session;
#[cfg(test)]
mod tests;

use super::gap::Gap;
use headroom_agent_cgroups::{Controller, Tree};
use headroom_agent_core::guard::{ActiveLimit, Protection, network::MIN_BYTES_PER_S};
use headroom_agent_measure::probe::{Pacing, Probe, ProbeConfig};
use session::{Session, Shared};
use std::{
    sync::Arc,
    thread::{self, JoinHandle},
};

const UNPACED: &str = "lent traffic is not paced";

pub(super) struct NetworkGuard {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
    /// The lent bytes at the last step.
    bytes: u64,
    pub(super) gap: Gap,
}

impl NetworkGuard {
    /// `None`: nothing is to be limited, or the probe has an absence that says why it cannot be.
    pub(super) fn start(
        probe: &mut Probe,
        tree: Option<&Tree>,
        protection: Protection,
    ) -> Option<Self> {
        let tree = tree?;
        let guard = (protection != Protection::CpuOnly)
            .then(|| probe.start_pacing(|pacing| Self::new(pacing, tree, protection)))
            .flatten();
        if guard.is_none() {
            lift_earlier_limits(tree);
        }
        guard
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
        Ok(Self { shared, thread: None, bytes: 0, gap: Gap::default() })
    }

    /// Starts the controllers if lent traffic has flowed since the last step.
    pub(super) fn step(&mut self) {
        let bytes = self.shared.pacing.traffic().bytes.iter().flatten().sum();
        let moved = bytes - std::mem::replace(&mut self.bytes, bytes);
        let is_running = self.thread.as_ref().is_some_and(|thread| !thread.is_finished());
        if is_running || (moved as f64) < MIN_BYTES_PER_S {
            return;
        }
        let shared = Arc::clone(&self.shared);
        let thread = thread::Builder::new().name("headroom-network".to_owned());
        let gap = self.gap.clone();
        let started = thread.spawn(move || _ = gap.record(UNPACED, Session::run(&shared)));
        self.thread = self.gap.record(UNPACED, started);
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

/// Only programs can free the sockets that programs have limited. So an agent without a guard loads them too, if an
/// earlier one has left some.
fn lift_earlier_limits(tree: &Tree) {
    let has_programs = |tree: &Tree| {
        tree.revocable().dir(Controller::Unified).is_some_and(|dir| Pacing::is_on(&dir.path))
    };
    if tree.with_predecessors().any(has_programs) {
        let config =
            ProbeConfig { slots: 2, block: false, interrupt: false, ..ProbeConfig::default() };
        Probe::load(&config)
            .start_pacing(|pacing| NetworkGuard::new(pacing, tree, Protection::CpuOnly));
    }
}
