//! An agent's open stream, as the core knows it.

use super::Directory;
use crate::driver::{AgentLink, Driver};
use headroom_allocator_core::{command::Command, effect::AgentOrder, volume::VolumeName};

/// Represents an open stream. Dropping it tells the core that the stream has ended.
#[derive(Debug)]
pub(super) struct OpenStream {
    pub(super) link: AgentLink,
    pub(super) driver: Driver,
    pub(super) directory: Directory,
    /// Whether the agent reports deleted volumes. For others the order itself is the end of a volume.
    pub(super) confirms_removals: bool,
}

impl OpenStream {
    /// Notes an order that is on its way to the agent.
    pub(super) fn note_sent(&self, order: &AgentOrder) {
        if let AgentOrder::DestroyVolume { role, volume } = order
            && !self.confirms_removals
        {
            let name = VolumeName { role: role.clone(), id: volume.clone() };
            self.tell(Command::VolumeRemoved(self.link.agent, name));
        }
    }

    fn tell(&self, command: Command) {
        let (driver, link) = (self.driver.clone(), self.link);
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move { driver.from_agent(link, command).await });
        }
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.directory.leave(self.link);
        self.tell(Command::AgentGone(self.link.agent));
    }
}
