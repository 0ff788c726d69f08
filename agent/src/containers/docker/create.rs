//! Creates a container, and does for its options what takes requests of its own.

use std::time::Duration;

use bollard::models::{ContainerCreateBody, EndpointSettings};

use super::main_process::MainProcess;
use super::namespaces::Joined;
use super::start::Container;
use super::{Daemon, DockerError, DockerSpec, job_network, selinux};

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
        selinux::relabel(docker, host);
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
            let own = docker.options.as_ref().and_then(|options| options.endpoint(network));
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
