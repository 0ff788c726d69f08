//! The typed options of a Docker container.

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use headroom_proto::v1::DockerOptions;
use prost::Message as _;
use serde::{Deserialize, Serialize};
use std::ops::Deref;

/// The options as the launch order has them. They are stored as that message, in base64.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Options(pub Box<DockerOptions>);

// The message has no floating-point field.
impl Eq for Options {}

impl Deref for Options {
    type Target = DockerOptions;

    fn deref(&self) -> &DockerOptions {
        &self.0
    }
}

impl From<Options> for String {
    fn from(options: Options) -> String {
        BASE64.encode(options.0.encode_to_vec())
    }
}

impl TryFrom<String> for Options {
    type Error = String;

    fn try_from(stored: String) -> Result<Options, String> {
        let bytes = BASE64.decode(stored).map_err(|error| error.to_string())?;
        let options = DockerOptions::decode(&bytes[..]).map_err(|error| error.to_string())?;
        Ok(Options(Box::new(options)))
    }
}
