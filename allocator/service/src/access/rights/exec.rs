//! What somebody needs to enter a task, besides owning it.

use super::{Rights, RightsError, launches, owners::Owned};
use headroom_authorization::{Action, Denied};
use tokio::task::spawn_blocking;

impl Rights {
    /// Whether the caller could launch a task as the user of this one.
    pub async fn act_as(&self, owner: &Owned) -> Result<(), RightsError> {
        self.check_user(&owner.user, Action::RunAs).await
    }

    /// Whether the caller could launch a task that names this user.
    pub async fn may_run_as(&self, user: &str) -> Result<(), Denied> {
        let (principal, user) = (self.principal.clone(), user.to_owned());
        let asked = spawn_blocking(move || launches::run_as(&principal, &user));
        asked.await.unwrap_or(Err(Denied::Unknown))
    }

    /// Whether the caller could launch a container. Whoever enters one can be root on its node.
    pub async fn check_docker(&self) -> Result<(), RightsError> {
        let rights = self.clone();
        let asked = move || launches::use_docker(&rights.principal, &rights.settings.docker_socket);
        Ok(spawn_blocking(asked).await.unwrap_or(Err(Denied::Unknown))?)
    }
}
