//! A container with a name that its task chose.
//!
//! Somebody else's container may have that name, so no request ever addresses a container by it. The container is
//! created as `headroom-ID`, and renamed once its Docker id is known. If the supervisor dies at any point, the sweep
//! finds the container by its label.

use bollard::query_parameters::{InspectContainerOptions, RenameContainerOptions};

use super::body::{CONTAINER_LABEL, OWNER_LABEL, name};
use super::error::refused;
use super::{Daemon, DockerError};

impl Daemon {
    /// What Docker knows the container with the agent's `id` by, whatever its name is now.
    pub(super) async fn docker_id(&self, id: &str) -> Result<String, DockerError> {
        let found = self.labelled(format!("{CONTAINER_LABEL}={id}")).await?;
        Ok(found.into_iter().next().map_or_else(|| name(id), |(docker_id, _)| docker_id))
    }

    /// Renames a container. An exited one of this agent, which is about to be removed, gives up the name.
    pub(super) async fn take_name(
        &self,
        docker_id: &str,
        wanted: &str,
        owner: &str,
    ) -> Result<(), DockerError> {
        let what = format!("name the container {wanted}");
        let holder = self.quick.inspect_container(wanted, None::<InspectContainerOptions>).await;
        // Docker also finds containers by the start of their ids.
        let has_name = |name: &String| name.trim_start_matches('/') == wanted;
        if let Some(holder) = holder.ok().filter(|it| it.name.as_ref().is_some_and(has_name)) {
            let labels = holder.config.and_then(|config| config.labels).unwrap_or_default();
            let is_ours = labels.get(OWNER_LABEL).is_some_and(|label| label == owner);
            let is_running = holder.state.and_then(|state| state.running) == Some(true);
            let (Some(holder), Some(id), true) =
                (holder.id, labels.get(CONTAINER_LABEL), is_ours && !is_running)
            else {
                let next = format!(
                    "another container has that name; remove it (`docker compose down`, or `docker rm \
                     {wanted}`), or change `container_name`"
                );
                return Err(refused(&what, &next));
            };
            // It fails if the container is gone meanwhile, and then the name is free too.
            let _ = self.rename(&holder, name(id), &what).await;
        }
        self.rename(docker_id, wanted.to_owned(), &what).await
    }

    async fn rename(&self, docker_id: &str, name: String, what: &str) -> Result<(), DockerError> {
        let request = self.quick.rename_container(docker_id, RenameContainerOptions { name });
        self.quickly(what, request).await
    }
}
