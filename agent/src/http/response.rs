//! Answers in the formats of Mesos' endpoints: JSON, JSONP and plain text.

use axum::{
    extract::{FromRequestParts, Query},
    http::{HeaderName, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
};
use headroom_server::mesos::is_callback;
use serde::{Deserialize, Serialize};
use std::convert::Infallible;

const JSON: &str = "application/json";
const SCRIPT: &str = "text/javascript";
const TEXT: &str = "text/plain; charset=utf-8";
/// Keeps browsers from interpreting a task's output as HTML.
const NO_SNIFF: (HeaderName, &str) = (header::X_CONTENT_TYPE_OPTIONS, "nosniff");

/// Answers with `value` as JSON. With the query parameter `jsonp`, the answer is a script that
/// calls the function of that name.
pub(super) fn json(value: &impl Serialize, jsonp: Option<&str>) -> Response {
    let Ok(text) = serde_json::to_string(value) else {
        return plain(StatusCode::INTERNAL_SERVER_ERROR, "the answer can't be written as JSON");
    };
    match jsonp {
        None => ([(header::CONTENT_TYPE, JSON), NO_SNIFF], text).into_response(),
        Some(name) if is_callback(name) => {
            let script = format!("{name}({text});");
            ([(header::CONTENT_TYPE, SCRIPT), NO_SNIFF], script).into_response()
        }
        Some(_) => plain(StatusCode::BAD_REQUEST, "Expecting the name of a function in 'jsonp'."),
    }
}

/// The answer if the task manager does not answer.
pub(super) fn unready() -> Response {
    plain(StatusCode::SERVICE_UNAVAILABLE, "Agent has not finished recovery")
}

/// The query parameter that every endpoint accepts.
#[derive(Debug, Default, Deserialize)]
pub(super) struct Jsonp {
    jsonp: Option<String>,
}

impl Jsonp {
    pub(super) fn json(&self, value: &impl Serialize) -> Response {
        json(value, self.jsonp.as_deref())
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Jsonp {
    type Rejection = Infallible;

    /// An invalid query counts as an empty one.
    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Infallible> {
        let query = Query::<Self>::from_request_parts(parts, state).await;
        Ok(query.map_or_else(|_| Self::default(), |Query(jsonp)| jsonp))
    }
}

/// Answers with a line of text.
pub(super) fn plain(status: StatusCode, line: &str) -> Response {
    let text = if line.is_empty() { String::new() } else { format!("{line}\n") };
    (status, [(header::CONTENT_TYPE, TEXT), NO_SNIFF], text).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_are_called() {
        assert!(is_callback("JSON_CALLBACK") && is_callback("angular.callbacks._0"));
        for bad in ["", "alert(1)//", "a;b", "a b", "<x>"] {
            assert!(!is_callback(bad), "{bad:?}");
        }
    }
}
