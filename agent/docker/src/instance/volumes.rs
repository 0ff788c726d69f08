//! Anonymous volumes that outlive containers: those of an image's `VOLUME`, and of `volumes: [/data]`.
//!
//! Each is a named volume whose labels say the instance and the path. Docker can neither rename nor relabel a volume,
//! so one that Docker Compose made is adopted by an empty volume that names it in a label.

use std::collections::{BTreeSet, HashMap};

use bollard::models::{ContainerCreateBody, Mount, MountType, Volume, VolumeCreateRequest};
use bollard::query_parameters::{ListVolumesOptions, RemoveVolumeOptions};
use headroom_agent_runtime::containers::docker::{Instance, instance::PROJECT_LABEL};

use super::listing::MountedVolume;
use crate::{Daemon, DockerError};

const PATH_LABEL: &str = "headroom.path";
const ADOPTS_LABEL: &str = "headroom.adopts";
/// Of the path, in a volume's name. A name is a file name, and so has at most 255 bytes.
const MAX_PATH_CHARS: usize = 40;

/// The volume that has the data.
pub(crate) fn data_volume(volume: &Volume) -> &str {
    volume.labels.get(ADOPTS_LABEL).unwrap_or(&volume.name)
}

fn normal(path: &str) -> String {
    path.split('/').filter(|part| !part.is_empty()).flat_map(|part| ["/", part]).collect()
}

/// Takes the anonymous volumes out of the container, and returns their paths with those of the image that no mount
/// covers.
pub(crate) fn take_paths(body: &mut ContainerCreateBody, of_image: &[String]) -> BTreeSet<String> {
    let asked = body.volumes.take().unwrap_or_default();
    let mut paths: BTreeSet<_> = asked.iter().chain(of_image).map(|path| normal(path)).collect();
    let host = body.host_config.get_or_insert_default();
    let mounts = host.mounts.get_or_insert_default();
    let is_anonymous = |mount: &mut Mount| {
        mount.typ == Some(MountType::VOLUME) && mount.source.as_ref().is_none_or(String::is_empty)
    };
    let anonymous = mounts.extract_if(.., is_anonymous).filter_map(|mount| mount.target);
    paths.extend(anonymous.map(|path| normal(&path)));
    let mounted = mounts.iter().filter_map(|mount| mount.target.as_deref());
    let bound = host.binds.iter().flatten().filter_map(|bind| bind.split(':').nth(1));
    let in_memory = host.tmpfs.iter().flat_map(HashMap::keys).map(String::as_str);
    for covered in mounted.chain(bound).chain(in_memory) {
        paths.remove(&normal(covered));
    }
    paths
}

impl Daemon {
    /// `project`: only the anonymous volumes of its instances.
    pub(crate) async fn volumes(&self, project: Option<&str>) -> Result<Vec<Volume>, DockerError> {
        let label = project.map(|project| format!("{PROJECT_LABEL}={project}"));
        let filters = label.map(|label| HashMap::from([("label".to_owned(), vec![label])]));
        let request = self.quick.list_volumes(Some(ListVolumesOptions { filters }));
        Ok(self.quickly("list its volumes", request).await?.volumes.unwrap_or_default())
    }

    async fn volume_at(
        &self,
        instance: &Instance,
        path: &str,
    ) -> Result<Option<Volume>, DockerError> {
        let is_it = |volume: &Volume| {
            instance.owns(&volume.labels)
                && volume.labels.get(PATH_LABEL).is_some_and(|at| at == path)
        };
        Ok(self.volumes(Some(&instance.project)).await?.into_iter().find(is_it))
    }

    /// The mount of the instance's volume at `path`. Creates the volume at its first use.
    pub(crate) async fn own_volume(
        &self,
        instance: &Instance,
        path: String,
    ) -> Result<Mount, DockerError> {
        let volume = match self.volume_at(instance, &path).await? {
            Some(volume) => volume,
            None => self.create_own_volume(instance, &path, None).await?,
        };
        let source = Some(data_volume(&volume).to_owned());
        Ok(Mount { typ: Some(MountType::VOLUME), source, target: Some(path), ..Mount::default() })
    }

    /// Makes another container's volume the instance's, unless that has data of its own there.
    pub(crate) async fn adopt(
        &self,
        instance: &Instance,
        mounted: &MountedVolume,
    ) -> Result<(), DockerError> {
        let path = normal(&mounted.path);
        if let Some(known) = self.volume_at(instance, &path).await? {
            if known.labels.get(ADOPTS_LABEL).is_none_or(|adopted| *adopted == mounted.name) {
                return Ok(());
            }
            // That container has got a new one since. This deletes only the empty volume with the label.
            let request = self.quick.remove_volume(&known.name, None::<RemoveVolumeOptions>);
            self.quickly(&format!("replace the volume {}", known.name), request).await?;
        }
        self.create_own_volume(instance, &path, Some(&mounted.name)).await.map(drop)
    }

    async fn create_own_volume(
        &self,
        instance: &Instance,
        path: &str,
        adopts: Option<&str>,
    ) -> Result<Volume, DockerError> {
        let Instance { project, service, number, .. } = instance;
        let plain = |c: char| if c.is_ascii_alphanumeric() { c } else { '_' };
        let words: String = path.chars().take(MAX_PATH_CHARS).map(plain).collect();
        let (random, ..) = uuid::Uuid::new_v4().as_fields();
        let mut labels = instance.labels();
        labels.insert(PATH_LABEL.to_owned(), path.to_owned());
        labels.extend(adopts.map(|name| (ADOPTS_LABEL.to_owned(), name.to_owned())));
        let request = VolumeCreateRequest {
            name: Some(format!("{project}_{service}_{number}{words}_{random:08x}")),
            labels: Some(labels),
            ..VolumeCreateRequest::default()
        };
        self.quickly(&format!("create a volume for {path}"), self.quick.create_volume(request))
            .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bollard::models::HostConfig;

    #[test]
    fn a_path_needs_a_volume_unless_something_is_mounted_there() {
        let mount = |source: Option<&str>, target: &str| Mount {
            typ: Some(MountType::VOLUME),
            source: source.map(str::to_owned),
            target: Some(target.to_owned()),
            ..Mount::default()
        };
        let named = mount(Some("shop_data"), "/named/");
        let host = HostConfig {
            mounts: Some(vec![named.clone(), mount(None, "/cache")]),
            binds: Some(vec!["/srv:/bound:ro".into()]),
            tmpfs: Some([("/run".into(), String::new())].into()),
            ..HostConfig::default()
        };
        let (volumes, host_config) = (Some(vec!["/logs".into()]), Some(host));
        let mut body = ContainerCreateBody { volumes, host_config, ..Default::default() };
        let of_image = ["/data/", "/named", "/bound", "/run", "/named/below"].map(String::from);
        let paths = Vec::from_iter(take_paths(&mut body, &of_image));
        assert_eq!(paths, ["/cache", "/data", "/logs", "/named/below"]);
        assert_eq!(body.host_config.and_then(|host| host.mounts), Some(vec![named]));
        assert_eq!(body.volumes, None);
    }
}
