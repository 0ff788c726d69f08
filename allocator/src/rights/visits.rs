//! What somebody needs to enter a task, besides owning it.

use super::{Rights, RightsError, launches, owners::Owned};
use headroom_core::authorize::Action;
use tokio::task::spawn_blocking;

impl Rights {
    /// Whether the caller could launch a task as the user of this one.
    pub(crate) async fn act_as(&self, owner: &Owned) -> Result<(), RightsError> {
        self.check_user(&owner.user, Action::RunAs).await
    }

    /// Whether the caller could launch a container. Whoever enters one can be root on its node.
    pub(crate) async fn may_use_docker(&self) -> bool {
        let rights = self.clone();
        let asked = move || launches::use_docker(&rights.principal, &rights.settings.docker_socket);
        spawn_blocking(asked).await.is_ok_and(|answer| answer.is_ok())
    }
}
