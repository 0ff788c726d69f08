//! Has the files of volumes and of forgotten containers deleted.

use super::TaskManager;
use crate::containers::destroy_volume;
use headroom_proto::v1 as wire;
use tracing::{error, info};

/// The documents of this many containers are deleted even while further tasks end.
const MAX_FORGOTTEN: usize = 2_000;

impl TaskManager {
    /// Deleting waits for a tick in which no task was forgotten: it would slow down a burst of launches.
    pub(super) fn remove_forgotten(&mut self) {
        let [now, before] = self.forgotten;
        self.forgotten = [now; 2];
        if now > 0 && now == before || now >= MAX_FORGOTTEN {
            self.forgotten = [0; 2];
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
