//! What all calls of the web UI have in common.

use axum::{
    Json,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use headroom_allocator_service::{
    access::rights::Rights,
    convert::{http_status, refusal::refuse},
    driver::CallError,
};
use serde_json::Value;
use tokio::task::spawn_blocking;
use tonic::{Request, Status};

/// Why a call got no answer, for people.
#[derive(Debug)]
pub(super) struct ApiError(StatusCode, String);

impl ApiError {
    pub(super) fn unknown(what: impl Into<String>) -> Self {
        Self(StatusCode::NOT_FOUND, what.into())
    }
}

impl From<CallError> for ApiError {
    fn from(error: CallError) -> Self {
        Status::from(error).into()
    }
}

impl From<Status> for ApiError {
    fn from(status: Status) -> Self {
        Self(http_status(status.code()), status.message().to_owned())
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        *refuse(self.0, self.1)
    }
}

/// Reads a view on a thread where that may take a while.
pub(super) async fn run<T: Send + 'static>(
    read: impl FnOnce() -> T + Send + 'static,
) -> Result<Json<T>, ApiError> {
    Ok(Json(spawn_blocking(read).await.map_err(|_| CallError::Stopped)?))
}

/// A request to the service of the command line, with the rights of the web UI's reader.
pub(super) fn with<T>(rights: &Rights, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.extensions_mut().insert(rights.clone());
    request
}

/// As the job API has it.
pub(super) fn to_json(message: &impl prost::Message) -> Value {
    headroom_proto::json::to_value(message, true).unwrap_or_default()
}
