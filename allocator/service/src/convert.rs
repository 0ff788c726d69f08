//! Converts between wire messages and the core's types. Checks all values from outside once, here.

pub mod access;
pub mod agent;
pub mod amounts;
pub mod event;
pub mod guard;
pub mod io;
pub mod maintenance;
pub mod mesos;
pub mod owners;
pub mod quality;
pub mod refusal;
pub mod reserved;
pub mod scheduler;
pub mod spec;
pub mod task;
pub mod task_metadata;
pub(crate) mod time_use;

use axum::http::StatusCode;
use headroom_allocator_core::machine::Refusal;
pub use headroom_types::time::millis;
use std::fmt::Display;
use thiserror::Error;
use tonic::{Code, Status};

pub use headroom_types::names::MAX_NAME_BYTES;
/// Messages for people are cut after this many bytes.
pub(crate) const MAX_TEXT_BYTES: usize = 4_096;
/// Maximum number of an agent's attributes and of a task's labels.
pub(crate) const MAX_LABELS: usize = 128;

const DEFAULT_PAGE_SIZE: usize = 100;

/// For a request's `page_size`.
pub fn page_size(asked: u32, most: usize) -> usize {
    if asked == 0 { DEFAULT_PAGE_SIZE } else { most.min(asked as usize) }
}

/// For a 32-bit field.
pub fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

/// A message has an invalid field.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{field}: {problem}")]
pub struct Wrong {
    field: String,
    problem: String,
}

pub fn wrong(field: impl Display, problem: impl Display) -> Wrong {
    Wrong { field: field.to_string(), problem: problem.to_string() }
}

impl From<Wrong> for Status {
    fn from(wrong: Wrong) -> Self {
        Self::invalid_argument(wrong.to_string())
    }
}

impl From<Wrong> for Refusal {
    fn from(wrong: Wrong) -> Self {
        Self::Invalid(wrong.to_string())
    }
}

/// How an API over HTTP answers with a gRPC status.
pub const fn http_status(code: Code) -> StatusCode {
    match code {
        Code::InvalidArgument => StatusCode::BAD_REQUEST,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::FailedPrecondition => StatusCode::CONFLICT,
        Code::Internal | Code::Unknown => StatusCode::INTERNAL_SERVER_ERROR,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}

/// Checks that a text has at most `most` bytes and no control characters. It can be empty.
pub fn plain(field: impl Display, text: String, most: usize) -> Result<String, Wrong> {
    if text.len() > most {
        return Err(wrong(
            field,
            format_args!("has {} bytes, at most {most} are allowed", text.len()),
        ));
    }
    if text.contains(char::is_control) {
        return Err(wrong(field, "has a control character"));
    }
    Ok(text)
}

/// Cuts a text to [`MAX_TEXT_BYTES`] without splitting a character.
pub(crate) fn cut(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(MAX_TEXT_BYTES));
    text
}

/// Checks that there are at most `most` items.
pub fn at_most(field: impl Display, count: usize, most: usize) -> Result<(), Wrong> {
    if count > most {
        return Err(wrong(field, format_args!("{count} are too many, at most {most} are allowed")));
    }
    Ok(())
}

/// Checks that a measured value is finite and not negative.
pub(crate) fn measured(field: &str, value: Option<f64>) -> Result<Option<f64>, Wrong> {
    match value {
        Some(value) if !(value.is_finite() && value >= 0.0) => {
            Err(wrong(field, format_args!("{value} cannot have been measured")))
        }
        value => Ok(value),
    }
}

/// The 16 bytes of an update's id; none if the field is empty.
pub(crate) fn uuid(field: &str, bytes: &[u8]) -> Result<Option<[u8; 16]>, Wrong> {
    if bytes.is_empty() {
        return Ok(None);
    }
    <[u8; 16]>::try_from(bytes)
        .map(Some)
        .map_err(|_| wrong(field, format_args!("has {} bytes, not 16", bytes.len())))
}
