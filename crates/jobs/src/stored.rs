//! What the store has of an attempt. A file stays there for as long as a record names it.

use crate::sparse::is_default;
use serde::{Deserialize, Serialize};

/// A tar archive in the store. Its paths are relative to a sandbox.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Archive {
    /// What it was made of: one of the job's outputs, or its checkpoint directory.
    pub path: String,
    pub id: String,
    pub bytes: u64,
}

/// The last part of an attempt's output.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoredOutput {
    #[default]
    OnNode,
    /// Its node had deleted it.
    Gone,
    /// The task wrote nothing.
    Empty,
    /// The ID of a file that has the output of several attempts.
    In(Box<str>),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoredResults {
    /// It has none, or a later attempt replaces them.
    #[default]
    Unwanted,
    /// With the reason why the last upload has failed, if there was one.
    Due(Box<str>),
    /// They stay on the node, for this reason.
    Refused(Box<str>),
    /// An output of which the task has left nothing has no archive.
    In(Box<[Archive]>),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Stored {
    #[serde(skip_serializing_if = "is_default")]
    pub output: StoredOutput,
    #[serde(skip_serializing_if = "is_default")]
    pub results: StoredResults,
    /// When the store deletes both. 0: it has neither.
    #[serde(skip_serializing_if = "is_default")]
    pub until_ms: u64,
}

impl Stored {
    #[must_use]
    pub fn archives(&self) -> &[Archive] {
        if let StoredResults::In(archives) = &self.results { archives } else { &[] }
    }

    #[must_use]
    pub const fn is_expired(&self, now_ms: u64) -> bool {
        self.until_ms > 0 && now_ms >= self.until_ms
    }

    /// The ID of the archive of one of the job's outputs, unless it has expired.
    #[must_use]
    pub fn result_id(&self, output: &str, now_ms: u64) -> Option<&str> {
        let archive = self.archives().iter().find(|archive| archive.path == output)?;
        (!self.is_expired(now_ms)).then_some(&archive.id)
    }

    #[must_use]
    pub fn output_id(&self) -> Option<&str> {
        if let StoredOutput::In(id) = &self.output { Some(id) } else { None }
    }

    /// Why its results are only on its node. Empty: their upload has not failed.
    #[must_use]
    pub fn problem(&self) -> Option<&str> {
        match &self.results {
            StoredResults::Due(problem) | StoredResults::Refused(problem) => Some(problem),
            StoredResults::Unwanted | StoredResults::In(_) => None,
        }
    }
}
