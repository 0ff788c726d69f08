//! The two encodings of messages, and their selection by HTTP headers.

use super::{
    json::{self, Kind},
    wire,
};
use prost::{Message, Name};
use thiserror::Error;

/// The encoding of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// See [`json`].
    Json,
    /// See [`wire`].
    Protobuf,
}

/// The Content-Type of a body is unusable.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum ContentTypeError {
    /// There is none. HTTP status 400.
    #[error("the Content-Type is missing")]
    Missing,
    /// It is another type. HTTP status 415.
    #[error(
        "the Content-Type is {0:?}; it must be application/json or application/x-protobuf, and nothing more"
    )]
    Unsupported(String),
}

/// The client accepts neither format. HTTP status 406.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("the Accept header must allow application/json or application/x-protobuf")]
pub struct NotAcceptable;

impl Format {
    /// The media type, as in HTTP headers.
    #[must_use]
    pub const fn media_type(self) -> &'static str {
        match self {
            Self::Json => "application/json",
            Self::Protobuf => "application/x-protobuf",
        }
    }

    /// The format of a body. Like Mesos, this compares the whole header, without regard to
    /// parameters such as `charset`.
    ///
    /// # Errors
    /// The header is missing or names another type.
    pub fn from_content_type(content_type: Option<&str>) -> Result<Self, ContentTypeError> {
        let media_type = content_type.ok_or(ContentTypeError::Missing)?;
        let formats = [Self::Json, Self::Protobuf];
        let format = formats.into_iter().find(|format| format.media_type() == media_type);
        format.ok_or_else(|| ContentTypeError::Unsupported(media_type.to_owned()))
    }

    /// Selects the format of a response from the values of the Accept headers: JSON if the client
    /// accepts it, otherwise protobuf. Quality weights are ignored.
    ///
    /// # Errors
    /// The client accepts neither.
    pub fn from_accept<'a>(
        accept: impl IntoIterator<Item = &'a str>,
    ) -> Result<Self, NotAcceptable> {
        let ranges = accept.into_iter().flat_map(|text| text.split(','));
        let ranges = ranges.map(|range| range.split(';').next().unwrap_or_default().trim());
        let ranges: Vec<_> = ranges.map(str::to_ascii_lowercase).collect();
        let json =
            |range: &String| ["*/*", "application/*", "application/json"].contains(&&**range);
        if ranges.is_empty() || ranges.iter().any(json) {
            return Ok(Self::Json);
        }
        let protobuf = ranges.iter().any(|range| range == Self::Protobuf.media_type());
        if protobuf { Ok(Self::Protobuf) } else { Err(NotAcceptable) }
    }

    /// Encodes a message.
    pub fn write<M: Message + Kind<Value = M>>(self, message: &M) -> Vec<u8> {
        match self {
            Self::Json => json::to_string(message).into_bytes(),
            Self::Protobuf => message.encode_to_vec(),
        }
    }

    /// Decodes a message.
    ///
    /// # Errors
    /// The body is not a valid `M`. The message names the field.
    pub fn read<M: Message + Name + Default + Kind<Value = M>>(
        self,
        body: &[u8],
    ) -> Result<M, String> {
        match self {
            Self::Json => json::from_slice(body).map_err(|problem| problem.to_string()),
            Self::Protobuf => wire::decode(body).map_err(|problem| problem.to_string()),
        }
    }
}
