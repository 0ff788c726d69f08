//! The gRPC service `headroom.v1.NodeDocker`: passes a request on to an agent.

use super::Directory;
use headroom_allocator_service::{
    access::rights::Rights,
    convert::{at_most, wrong},
    driver::Driver,
};
use headroom_proto::v1::{
    AskDocker, AskDockerRequest, DockerReply, allocator_message::Message,
    node_docker_server::NodeDocker,
};
use prost::Message as _;
use tonic::{Request, Response, Status};

const MAX_REQUEST_BYTES: usize = 256 << 10;

#[derive(Clone, Debug)]
pub struct DockerService {
    pub driver: Driver,
    pub directory: Directory,
}

#[tonic::async_trait]
impl NodeDocker for DockerService {
    async fn ask(
        &self,
        request: Request<AskDockerRequest>,
    ) -> Result<Response<DockerReply>, Status> {
        Rights::of(&request)?.check_docker().await?;
        let AskDockerRequest { agent_id, request } = request.into_inner();
        let agent = agent_id.parse().map_err(|problem| wrong("agent_id", problem))?;
        let bytes = request.as_ref().ok_or_else(|| wrong("request", "is missing"))?.encoded_len();
        at_most("bytes of request", bytes, MAX_REQUEST_BYTES)?;
        let epoch = self.driver.epoch().into();
        let order = |request_id| Message::AskDocker(AskDocker { epoch, request_id, request });
        let chunk = self.directory.ask(agent, order).await?;
        let reply = DockerReply::decode(&*chunk.data);
        reply
            .map(Response::new)
            .map_err(|error| Status::internal(format!("agent {agent}: {error}")))
    }
}
