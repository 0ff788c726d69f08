//! Creates a container, and does for its options what takes requests of its own.

use super::{
    Daemon, DockerError, job_network, main_process::MainProcess, namespaces::Joined,
    start::Container,
};
use bollard::models::{ContainerCreateBody, EndpointSettings, HostConfig};
use headroom_agent_runtime::containers::docker::DockerSpec;
use std::time::Duration;

impl Container {
    /// Creates the container in all its networks. Returns the services whose namespaces it joins.
    pub(super) async fn create(
        &self,
        daemon: &Daemon,
        docker: &DockerSpec,
        owner: &str,
        mut body: ContainerCreateBody,
    ) -> Result<Vec<Joined>, DockerError> {
        let Some(options) = &docker.options else {
            return self.create_in_networks(daemon, docker, body).await.map(|()| Vec::new());
        };
        daemon.check_volumes(docker).await?;
        let host = body.host_config.get_or_insert_default();
        let joined = daemon.join_namespaces(options, owner, host).await?;
        relabel(docker, host);
        self.create_in_networks(daemon, docker, body).await?;
        daemon.copy_files(self.name(), &options.files).await?;
        if !options.container_name.is_empty() {
            let _ = self.docker_id.set(daemon.docker_id(&self.launch.spec.id).await?);
            daemon.take_name(self.name(), &options.container_name, owner).await?;
        }
        Ok(joined)
    }

    async fn create_in_networks(
        &self,
        daemon: &Daemon,
        docker: &DockerSpec,
        mut body: ContainerCreateBody,
    ) -> Result<(), DockerError> {
        let aliases = job_network::aliases(&body);
        if let (Some(routing), Some(first)) = (self.routing.get(), &docker.network_name) {
            let endpoints = &mut body.networking_config.get_or_insert_default().endpoints_config;
            routing.fix_address(
                first,
                endpoints.get_or_insert_default().entry(first.clone()).or_default(),
            );
        }
        daemon.create(self.name(), body).await?;
        for (network, _) in &docker.more_networks {
            let own = docker
                .options
                .as_ref()
                .and_then(|options| super::options::endpoint(options, network));
            let usual =
                || EndpointSettings { aliases: Some(aliases.clone()), ..Default::default() };
            let mut endpoint = own.unwrap_or_else(usual);
            self.routing.get().inspect(|routing| routing.fix_address(network, &mut endpoint));
            daemon.join(network, self.name(), endpoint).await?;
        }
        Ok(())
    }

    /// Ties the running container to those that it has joined, and runs its hooks.
    pub(super) async fn after_start(
        &self,
        daemon: &Daemon,
        docker: &DockerSpec,
        joined: Vec<Joined>,
    ) -> Result<(), DockerError> {
        let Some(options) = &docker.options else { return Ok(()) };
        let grace = Duration::from_millis(self.launch.spec.grace_ms);
        for other in joined {
            let found = daemon.main_process(self.name()).await?;
            let own = found.and_then(|(pid, signal)| MainProcess::open(pid, signal.as_deref()));
            let (members, stderr) = (self.members.clone(), self.outputs.stderr.clone());
            if let Some(own) = own {
                tokio::spawn(other.stop_at_exit(own, members, stderr, grace));
            }
        }
        daemon.run_hooks(self.name(), &options.post_start, &self.outputs.stderr).await
    }
}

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
