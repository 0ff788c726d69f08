//! Requests to Docker, over its local socket. Each request opens a new connection, so that Docker may restart between
//! two of them. Each has a time limit, because Docker may hang.

mod cgroup_driver;

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::OnceLock;
use std::time::Duration;

use bollard::auth::DockerCredentials;
use bollard::container::LogOutput;
use bollard::errors::Error;
use bollard::models::{ContainerCreateBody, ContainerInspectResponse, ContainerState};
use bollard::query_parameters::{
    AttachContainerOptions, CreateContainerOptions, CreateImageOptions, InspectContainerOptions,
    ListContainersOptions, RemoveContainerOptions, StartContainerOptions, WaitContainerOptions,
};
use bollard::{API_DEFAULT_VERSION, BollardRequest, Docker};
use headroom_agent_runtime::containers::docker::Addresses;
use headroom_linux::log_line;
use tokio::time::timeout;
use tokio_stream::{Stream, StreamExt as _};

use super::error::{DockerError, is_missing};
use cgroup_driver::CgroupDriver;

/// Time limit of quick requests.
const QUICK: Duration = Duration::from_secs(20);
/// Time limit of requests that copy an image's files, or wait for a registry.
const SLOW: Duration = Duration::from_secs(600);

/// The header that carries them.
const CREDENTIALS: &str = "X-Registry-Auth";

/// The output of a container.
pub(super) type OutputStream = Pin<Box<dyn Stream<Item = Result<LogOutput, Error>> + Send>>;

/// A Docker daemon that answered.
#[derive(Clone, Debug)]
pub struct Daemon {
    socket: PathBuf,
    pub(super) quick: Docker,
    pub(super) slow: Docker,
    /// Asked for once for each connection.
    cgroup_driver: OnceLock<CgroupDriver>,
}

impl Daemon {
    /// Connects to the daemon and agrees on the API's version.
    ///
    /// # Errors
    /// It does not answer.
    pub async fn connect(socket: &Path) -> Result<Daemon, DockerError> {
        let what = "tell its version";
        let path = socket.to_string_lossy();
        let quick = Docker::connect_with_unix(&path, QUICK.as_secs(), API_DEFAULT_VERSION)
            .map_err(|e| DockerError::of(socket, what, &e))?;
        let quick = ask(socket, what, QUICK, quick.negotiate_version()).await?;
        let slow = quick.clone().with_timeout(SLOW).with_request_modifier(as_docker_decodes);
        Ok(Daemon { socket: socket.to_owned(), quick, slow, cgroup_driver: OnceLock::new() })
    }

    /// The answer to a quick request.
    pub(super) async fn quickly<T>(
        &self,
        what: &str,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, DockerError> {
        ask(&self.socket, what, QUICK, request).await
    }

    pub(super) async fn slowly<T>(
        &self,
        what: &str,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, DockerError> {
        ask(&self.socket, what, SLOW, request).await
    }

    /// Fetches an image from its registry.
    pub(super) async fn pull(
        &self,
        image: &str,
        platform: &str,
        credentials: Option<DockerCredentials>,
    ) -> Result<(), DockerError> {
        let options = CreateImageOptions {
            from_image: Some(image.into()),
            platform: platform.into(),
            ..Default::default()
        };
        let mut progress = self.slow.create_image(Some(options), None, credentials);
        let what = format!("pull the image {image}");
        while self.slowly(&what, async { progress.next().await.transpose() }).await?.is_some() {}
        Ok(())
    }

    pub(super) async fn create(
        &self,
        name: &str,
        mut body: ContainerCreateBody,
    ) -> Result<(), DockerError> {
        self.translate_cgroup_parent(&mut body).await?;
        let options = CreateContainerOptions { name: Some(name.into()), ..Default::default() };
        let request = self.slow.create_container(Some(options), body);
        let made = self.slowly("create the container", request).await?;
        made.warnings.iter().for_each(|warning| log_line!("Docker warns: {warning}"));
        Ok(())
    }

    pub(super) async fn start(&self, name: &str) -> Result<(), DockerError> {
        let request = self.slow.start_container(name, None::<StartContainerOptions>);
        self.slowly("start the container", request).await
    }

    /// The container's output from now on.
    pub(super) async fn attach(&self, name: &str) -> Result<OutputStream, DockerError> {
        let options = AttachContainerOptions {
            stream: true,
            stdout: true,
            stderr: true,
            ..Default::default()
        };
        let request = self.quick.attach_container(name, Some(options));
        let attached = self.quickly("attach to the container", request).await?;
        Ok(attached.output)
    }

    /// Returns when the container has ended, or when that can't be waited for: ask for its state.
    pub(super) async fn wait(&self, name: &str) {
        let mut ends = self.quick.wait_container(name, None::<WaitContainerOptions>);
        let _ = ends.next().await;
    }

    /// The container's state. `None`: there is no such container.
    pub(super) async fn state(&self, name: &str) -> Result<Option<ContainerState>, DockerError> {
        let found = self.inspect(name).await?;
        Ok(found.map(|found| found.state.unwrap_or_default()))
    }

    /// The container's addresses.
    pub(super) async fn addresses(&self, name: &str) -> Result<Addresses, DockerError> {
        let found = self.inspect(name).await?;
        Ok(addresses_of(found.and_then(|found| found.network_settings)))
    }

    /// The container's first process on the node, and the signal that asks it to end, as its image has it. `None`: it
    /// has ended.
    pub(super) async fn main_process(
        &self,
        name: &str,
    ) -> Result<Option<(i32, Option<String>)>, DockerError> {
        let Some(found) = self.inspect(name).await? else { return Ok(None) };
        let pid = found.state.and_then(|state| state.pid).and_then(|pid| i32::try_from(pid).ok());
        let stop_signal = found.config.and_then(|config| config.stop_signal);
        Ok(pid.filter(|pid| *pid > 0).map(|pid| (pid, stop_signal)))
    }

    pub(super) async fn inspect(
        &self,
        name: &str,
    ) -> Result<Option<ContainerInspectResponse>, DockerError> {
        let request = self.quick.inspect_container(name, None::<InspectContainerOptions>);
        self.quickly("look up the container", found(request)).await
    }

    /// Kills and removes a container with its anonymous volumes. Succeeds if there is none, or if Docker is removing
    /// it already.
    pub(super) async fn remove(&self, name: &str) -> Result<(), DockerError> {
        let options = RemoveContainerOptions { force: true, v: true, ..Default::default() };
        let request = async {
            match self.slow.remove_container(name, Some(options)).await {
                Err(Error::DockerResponseServerError { status_code: 404 | 409, .. }) => Ok(()),
                other => other,
            }
        };
        self.slowly("remove the container", request).await
    }

    /// The names of all running containers, by their Docker ids.
    pub async fn names(&self) -> Result<BTreeMap<String, String>, DockerError> {
        let request = self.quick.list_containers(None::<ListContainersOptions>);
        let listed = self.quickly("list its containers", request).await?;
        let named = listed.into_iter().filter_map(|found| {
            let name = found.names?.into_iter().next()?;
            Some((found.id?, name.trim_start_matches('/').to_owned()))
        });
        Ok(named.collect())
    }

    /// All containers with a label: their Docker ids and labels.
    pub(super) async fn labelled(
        &self,
        label: String,
    ) -> Result<Vec<(String, HashMap<String, String>)>, DockerError> {
        let filters = HashMap::from([("label".to_owned(), vec![label])]);
        let options =
            ListContainersOptions { all: true, filters: Some(filters), ..Default::default() };
        let request = self.quick.list_containers(Some(options));
        let listed = self.quickly("list its containers", request).await?;
        Ok(listed
            .into_iter()
            .filter_map(|found| Some((found.id?, found.labels.unwrap_or_default())))
            .collect())
    }
}

/// The answer to a request, or the failure to `what`. Even a daemon that hangs in the middle of an answer is not waited
/// for longer than `max_wait`.
async fn ask<T>(
    socket: &Path,
    what: &str,
    max_wait: Duration,
    request: impl Future<Output = Result<T, Error>>,
) -> Result<T, DockerError> {
    let answer = timeout(max_wait, request).await.unwrap_or(Err(Error::RequestTimeoutError));
    answer.map_err(|error| DockerError::of(socket, what, &error))
}

/// Converts Docker's error for a missing object to `None`.
pub(super) async fn found<T>(
    request: impl Future<Output = Result<T, Error>>,
) -> Result<Option<T>, Error> {
    match request.await {
        Err(error) if is_missing(&error) => Ok(None),
        answer => answer.map(Some),
    }
}

/// Docker decodes credentials with the other alphabet of base64 than `bollard` encodes them with.
fn as_docker_decodes(mut request: BollardRequest) -> BollardRequest {
    if let Some(told) = request.headers_mut().get_mut(CREDENTIALS) {
        let other = told.to_str().map(|text| text.replace('+', "-").replace('/', "_"));
        if let Some(other) = other.ok().and_then(|text| text.parse().ok()) {
            *told = other;
        }
    }
    request
}

fn addresses_of(settings: Option<bollard::models::NetworkSettings>) -> Addresses {
    let networks = settings.and_then(|settings| settings.networks).unwrap_or_default();
    let of = |address: Option<String>| address.filter(|address| !address.is_empty());
    let v4 = networks.values().filter_map(|at| of(at.ip_address.clone()));
    let v6 = networks.values().filter_map(|at| of(at.global_ipv6_address.clone()));
    Addresses { ip_addresses: v4.chain(v6).collect(), peer_key: String::new() }
}
