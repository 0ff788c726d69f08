//! gRPC reflection. Decoding the descriptors is much of an allocator's start, so it waits for the first call.

use axum::{Router, extract::Request, response::Response, routing::any};
use std::sync::LazyLock;
use tonic::{Status, service::Routes};
use tonic_reflection::server::{Builder, Error};
use tower::ServiceExt as _;

static SERVICES: LazyLock<Result<Router, Error>> = LazyLock::new(|| {
    let builder = || {
        Builder::configure()
            .register_encoded_file_descriptor_set(headroom_proto::FILE_DESCRIPTOR_SET)
    };
    Ok(Routes::new(builder().build_v1()?)
        .add_service(builder().build_v1alpha()?)
        .into_axum_router())
});

pub fn routes() -> Router {
    Router::new()
        .route("/grpc.reflection.v1.ServerReflection/{*rest}", any(call))
        // Older clients, such as grpcurl before 1.8.8, ask for this one.
        .route("/grpc.reflection.v1alpha.ServerReflection/{*rest}", any(call))
}

async fn call(request: Request) -> Response {
    match &*SERVICES {
        Ok(services) => {
            let Ok(response) = services.clone().oneshot(request).await;
            response
        }
        Err(error) => Status::internal(format!("gRPC reflection: {error}")).into_http(),
    }
}
