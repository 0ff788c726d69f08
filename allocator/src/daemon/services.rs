//! All services of a leading allocator, on one port.

use crate::http;
use axum::Router;
use headroom_allocator_api::{
    agents::{self, Directory},
    events::api::EventService,
    frameworks::{self, MAX_CALL_BYTES},
    jobs::{self as job_api, JobService, MAX_SUBMISSION_BYTES},
    limits::LimitService,
    members,
    operator::{self, MAX_MESSAGE_BYTES},
    reflection,
};
use headroom_allocator_core::machine::entry::MAX_ORDER_BYTES;
use headroom_allocator_pools::Pools;
use headroom_allocator_service::{
    access::{
        listeners::Socket,
        rights::{self, middleware},
    },
    config::Config,
    convert::mesos::master::hostname,
    driver::Driver,
};
use headroom_proto::{
    MAX_LINK_MESSAGE_BYTES,
    v1::{
        access_server::AccessServer, agent_link_server::AgentLinkServer,
        events_server::EventsServer, inputs_server::InputsServer, jobs_server::JobsServer,
        limits_server::LimitsServer, node_docker_server::NodeDockerServer,
        node_images_server::NodeImagesServer, operator_server::OperatorServer,
        scheduler_server::SchedulerServer, secrets_server::SecretsServer,
    },
};
use std::sync::Arc;
use tonic::service::Routes;

const _: () = assert!(
    MAX_CALL_BYTES < MAX_ORDER_BYTES && MAX_ORDER_BYTES < MAX_LINK_MESSAGE_BYTES,
    "the largest call must fit into a launch order, and the order into a message to the agent"
);

pub(crate) async fn routes(
    config: &Config,
    socket: &Arc<Socket>,
    jobs: JobService,
    pools: &Pools,
    pages: http::Pages,
) -> Routes {
    let JobService { driver, operator, store, directory, .. } = jobs.clone();
    let (driver, directory, epoch) = (&driver, &directory, driver.epoch());
    let page =
        headroom_allocator_web::routes(driver.clone(), directory.clone(), operator.clone(), config);
    let events = EventService { driver: driver.clone(), log: pages.events.clone() };
    let grpc = grpc(
        agents::AgentService::new(
            driver.clone(),
            directory.clone(),
            config.step,
            config.agent_timeout,
        ),
        frameworks::grpc::SchedulerService::new(driver.clone()),
        operator,
        members::AccessService::new(config, driver, directory, socket, &pages.peers),
        agents::DockerService { driver: driver.clone(), directory: directory.clone() },
    );
    let server = JobsServer::new(jobs.clone()).max_decoding_message_size(MAX_SUBMISSION_BYTES);
    let inputs = InputsServer::new(store);
    let router = grpc
        .await
        .add_service(server)
        .add_service(inputs)
        .add_service(NodeImagesServer::new(jobs.images.clone()))
        .add_service(LimitsServer::new(LimitService { driver: driver.clone() }))
        .add_service(SecretsServer::new(headroom_allocator_api::secrets::SecretService {
            driver: driver.clone(),
            socket: Arc::clone(socket),
        }))
        .add_service(EventsServer::new(events.clone()))
        .into_axum_router()
        .merge(reflection::routes())
        .merge(pools.routes())
        .merge(job_api::http::routes(jobs, events));
    let router = router.merge(mesos(config, driver, directory, epoch));
    let router = http::add(router, pages);
    let router =
        router.merge(members::sign_in::routes(driver.clone(), socket.tls.authority())).merge(page);
    tracing::trace!(target: "routes", "{router:?}");
    let settings =
        rights::Settings::new(config.docker_socket.clone(), driver.clone(), Arc::clone(socket));
    middleware::guard(router, settings).into()
}

/// Mesos' APIs, for frameworks and for operators.
fn mesos(config: &Config, driver: &Driver, directory: &Directory, epoch: u32) -> Router {
    let (calls, known) = (driver.clone(), directory.clone());
    let frameworks = headroom_allocator_mesos::scheduler::MesosSchedulerApi::new(
        calls,
        known,
        epoch,
        hostname(),
    );
    let (calls, known) = (driver.clone(), directory.clone());
    let operators = headroom_allocator_mesos::operator::MesosOperatorApi::new(
        calls,
        known,
        epoch,
        hostname(),
        config,
    );
    frameworks.routes().merge(operators.routes())
}

async fn grpc(
    agents: agents::AgentService,
    frameworks: frameworks::grpc::SchedulerService,
    operator: operator::OperatorService,
    access: members::AccessService,
    docker: agents::DockerService,
) -> Routes {
    let (reporter, health) = tonic_health::server::health_reporter();
    let agents = AgentLinkServer::new(agents).max_decoding_message_size(MAX_LINK_MESSAGE_BYTES);
    let frameworks = SchedulerServer::new(frameworks).max_decoding_message_size(MAX_CALL_BYTES);
    let operator = OperatorServer::new(operator).max_decoding_message_size(MAX_MESSAGE_BYTES);
    reporter.set_serving::<AgentLinkServer<agents::AgentService>>().await;
    reporter.set_serving::<SchedulerServer<frameworks::grpc::SchedulerService>>().await;
    reporter.set_serving::<OperatorServer<operator::OperatorService>>().await;
    Routes::new(agents)
        .add_service(frameworks)
        .add_service(operator)
        .add_service(AccessServer::new(access))
        .add_service(NodeDockerServer::new(docker))
        .add_service(health)
}
