//! Why a task has failed, where its reason does not say enough to decide on a retry.

use serde::{Deserialize, Serialize};

/// As in task.proto.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FailureCause {
    UnknownUser,
    NoSpace,
    InputUnavailable,
    DiskLimit,
}

/// The causes that one process of a node reports to another, each as a character before the message. Processes of
/// different releases meet, so these stay.
const TAGS: [(FailureCause, char); 2] =
    [(FailureCause::NoSpace, '\u{1}'), (FailureCause::InputUnavailable, '\u{2}')];

/// A failed step before a task's start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartFailure {
    pub cause: Option<FailureCause>,
    /// For the task's owner.
    pub message: String,
}

impl StartFailure {
    /// For a pipe or a socket.
    #[must_use]
    pub fn encode(&self) -> String {
        let tag = TAGS.iter().filter(|(cause, _)| Some(*cause) == self.cause);
        tag.map(|(_, tag)| *tag).chain(self.message.chars()).collect()
    }

    #[must_use]
    pub fn decode(text: &str) -> Self {
        let tagged = TAGS.iter().find_map(|(cause, tag)| Some((*cause, text.strip_prefix(*tag)?)));
        let (cause, message) = tagged.unzip();
        Self { cause, message: message.unwrap_or(text).to_owned() }
    }
}

impl From<String> for StartFailure {
    fn from(message: String) -> Self {
        Self { cause: None, message }
    }
}
