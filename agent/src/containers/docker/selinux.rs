//! Mounts that Docker relabels for SELinux. Its API can ask for that only in the older `Binds`.

use bollard::models::HostConfig;

use super::DockerSpec;

/// Turns the mounts that need a label into binds. It is the last change before the container is created.
pub(super) fn relabel(docker: &DockerSpec, host: &mut HostConfig) {
    for volume in &docker.volumes {
        let asked = docker.mount_options(volume);
        // A bind has no place for these options. Docker labels a volume by itself.
        let has_options = volume.named.as_ref().is_some_and(|named| {
            !(named.driver.is_empty()
                && named.options.is_empty()
                && asked.labels.is_empty()
                && asked.subpath.is_empty())
        });
        if asked.selinux.is_empty() || has_options {
            continue;
        }
        let (mounts, target) = (host.mounts.get_or_insert_default(), volume.target());
        let at = mounts.iter().position(|mount| mount.target.as_ref() == Some(&target));
        let Some(mount) = at.map(|at| mounts.remove(at)) else { continue };
        let mut flags = vec![if volume.read_only { "ro" } else { "rw" }.to_owned(), asked.selinux];
        flags.extend(mount.bind_options.and_then(|it| it.propagation).map(|it| it.to_string()));
        flags.extend(asked.no_copy.then(|| "nocopy".to_owned()));
        let bind = format!("{}:{target}:{}", mount.source.unwrap_or_default(), flags.join(","));
        host.binds.get_or_insert_default().push(bind);
    }
}
