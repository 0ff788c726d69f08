//! Namespaces that a container shares with the node or with another container.

use std::collections::HashMap;
use std::io::Write as _;
use std::time::Duration;

use bollard::models::HostConfig;
use bollard::query_parameters::ListContainersOptions;
use headroom_agent_runtime::{
    containers::docker::Options,
    outputs::Output,
    supervisor::{LEFTOVER_TIMEOUT, Members},
};
use headroom_proto::v1::{DockerNamespace, docker_namespace::Kind};
use tokio::time::timeout;

use super::body::OWNER_LABEL;
use super::error::refused;
use super::main_process::MainProcess;
use super::{Daemon, DockerError};

/// Programs such as Traefik group containers by these labels.
pub const PROJECT_LABEL: &str = "com.docker.compose.project";
/// See [`PROJECT_LABEL`].
pub const SERVICE_LABEL: &str = "com.docker.compose.service";

/// The container of another service, whose namespace this one has joined.
pub(super) struct Joined {
    service: String,
    main: MainProcess,
}

impl Daemon {
    /// Sets the modes of the namespaces, and returns the services that own some.
    pub(super) async fn join_namespaces(
        &self,
        options: &Options,
        owner: &str,
        host: &mut HostConfig,
    ) -> Result<Vec<Joined>, DockerError> {
        let mut joined = Vec::new();
        for (namespace, mode) in [
            (&options.network_namespace, &mut host.network_mode),
            (&options.ipc, &mut host.ipc_mode),
            (&options.pid, &mut host.pid_mode),
        ] {
            let Some(DockerNamespace { kind: Some(kind) }) = namespace else { continue };
            *mode = Some(match kind {
                Kind::Mode(mode) => mode.clone(),
                Kind::Container(name) => format!("container:{name}"),
                Kind::Service(service) => {
                    let (id, main) = self.container_of(options, owner, service).await?;
                    joined.push(Joined { service: service.clone(), main });
                    format!("container:{id}")
                }
            });
        }
        Ok(joined)
    }

    /// The newest running container of a service in the same project.
    async fn container_of(
        &self,
        options: &Options,
        owner: &str,
        service: &str,
    ) -> Result<(String, MainProcess), DockerError> {
        let project = options.labels.get(PROJECT_LABEL).map_or("", String::as_str);
        let labels = [(OWNER_LABEL, owner), (PROJECT_LABEL, project), (SERVICE_LABEL, service)];
        let labels = labels.map(|(name, value)| format!("{name}={value}")).to_vec();
        let filters = Some(HashMap::from([("label".to_owned(), labels)]));
        let list = ListContainersOptions { filters, ..ListContainersOptions::default() };
        let what = format!("join a namespace of the service {service}");
        let found = self.quickly(&what, self.quick.list_containers(Some(list))).await?;
        let absent = || refused(&what, "it does not run on this node");
        let id = found.into_iter().find_map(|container| container.id).ok_or_else(absent)?;
        let main = self.main_process(&id).await?.and_then(|(pid, _)| MainProcess::open(pid, None));
        Ok((id, main.ok_or_else(absent)?))
    }
}

impl Joined {
    /// Stops the container of `own` when the joined one exits. The service's next container has new namespaces, so
    /// this one would run on without a network. Its restart policy then decides.
    pub(super) async fn stop_at_exit(
        self,
        own: MainProcess,
        members: Members,
        stderr: Output,
        grace: Duration,
    ) {
        self.main.ended().await;
        let note = format!("headroom: stopping, because the service {} has exited\n", self.service);
        let _ = (&stderr).write_all(note.as_bytes());
        own.stop(!grace.is_zero());
        if timeout(grace, own.ended()).await.is_err() {
            members.kill_all(LEFTOVER_TIMEOUT, |_, _| {});
        }
    }
}
