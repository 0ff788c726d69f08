//! Handles SET_LOGGING_LEVEL.

use axum::{
    http::StatusCode,
    response::{IntoResponse as _, Response},
};
use headroom_allocator_service::convert::refusal::refuse;
use headroom_proto::mesos::v1::master::call::SetLoggingLevel;
use headroom_server::log::{AUDIT, RaiseError, raise};
use std::time::Duration;
use tracing::info;

pub(super) fn refused(error: &RaiseError) -> Box<Response> {
    let code = match error {
        RaiseError::Lower(_) | RaiseError::TooLong => StatusCode::BAD_REQUEST,
        RaiseError::NoLog | RaiseError::Filter(_) => StatusCode::INTERNAL_SERVER_ERROR,
    };
    refuse(code, error.to_string())
}

pub(super) fn set(request: &SetLoggingLevel) -> Result<Response, Box<Response>> {
    let nanoseconds = request.duration.nanoseconds;
    let span = u64::try_from(nanoseconds).map_err(|_| {
        refuse(StatusCode::BAD_REQUEST, format!("Invalid duration '{nanoseconds}ns'."))
    })?;
    raise(request.level, Duration::from_nanos(span)).map_err(|error| refused(&error))?;
    info!(target: AUDIT, level = request.level, "an operator raised the log level");
    Ok(StatusCode::OK.into_response())
}
