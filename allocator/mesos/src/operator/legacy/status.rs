//! Task updates in the format of the legacy endpoints.

use crate::operator::states::wire_status;
use headroom_proto::mesos::{json::MesosJson, v1};
use headroom_types::task_status::TaskStatus;
use serde::Serialize;

#[derive(Serialize)]
pub(super) struct Status {
    state: &'static str,
    timestamp: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    labels: Option<Vec<Label>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    container_status: Option<MesosJson<v1::ContainerStatus>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    healthy: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    check_status: Option<MesosJson<v1::CheckStatusInfo>>,
}

#[derive(Serialize)]
pub(super) struct Label {
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
}

impl Status {
    pub(super) fn of(status: &TaskStatus) -> Self {
        let said = wire_status(status);
        Self {
            state: said.state().as_str_name(),
            timestamp: status.timestamp_ms as f64 / 1_000.0,
            labels: said.labels.map(labels),
            container_status: said.container_status.map(MesosJson),
            healthy: said.healthy,
            check_status: said.check_status.map(MesosJson),
        }
    }
}

pub(super) fn labels(labels: v1::Labels) -> Vec<Label> {
    let labels = labels.labels.into_iter();
    labels.map(|label| Label { key: label.key, value: label.value }).collect()
}
