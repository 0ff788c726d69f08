//! The ResourceManager's REST interface.

use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use crate::capacity::{Capacity, Resize};
use crate::error::YarnError;

const TIMEOUT: Duration = Duration::from_secs(5);

/// A client of the ResourceManager.
#[derive(Debug, Clone)]
pub(crate) struct Manager {
    url: String,
    http: ureq::Agent,
}

/// What all applications together run and wait for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Metrics {
    pub(crate) apps_pending: u64,
    pub(crate) apps_running: u64,
    pub(crate) containers_allocated: u64,
    pub(crate) containers_pending: u64,
    #[serde(rename = "pendingMB")]
    pub(crate) pending_mib: u64,
    pub(crate) pending_virtual_cores: u64,
}

/// A NodeManager, as the ResourceManager sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct YarnNode {
    /// HOST:PORT
    pub(crate) id: String,
    /// RUNNING, or why it gets no containers.
    pub(crate) state: String,
    /// Why it is UNHEALTHY.
    #[serde(default)]
    pub(crate) health_report: String,
    pub(crate) num_containers: u64,
    #[serde(rename = "usedMemoryMB")]
    pub(crate) used_mib: i64,
    /// Negative while a node has been made smaller than what runs there.
    #[serde(rename = "availMemoryMB")]
    pub(crate) available_mib: i64,
    pub(crate) used_virtual_cores: i64,
    pub(crate) available_virtual_cores: i64,
}

impl YarnNode {
    pub(crate) fn port(&self) -> Option<u16> {
        self.id.rsplit_once(':')?.1.parse().ok()
    }

    /// What it gives to containers now.
    pub(crate) fn capacity(&self) -> Capacity {
        Capacity {
            memory_mib: (self.used_mib + self.available_mib).max(0) as u64,
            virtual_cores: (self.used_virtual_cores + self.available_virtual_cores).max(0) as u64,
        }
    }
}

impl Manager {
    pub(crate) fn new(url: &str) -> Self {
        // It is on this machine, where no proxy leads.
        let config = ureq::Agent::config_builder().timeout_global(Some(TIMEOUT)).proxy(None);
        Manager { url: url.into(), http: config.build().new_agent() }
    }

    pub(crate) async fn metrics(&self) -> Result<Metrics, YarnError> {
        let mut answer = self.get("metrics").await?;
        serde_json::from_value(answer["clusterMetrics"].take()).map_err(unclear)
    }

    /// All NodeManagers that have registered, also ended ones.
    pub(crate) async fn nodes(&self) -> Result<Vec<YarnNode>, YarnError> {
        let mut answer = self.get("nodes").await?;
        // Without nodes, `nodes` is null.
        match answer["nodes"].get_mut("node").map(Value::take) {
            Some(nodes) => serde_json::from_value(nodes).map_err(unclear),
            None => Ok(Vec::new()),
        }
    }

    /// Changes how much a NodeManager gives to containers.
    pub(crate) async fn resize(&self, resize: &Resize) -> Result<(), YarnError> {
        let Resize { node_id, capacity, timeout_ms, .. } = resize;
        let url = format!("{}/ws/v1/cluster/nodes/{node_id}/resource", self.url);
        let body = json!({
            "resource": { "memory": capacity.memory_mib, "vCores": capacity.virtual_cores },
            "overCommitTimeout": timeout_ms,
        });
        let http = self.http.clone();
        let call = move || http.post(url).content_type("application/json").send(body.to_string());
        spawn_blocking(call).await.map_err(unclear)?.map_err(unclear)?;
        Ok(())
    }

    async fn get(&self, what: &str) -> Result<Value, YarnError> {
        let (http, url) = (self.http.clone(), format!("{}/ws/v1/cluster/{what}", self.url));
        let call = move || http.get(url).call()?.body_mut().read_to_string();
        let text = spawn_blocking(call).await.map_err(unclear)?.map_err(unclear)?;
        serde_json::from_str(&text).map_err(unclear)
    }
}

fn unclear(error: impl std::fmt::Display) -> YarnError {
    YarnError::Rest(error.to_string())
}
