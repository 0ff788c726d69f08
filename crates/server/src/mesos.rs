//! Rules of Mesos' HTTP APIs that hold for the allocator's and the agent's.

use axum::http::{HeaderMap, StatusCode, header};
use headroom_proto::mesos::{
    format::{ContentTypeError, Format},
    json::Kind,
};
use prost::{Message, Name};

/// Maximum length of a JSONP function name.
const MAX_CALLBACK_BYTES: usize = 128;

/// The message of a request, or Mesos' status for its fault with the reason.
pub fn read<M: Message + Name + Default + Kind<Value = M>>(
    headers: &HeaderMap,
    body: &[u8],
) -> Result<M, (StatusCode, String)> {
    // A header that is no text names no format either.
    let named = headers.get(header::CONTENT_TYPE).map(|value| value.to_str().unwrap_or_default());
    let format = Format::from_content_type(named).map_err(|problem| {
        let code = match problem {
            ContentTypeError::Missing => StatusCode::BAD_REQUEST,
            ContentTypeError::Unsupported(_) => StatusCode::UNSUPPORTED_MEDIA_TYPE,
        };
        (code, problem.to_string())
    })?;
    format.read(body).map_err(|problem| (StatusCode::BAD_REQUEST, problem))
}

/// Accepts JSONP names such as `angular.callbacks._0`. Anything else could inject a script.
#[must_use]
pub fn is_callback(name: &str) -> bool {
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"_$.[]".contains(&byte);
    !name.is_empty() && name.len() <= MAX_CALLBACK_BYTES && name.bytes().all(fits)
}
