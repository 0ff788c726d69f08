//! What a service's container sees besides its image: volumes, paths of the node, secrets and configs.

use std::path::Path;

use crate::file::{Content, Mount, MountSource, MountedFile, Project, Service};
use headroom_proto::v1::{
    DockerFile, DockerMountOptions, DockerOptions, DockerParameter, DockerVolume, MountPropagation,
    Words,
};

/// As Docker Compose has it.
const DEFAULT_FILE_MODE: u32 = 0o444;

/// The volumes; all else goes into `options`. An error is a sentence about the service.
pub(super) fn of(
    project: &Project,
    service: &Service,
    options: &mut DockerOptions,
) -> Result<Vec<DockerVolume>, String> {
    let mut volumes = Vec::new();
    for mount in &service.mounts {
        let target = mount.target.clone();
        match &mount.source {
            MountSource::Anonymous => options.anonymous_volumes.push(target),
            MountSource::Memory { .. } => {
                options.tmpfs.insert(target, Words { words: mount.options.tmpfs.clone() });
            }
            _ => volumes.push(volume(project, mount, options)?),
        }
    }
    for file in &service.files {
        let Content::File(path) = &file.content else {
            options.files.push(copied(file));
            continue;
        };
        // As in Docker Compose, a volume at the same place wins.
        if service.mounts.iter().all(|mount| mount.target != file.target) {
            let (host_path, container_path) = (text(project, path)?, file.target.clone());
            let existing = DockerMountOptions { must_exist: true, ..DockerMountOptions::default() };
            options.mounts.insert(container_path.clone(), existing);
            volumes.push(DockerVolume {
                host_path,
                container_path,
                read_only: true,
                ..DockerVolume::default()
            });
        }
    }
    Ok(volumes)
}

fn volume(
    project: &Project,
    mount: &Mount,
    options: &mut DockerOptions,
) -> Result<DockerVolume, String> {
    let (container_path, read_only) = (mount.target.clone(), mount.read_only);
    let mut volume = DockerVolume { container_path, read_only, ..DockerVolume::default() };
    let mut own = DockerMountOptions {
        must_exist: mount.options.must_exist,
        selinux: mount.options.selinux.clone().unwrap_or_default(),
        no_copy: mount.options.no_copy,
        subpath: mount.options.subpath.clone().unwrap_or_default(),
        ..DockerMountOptions::default()
    };
    if let MountSource::Path(path) = &mount.source {
        volume.host_path = text(project, path)?;
        volume.set_propagation(match mount.options.propagation.as_deref() {
            Some("slave" | "rslave") => MountPropagation::HostToContainer,
            Some("shared" | "rshared") => MountPropagation::Bidirectional,
            _ => MountPropagation::Unspecified,
        });
    } else if let MountSource::Volume(name) = &mount.source {
        // The reader refuses a volume that is not declared.
        let declared = project.volumes.get(name).cloned().unwrap_or_default();
        let options = declared.driver_opts.into_iter();
        volume.driver_options =
            options.map(|(key, value)| DockerParameter { key, value }).collect();
        (volume.volume_name, volume.driver) = (declared.name, declared.driver.unwrap_or_default());
        (own.must_exist, own.labels) = (declared.external, declared.labels);
    }
    if own != DockerMountOptions::default() {
        options.mounts.insert(mount.target.clone(), own);
    }
    Ok(volume)
}

fn copied(file: &MountedFile) -> DockerFile {
    DockerFile {
        path: file.target.clone(),
        content: file.text.clone().unwrap_or_default().into_bytes(),
        uid: file.uid.unwrap_or_default(),
        gid: file.gid.unwrap_or_default(),
        mode: file.mode.unwrap_or(DEFAULT_FILE_MODE),
    }
}

/// The whole path, as the node has it.
fn text(project: &Project, path: &Path) -> Result<String, String> {
    let whole = project.absolute(path);
    let text = whole.to_str().map(str::to_owned);
    text.ok_or_else(|| format!("the name of {} is not valid UTF-8", whole.display()))
}
