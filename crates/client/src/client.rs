//! The connection to the allocator.

use std::time::Duration;

use crate::discovery::{Allocators, root_cause};
use headroom_proto::v1::access_client::AccessClient;
use headroom_proto::v1::events_client::EventsClient;
use headroom_proto::v1::inputs_client::InputsClient;
use headroom_proto::v1::jobs_client::JobsClient;
use headroom_proto::v1::limits_client::LimitsClient;
use headroom_proto::v1::node_docker_client::NodeDockerClient;
use headroom_proto::v1::operator_client::OperatorClient;
use headroom_proto::v1::scheduler_client::SchedulerClient;
use headroom_proto::v1::secrets_client::SecretsClient;
use headroom_proto::v1::{Cluster, GetClusterRequest};
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use crate::error::{ClientError, Outage};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for the start of an answer. A stream can then last as long as necessary.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const KEEP_ALIVE: Duration = Duration::from_secs(10);
/// Maximum size of an answer. This suffices for a cluster of 10,000 nodes and 100,000 tasks.
const MAX_ANSWER_BYTES: usize = 256 << 20;

/// The connection, shared by all calls of a program.
#[derive(Debug, Clone)]
pub struct Client {
    address: Allocators,
    channel: Channel,
}

impl Client {
    /// Connects at once, so that a missing allocator is reported before anything else.
    ///
    /// # Errors
    /// No allocator answers.
    pub async fn connect(address: &Allocators) -> Result<Self, ClientError> {
        let channel = open(address, |to| endpoint(to).timeout(CALL_TIMEOUT)).await?;
        Ok(Client { address: address.clone(), channel })
    }

    #[must_use]
    pub fn address(&self) -> &Allocators {
        &self.address
    }

    #[must_use]
    pub fn operator(&self) -> OperatorClient<Channel> {
        OperatorClient::new(self.channel.clone()).max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    #[must_use]
    pub fn limits(&self) -> LimitsClient<Channel> {
        LimitsClient::new(self.channel.clone()).max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    #[must_use]
    pub fn secrets(&self) -> SecretsClient<Channel> {
        SecretsClient::new(self.channel.clone())
    }

    #[must_use]
    pub fn jobs(&self) -> JobsClient<Channel> {
        JobsClient::new(self.channel.clone()).max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    #[must_use]
    pub fn events(&self) -> EventsClient<Channel> {
        EventsClient::new(self.channel.clone()).max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    /// Has a connection of its own, because an upload can take longer than any other call.
    ///
    /// # Errors
    /// No allocator answers.
    pub async fn inputs(&self) -> Result<InputsClient<Channel>, ClientError> {
        open(&self.address, endpoint).await.map(InputsClient::new)
    }

    #[must_use]
    pub fn access(&self) -> AccessClient<Channel> {
        AccessClient::new(self.channel.clone())
    }

    #[must_use]
    pub fn node_docker(&self) -> NodeDockerClient<Channel> {
        NodeDockerClient::new(self.channel.clone())
    }

    #[must_use]
    pub fn scheduler(&self) -> SchedulerClient<Channel> {
        SchedulerClient::new(self.channel.clone()).max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    /// The state of the whole cluster; with `ended`, ended tasks too.
    ///
    /// # Errors
    /// The call failed.
    pub async fn cluster(&self, ended: bool) -> Result<Cluster, ClientError> {
        self.ask_for_cluster(GetClusterRequest { ended, ..Default::default() }).await
    }

    /// The same, with the programs that others started on the nodes.
    ///
    /// # Errors
    /// The call failed.
    pub async fn cluster_and_owners(&self) -> Result<Cluster, ClientError> {
        self.ask_for_cluster(GetClusterRequest { owners: true, ..Default::default() }).await
    }

    /// The state without ended tasks, and with those tasks of jobs that have no place.
    ///
    /// # Errors
    /// The call failed.
    pub async fn cluster_and_jobs(&self) -> Result<Cluster, ClientError> {
        let request = GetClusterRequest { jobs: true, ..Default::default() };
        self.ask_for_cluster(request).await
    }

    async fn ask_for_cluster(&self, request: GetClusterRequest) -> Result<Cluster, ClientError> {
        let answer = self.operator().get_cluster(request).await;
        answer
            .map(tonic::Response::into_inner)
            .map_err(|e| self.error("cannot read the cluster's state", &e))
    }

    /// The error of a call that should have done `action`.
    #[must_use]
    pub fn error(&self, action: &'static str, status: &Status) -> ClientError {
        ClientError::of(&self.address.to_string(), action, status)
    }
}

async fn open(
    address: &Allocators,
    settings: fn(Endpoint) -> Endpoint,
) -> Result<Channel, ClientError> {
    address.connect(settings).await.map_err(|e| ClientError::Unreachable {
        address: address.to_string(),
        cause: root_cause(&e),
        outage: Outage::of(&e),
    })
}

fn endpoint(endpoint: Endpoint) -> Endpoint {
    endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_while_idle(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_refused_connection_names_the_address() {
        // Nothing listens on port 1.
        let address: Allocators = "127.0.0.1:1".parse().expect("address");
        let error = Client::connect(&address).await.expect_err("nobody listens");
        assert!(error.is_temporary());
        let words = "no allocator answers at http://127.0.0.1:1 (connection refused)";
        assert_eq!(error.to_string(), words);
    }
}
