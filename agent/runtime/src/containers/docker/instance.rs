//! Which replica of a service a container is, and what its supervisor has found out about it.

use std::collections::HashMap;
use std::path::Path;

use headroom_agent_state::checkpoint::{self, CheckpointError};
use headroom_proto::v1 as wire;
use serde::{Deserialize, Serialize};

const STATUS_FILE: &str = "instance.json";
/// Labels of an instance's containers and volumes.
pub const PROJECT_LABEL: &str = "headroom.project";
pub const SERVICE_LABEL: &str = "headroom.service";
pub const NUMBER_LABEL: &str = "headroom.number";

/// As `ServiceInstance` of container.proto.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Instance {
    pub project: String,
    pub service: String,
    pub number: u32,
    pub overlap: Overlap,
    pub shared_volumes: Vec<String>,
    pub used_volumes: Vec<String>,
    pub has_used_anonymous_volumes: bool,
    pub saved_files_key: String,
}

/// Whether the next container may start while this one runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Overlap {
    #[default]
    Never,
    /// If connections can be redirected.
    Redirected,
    Always,
}

impl From<wire::ServiceInstance> for Instance {
    fn from(given: wire::ServiceInstance) -> Self {
        let overlap = match given.overlap() {
            wire::Overlap::Unspecified => Overlap::Never,
            wire::Overlap::Redirected => Overlap::Redirected,
            wire::Overlap::Always => Overlap::Always,
        };
        let wire::ServiceInstance {
            project, service, number, shared_volumes, saved_files_key, ..
        } = given;
        let used = given.used_volumes.unwrap_or_default();
        Self {
            project,
            service,
            number,
            overlap,
            shared_volumes,
            used_volumes: used.names,
            has_used_anonymous_volumes: used.has_anonymous,
            saved_files_key,
        }
    }
}

impl Instance {
    pub fn labels(&self) -> HashMap<String, String> {
        HashMap::from([
            (PROJECT_LABEL.to_owned(), self.project.clone()),
            (SERVICE_LABEL.to_owned(), self.service.clone()),
            (NUMBER_LABEL.to_owned(), self.number.to_string()),
        ])
    }

    /// Whether a container or volume with these labels is this instance's.
    pub fn owns(&self, labels: &HashMap<String, String>) -> bool {
        self.labels().iter().all(|(key, value)| labels.get(key) == Some(value))
    }
}

/// What the supervisor has found out at the start, for `ContainerStatus` of task.proto.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct InstanceStatus {
    pub image_id: String,
    pub has_own_volumes: bool,
    pub can_overlap: bool,
    pub reports_health: bool,
}

impl InstanceStatus {
    pub fn write(&self, dir: &Path) -> Result<(), CheckpointError> {
        checkpoint::save(&dir.join(STATUS_FILE), self)
    }

    /// `None` before the container in `dir` runs.
    pub fn read(dir: &Path) -> Option<Self> {
        checkpoint::load(&dir.join(STATUS_FILE)).ok().flatten()
    }
}
