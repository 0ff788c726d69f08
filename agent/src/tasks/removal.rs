//! Has the files of volumes and of forgotten containers deleted.

use super::TaskManager;
use crate::containers::destroy_volume;
use headroom_proto::v1 as wire;
use tracing::{error, info};

/// After so many ticks, documents are deleted even while further tasks end.
const MAX_REMOVAL_WAITS: u32 = 5;

impl TaskManager {
    /// Deleting waits for a tick in which no task was forgotten: it would slow down a burst of launches.
    pub(super) fn remove_forgotten(&mut self) {
        if std::mem::take(&mut self.has_forgotten) && self.removal_waits < MAX_REMOVAL_WAITS {
            self.removal_waits += 1;
        } else if std::mem::take(&mut self.removal_waits) > 0 {
            self.remover.wake();
        }
    }

    pub(super) fn destroy_volume(&self, order: wire::DestroyVolume) {
        let wire::DestroyVolume { role, volume_id, .. } = order;
        match destroy_volume(self.containerizer.layout(), &role, &volume_id) {
            Ok(()) => {
                info!(role, volume = volume_id, "destroyed a volume");
                let destroyed = wire::VolumeDestroyed { role, volume_id };
                // Without this answer the allocator repeats the order when the agent reconnects.
                let destroyed = wire::agent_message::Message::VolumeDestroyed(destroyed);
                let _ = self.outputs.messages.try_send(destroyed);
            }
            Err(fault) => error!(role, volume = volume_id, "cannot destroy a volume: {fault}"),
        }
        self.remover.wake();
    }
}
