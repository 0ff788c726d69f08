//! Keeps the times that supervisors read: the expiry of the node's lease, and when its disk was last full.

use super::TaskManager;
use headroom_agent_runtime::containers::time_file::is_disk_full;
use headroom_server::clock::since_1970;
use std::time::Duration;
use tracing::warn;

impl TaskManager {
    pub(super) fn prepare_shared_times(&self) {
        let layout = self.containerizer.layout();
        for file in [layout.lease_expiry(), layout.last_full_disk()] {
            if let Err(error) = file.prepare() {
                warn!("cannot create a file in {}: {error}", layout.meta().display());
            }
        }
    }

    /// The kills that the allocator has ordered before this lease are carried out by now.
    pub(super) fn renew_lease(&self, expiry: Duration) {
        if let Err(error) = self.containerizer.layout().lease_expiry().set(expiry) {
            warn!("cannot renew the lease, so tasks that need it will be paused: {error}");
        }
    }

    pub(super) fn note_full_disk(&self) {
        let layout = self.containerizer.layout();
        if !self.containers.is_empty() && is_disk_full(layout.state()) {
            // Each supervisor also looks at the disk when its task exits.
            let _ = layout.last_full_disk().set(since_1970());
        }
    }
}
