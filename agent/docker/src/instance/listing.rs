//! The containers of the node's Docker, whoever made them.

use std::collections::{BTreeMap, HashMap};
use std::net::Ipv4Addr;

use bollard::models::{ContainerSummary, ContainerSummaryStateEnum as State};
use bollard::query_parameters::ListContainersOptions;

use crate::body::OWNER_LABEL;
use crate::{Daemon, DockerError};

const COMPOSE_PROJECT: &str = "com.docker.compose.project";
const COMPOSE_SERVICE: &str = "com.docker.compose.service";
const COMPOSE_NUMBER: &str = "com.docker.compose.container-number";
/// `True` for the containers of `docker compose run`.
const COMPOSE_ONE_OFF: &str = "com.docker.compose.oneoff";

#[derive(Clone, Debug, Default)]
pub(crate) struct Listed {
    pub(crate) name: String,
    pub(crate) image_id: String,
    pub(crate) labels: HashMap<String, String>,
    /// Also if it is paused, or between two restarts.
    pub(crate) is_running: bool,
    pub(crate) volumes: Vec<MountedVolume>,
    /// By the name of the network.
    pub(crate) addresses: BTreeMap<String, Ipv4Addr>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct MountedVolume {
    pub(crate) name: String,
    pub(crate) path: String,
    pub(crate) is_writable: bool,
}

impl MountedVolume {
    /// Docker names them by 32 random bytes.
    pub(crate) fn is_anonymous(&self) -> bool {
        self.name.len() == 64 && self.name.bytes().all(|byte| byte.is_ascii_hexdigit())
    }
}

impl Listed {
    pub(crate) fn label(&self, key: &str) -> &str {
        self.labels.get(key).map_or("", String::as_str)
    }

    pub(crate) fn is_task(&self) -> bool {
        self.labels.contains_key(OWNER_LABEL)
    }

    /// Its service, if Docker Compose made it for this project. Tasks have Compose's labels too.
    pub(crate) fn compose_service(&self, project: &str) -> Option<&str> {
        let is_composed = !self.is_task() && self.label(COMPOSE_PROJECT) == project;
        is_composed.then(|| self.label(COMPOSE_SERVICE))
    }

    /// Which replica of its Compose service it is.
    pub(crate) fn compose_number(&self) -> Option<u32> {
        self.label(COMPOSE_NUMBER).parse().ok().filter(|_| self.label(COMPOSE_ONE_OFF) != "True")
    }

    pub(crate) fn writes(&self, volume: &str) -> bool {
        let is_it = |mounted: &MountedVolume| mounted.is_writable && mounted.name == volume;
        self.is_running && self.volumes.iter().any(is_it)
    }
}

impl From<ContainerSummary> for Listed {
    fn from(summary: ContainerSummary) -> Self {
        let name = summary.names.into_iter().flatten().next().or(summary.id).unwrap_or_default();
        let volumes = summary.mounts.into_iter().flatten().filter_map(|mount| {
            Some(MountedVolume {
                name: mount.name?,
                path: mount.destination?,
                is_writable: mount.rw != Some(false),
            })
        });
        let networks = summary.network_settings.and_then(|settings| settings.networks);
        let addresses = networks
            .into_iter()
            .flatten()
            .filter_map(|(network, endpoint)| Some((network, endpoint.ip_address?.parse().ok()?)));
        Self {
            name: name.trim_start_matches('/').to_owned(),
            image_id: summary.image_id.unwrap_or_default(),
            labels: summary.labels.unwrap_or_default(),
            is_running: matches!(
                summary.state,
                Some(State::RUNNING | State::PAUSED | State::RESTARTING | State::STOPPING)
            ),
            volumes: volumes.collect(),
            addresses: addresses.collect(),
        }
    }
}

impl Daemon {
    pub(crate) async fn containers(&self) -> Result<Vec<Listed>, DockerError> {
        let options = ListContainersOptions { all: true, ..Default::default() };
        let request = self.quick.list_containers(Some(options));
        let listed = self.quickly("list its containers", request).await?;
        Ok(listed.into_iter().map(Listed::from).collect())
    }
}
