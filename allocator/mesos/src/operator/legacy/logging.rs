//! `/logging/toggle`: raises the log level for a limited time.

use crate::operator::logging::refused;
use axum::{
    extract::Query,
    http::StatusCode,
    response::{IntoResponse as _, Response},
};
use headroom_allocator_service::convert::refusal::refuse;
use headroom_server::log::{AUDIT, raise, verbosity};
use serde::Deserialize;
use tracing::info;

/// Level and duration. They are strings here, so that errors can have Mesos' wording.
#[derive(Debug, Default, Deserialize)]
pub(super) struct LevelQuery {
    level: Option<String>,
    duration: Option<String>,
}

/// Raises the log level, or returns the current one if the query is empty.
pub(super) async fn toggle(Query(query): Query<LevelQuery>) -> Response {
    let (level, duration) = match (&query.level, &query.duration) {
        (None, None) => return format!("{}\n", verbosity()).into_response(),
        (Some(_), None) => return wrong("Expecting 'duration=value' in query."),
        (None, Some(_)) => return wrong("Expecting 'level=value' in query."),
        (Some(level), Some(duration)) => (level, duration),
    };
    let Ok(number) = level.parse::<i32>() else {
        return wrong(format!("Failed to convert '{level}' to number."));
    };
    let Ok(number) = u32::try_from(number) else {
        return wrong(format!("Invalid level '{number}'."));
    };
    let Ok(span) = humantime::parse_duration(duration) else {
        return wrong(format!("Invalid duration '{duration}'."));
    };
    if let Err(error) = raise(number, span) {
        return *refused(&error);
    }
    info!(target: AUDIT, level = number, "an operator raised the log level");
    StatusCode::OK.into_response()
}

fn wrong(why: impl Into<String>) -> Response {
    *refuse(StatusCode::BAD_REQUEST, why)
}
