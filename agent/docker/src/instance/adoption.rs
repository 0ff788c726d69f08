//! Hands the anonymous volumes of a project's present containers to its instances. No data is moved.
//!
//! Docker deletes such a volume when it is told to remove the last container that has it. So a container that never
//! starts holds it until the instance does.

use bollard::models::{ContainerCreateBody, HostConfig, Mount, MountType};
use bollard::query_parameters::{CreateContainerOptions, RemoveContainerOptions};
use headroom_agent_runtime::containers::docker::Instance;
use headroom_linux::log_line;
use headroom_proto::v1::FindProject;

use super::listing::{Listed, MountedVolume};
use crate::{Daemon, DockerError};

/// Of a container that only holds the volume with this name.
const HOLDS_LABEL: &str = "headroom.holds";

/// The instance that takes the place of a container, if it is to get its volumes.
fn successor(wanted: &FindProject, container: &Listed) -> Option<Instance> {
    if !wanted.adopt {
        return None;
    }
    let project = &wanted.project;
    let service = container.compose_service(project)?;
    let number = container.compose_number()?;
    Some(Instance {
        project: project.clone(),
        service: service.to_owned(),
        number,
        ..Instance::default()
    })
}

impl Daemon {
    /// `containers`: all of the node.
    pub(crate) async fn adopt_volumes(
        &self,
        wanted: &FindProject,
        containers: &[Listed],
    ) -> Result<(), DockerError> {
        for container in containers {
            let Some(instance) = successor(wanted, container) else { continue };
            for volume in container.volumes.iter().filter(|volume| volume.is_anonymous()) {
                let is_held =
                    containers.iter().any(|other| other.label(HOLDS_LABEL) == volume.name);
                if container.is_task() && !is_held {
                    self.hold(&instance, container, volume).await?;
                }
                self.adopt(&instance, volume).await?;
            }
        }
        Ok(())
    }

    async fn hold(
        &self,
        instance: &Instance,
        container: &Listed,
        volume: &MountedVolume,
    ) -> Result<(), DockerError> {
        let (source, target) = (Some(volume.name.clone()), Some(volume.path.clone()));
        let mount = Mount { typ: Some(MountType::VOLUME), source, target, ..Mount::default() };
        let mut labels = instance.labels();
        labels.insert(HOLDS_LABEL.to_owned(), volume.name.clone());
        let body = ContainerCreateBody {
            image: Some(container.image_id.clone()),
            entrypoint: Some(vec!["never-started".into()]),
            labels: Some(labels),
            host_config: Some(HostConfig { mounts: Some(vec![mount]), ..HostConfig::default() }),
            ..ContainerCreateBody::default()
        };
        let name = Some(format!("headroom-holds-{}", volume.name));
        let request = self
            .slow
            .create_container(Some(CreateContainerOptions { name, ..Default::default() }), body);
        self.slowly(&format!("keep the volume {}", volume.name), request).await.map(drop)
    }

    /// Removes the containers that held the instance's volumes, once its own container has them.
    pub(crate) async fn release_volumes(&self, instance: &Instance) {
        for holder in self.containers().await.unwrap_or_default() {
            if holder.labels.contains_key(HOLDS_LABEL) && instance.owns(&holder.labels) {
                // This deletes only what Docker made for the holder's other paths: a volume mounted by name stays.
                let options = RemoveContainerOptions { v: true, ..Default::default() };
                let request = self.quick.remove_container(&holder.name, Some(options));
                if let Err(error) = self.quickly("remove a container", request).await {
                    log_line!("{error}");
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headroom_agent_runtime::containers::docker::instance::PROJECT_LABEL;

    #[test]
    fn only_containers_of_compose_have_a_successor() {
        let found = |adopt, labels: &[(&str, &str)]| {
            let wanted = FindProject { project: "shop".into(), adopt, volumes: Vec::new() };
            let labels = labels
                .iter()
                .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
                .collect();
            successor(&wanted, &Listed { labels, ..Listed::default() })
                .map(|it| (it.service, it.number))
        };
        let compose = ["project", "service", "container-number"]
            .map(|key| format!("com.docker.compose.{key}"));
        let compose = [(&*compose[0], "shop"), (&*compose[1], "my-db"), (&*compose[2], "2")];
        let expected = Some(("my-db".to_owned(), 2));
        assert_eq!((found(true, &compose), found(false, &compose)), (expected, None));
        assert_eq!(found(true, &[(PROJECT_LABEL, "shop")]), None);
    }
}
