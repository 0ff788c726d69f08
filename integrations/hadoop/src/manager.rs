//! The ResourceManager's REST interface.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use crate::capacity::{Capacity, Resize};
use crate::error::YarnError;
use crate::sign_off::sign_off;
use crate::site::Site;
use crate::team::ManagerAddress;

const TIMEOUT: Duration = Duration::from_secs(5);
/// States in which a NodeManager has signed off, is shut out, or counts as dead.
const GONE: [&str; 4] = ["SHUTDOWN", "DECOMMISSIONED", "LOST", "REBOOTED"];
/// All other states. By default a ResourceManager keeps each NodeManager that it has ever known.
const LIVE: &str = "NEW,RUNNING,UNHEALTHY,DECOMMISSIONING";
/// A NodeManager takes about 1 KiB of the list.
const MAX_ANSWER_BYTES: u64 = 128 << 20;

/// A client of the ResourceManager.
#[derive(Debug, Clone)]
pub(crate) struct Manager {
    /// Several with high availability.
    addresses: Vec<ManagerAddress>,
    /// The position of the one that has answered last.
    active: Arc<AtomicUsize>,
    /// Who calls. Empty: nobody in particular.
    user: String,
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
    #[serde(rename = "availableMB")]
    pub(crate) available_mib: i64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodeLabel {
    pub(crate) name: String,
    /// Whether its nodes run only containers that ask for it.
    pub(crate) is_exclusive: bool,
}

/// The answer of `/conf`.
#[derive(Deserialize)]
struct Configuration {
    properties: Vec<Property>,
}

#[derive(Deserialize)]
struct Property {
    key: String,
    value: Option<String>,
}

/// A NodeManager, as the ResourceManager sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct YarnNode {
    /// HOST:PORT
    pub(crate) id: String,
    /// HOST:PORT of its own REST API.
    #[serde(default, rename = "nodeHTTPAddress")]
    pub(crate) web_address: String,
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
    #[serde(default)]
    pub(crate) node_labels: Vec<String>,
}

impl Metrics {
    /// Adds a NodeManager that the ResourceManager has left out, as it does with those that have a label.
    pub(crate) fn with(mut self, node: &YarnNode) -> Self {
        if node.is_running() && !node.node_labels.is_empty() {
            self.containers_allocated += node.num_containers;
            self.available_mib += node.available_mib.max(0);
        }
        self
    }
}

impl YarnNode {
    pub(crate) fn port(&self) -> Option<u16> {
        self.id.rsplit_once(':')?.1.parse().ok()
    }

    pub(crate) fn web_port(&self) -> Option<u16> {
        self.web_address.rsplit_once(':')?.1.parse().ok()
    }

    /// Whether it gets containers.
    pub(crate) fn is_running(&self) -> bool {
        self.state == "RUNNING"
    }

    pub(crate) fn is_gone(&self) -> bool {
        GONE.contains(&self.state.as_str())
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
        let web = url.trim_start_matches("http://").into();
        Self::of_team(vec![ManagerAddress { web, tracker: String::new() }], "")
    }

    pub(crate) fn of_team(addresses: Vec<ManagerAddress>, user: &str) -> Self {
        // Hadoop's own clients use no proxy either. A standby redirects to the active one, which is asked in its turn.
        let config = ureq::Agent::config_builder()
            .timeout_global(Some(TIMEOUT))
            .proxy(None)
            .max_redirects(0);
        Manager {
            addresses,
            active: Arc::default(),
            user: user.into(),
            http: config.build().new_agent(),
        }
    }

    /// That of the ResourceManager that has answered last.
    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.active().web)
    }

    pub(crate) async fn metrics(&self) -> Result<Metrics, YarnError> {
        let mut answer = self.get("metrics").await?;
        serde_json::from_value(answer["clusterMetrics"].take()).map_err(unclear)
    }

    /// The NodeManagers that the ResourceManager counts on.
    pub(crate) async fn nodes(&self) -> Result<Vec<YarnNode>, YarnError> {
        let mut answer = self.get(&format!("nodes?states={LIVE}")).await?;
        // Without nodes, `nodes` is null.
        match answer["nodes"].get_mut("node").map(Value::take) {
            Some(nodes) => serde_json::from_value(nodes).map_err(unclear),
            None => Ok(Vec::new()),
        }
    }

    pub(crate) async fn labels(&self) -> Result<Vec<NodeLabel>, YarnError> {
        let answer = self.get("get-node-labels").await?;
        // Hadoop writes a list of one as that one, and booleans as strings.
        let listed = match &answer["nodeLabelInfo"] {
            Value::Null => &[],
            Value::Array(all) => all.as_slice(),
            one => std::slice::from_ref(one),
        };
        let label = |listed: &Value| NodeLabel {
            name: listed["name"].as_str().unwrap_or_default().to_owned(),
            is_exclusive: listed["exclusivity"] != "false" && listed["exclusivity"] != false,
        };
        Ok(listed.iter().map(label).collect())
    }

    /// The properties with which the ResourceManager runs that has answered last.
    pub(crate) async fn configuration(&self) -> Result<Site, YarnError> {
        let address = &self.active().web;
        let answer = self.get_from(address, "conf").await;
        let answer = answer.map_err(|error| unclear(format!("{address}/conf: {error}")))?;
        let Configuration { properties } = serde_json::from_value(answer).map_err(unclear)?;
        Ok(properties.into_iter().filter_map(|it| Some((it.key, it.value?))).collect())
    }

    /// Changes how much a NodeManager gives to containers.
    pub(crate) async fn resize(&self, resize: &Resize) -> Result<(), YarnError> {
        let Resize { node_id, capacity, timeout_ms, .. } = resize;
        let path = format!("ws/v1/cluster/nodes/{node_id}/resource");
        let url = self.url_of(&self.active().web, &path);
        let body = json!({
            "resource": { "memory": capacity.memory_mib, "vCores": capacity.virtual_cores },
            "overCommitTimeout": timeout_ms,
        });
        let http = self.http.clone();
        let call = move || http.post(url).content_type("application/json").send(body.to_string());
        spawn_blocking(call).await.map_err(unclear)?.map_err(unclear)?;
        Ok(())
    }

    /// Reports that a NodeManager is dead. Returns its ID.
    pub(crate) async fn sign_off(&self, node: &YarnNode) -> Result<String, YarnError> {
        let tracker = self.active().tracker.clone();
        let node_id = node.id.clone();
        let host = node.id.rsplit_once(':').unwrap_or_default().0;
        match sign_off(&tracker, &self.user, host, node.port().unwrap_or_default()).await {
            Ok(()) => Ok(node_id),
            Err(source) => Err(YarnError::SignOff { node_id, tracker, source }),
        }
    }

    /// Whether an unfinished application has had containers on a NodeManager. None: that does not answer.
    pub(crate) async fn has_applications(&self, node: &YarnNode) -> Option<bool> {
        let answer = self.get_from(&node.web_address, "ws/v1/node/apps").await.ok()?;
        let mut applications = answer.get("apps")?["app"].as_array().into_iter().flatten();
        Some(applications.any(|application| application["state"] != "FINISHED"))
    }

    fn active(&self) -> &ManagerAddress {
        &self.addresses[self.active.load(Ordering::Relaxed)]
    }

    fn url_of(&self, address: &str, path: &str) -> String {
        let url = format!("http://{address}/{path}");
        if self.user.is_empty() {
            return url;
        }
        let separator = if path.contains('?') { '&' } else { '?' };
        format!("{url}{separator}user.name={}", self.user)
    }

    /// Asks each ResourceManager until one is active.
    async fn get(&self, what: &str) -> Result<Value, YarnError> {
        let first = self.active.load(Ordering::Relaxed);
        let mut problems = Vec::new();
        for position in (first..self.addresses.len()).chain(0..first) {
            let address = &self.addresses[position].web;
            match self.get_from(address, &format!("ws/v1/cluster/{what}")).await {
                Ok(answer) => {
                    self.active.store(position, Ordering::Relaxed);
                    return Ok(answer);
                }
                Err(problem) => problems.push(format!("{address} ({problem})")),
            }
        }
        Err(YarnError::ManagerAway(problems.join(", ")))
    }

    async fn get_from(&self, address: &str, path: &str) -> Result<Value, CallError> {
        let request =
            self.http.get(self.url_of(address, path)).header("Accept", "application/json");
        let read = move || {
            request.call()?.body_mut().with_config().limit(MAX_ANSWER_BYTES).read_to_string()
        };
        let text = spawn_blocking(read).await??;
        serde_json::from_str(&text).map_err(|_| {
            let is_standby = ["standby RM", "any active RM"].iter().any(|it| text.contains(it));
            if is_standby { CallError::Standby } else { CallError::NotYarn }
        })
    }
}

#[derive(Debug, thiserror::Error)]
enum CallError {
    #[error("{}", .0.to_string().trim_start_matches("io: "))]
    Http(#[from] ureq::Error),
    #[error(transparent)]
    Thread(#[from] tokio::task::JoinError),
    #[error("it is a standby")]
    Standby,
    #[error("its answer is not YARN's")]
    NotYarn,
}

fn unclear(error: impl std::fmt::Display) -> YarnError {
    YarnError::Rest(error.to_string())
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;
    use std::thread;

    use super::*;

    /// Answers one request as a ResourceManager does that has so many running and signed-off NodeManagers.
    fn list_nodes(listener: &TcpListener, running: usize, signed_off: usize) {
        let (mut stream, _) = listener.accept().expect("a client");
        let lines = BufReader::new(&stream).lines().map_while(Result::ok);
        let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        let node = |state: &str| {
            json!({
                "id": "a:1", "state": state, "healthReport": "x".repeat(1_000), "numContainers": 0,
                "usedMemoryMB": 0, "availMemoryMB": 0, "usedVirtualCores": 0, "availableVirtualCores": 0,
            })
        };
        let mut nodes = vec![node("RUNNING"); running];
        if !head[0].contains("?states=") || head[0].contains("SHUTDOWN") {
            nodes.extend(vec![node("SHUTDOWN"); signed_off]);
        }
        let body = json!({ "nodes": { "node": nodes } }).to_string();
        write!(stream, "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len())
            .expect("it is read");
    }

    #[tokio::test]
    async fn all_live_node_managers_are_listed_and_no_others() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let manager = Manager::new(&listener.local_addr().expect("an address").to_string());
        thread::spawn(move || list_nodes(&listener, 10_000, 10_000));
        assert_eq!(manager.nodes().await.expect("a list").len(), 10_000);
    }
}
