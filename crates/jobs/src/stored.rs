//! Files in the store, as records name them. A file stays there for as long as a record names it.

use crate::sparse::is_default;
use serde::{Deserialize, Serialize};

/// A tar archive in the store. Its paths are relative to a sandbox.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Archive {
    /// What it was made of: one of the job's outputs, or its checkpoint directory.
    pub path: String,
    pub id: String,
    pub bytes: u64,
    /// Set while the store lacks it. That is in no record, because the file may return, or the store be the wrong one.
    #[serde(skip)]
    pub missing: Option<Missing>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Missing {
    pub(crate) reupload: Reupload,
    /// Another allocator may still bring it.
    pub(crate) may_return: bool,
}

/// Whether the node that has made a missing file was asked for it again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Reupload {
    #[default]
    Due,
    Ordered,
    Failed,
}

impl Archive {
    /// Whether it is missing, and there is nothing left to wait for.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        self.missing.is_some_and(|it| it.reupload == Reupload::Failed && !it.may_return)
    }

    pub(crate) fn set_missing(&mut self, is_missing: bool, may_return: bool) {
        let known = self.missing.unwrap_or_default();
        self.missing = is_missing.then_some(Missing { may_return, ..known });
    }

    pub(crate) fn reupload(&self) -> Option<Reupload> {
        self.missing.map(|missing| missing.reupload)
    }

    pub(crate) const fn set_reupload(&mut self, reupload: Reupload) {
        if let Some(missing) = &mut self.missing {
            missing.reupload = reupload;
        }
    }
}

/// The last part of an attempt's standard output and standard error.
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

/// What the store has of an attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Stored {
    #[serde(skip_serializing_if = "is_default")]
    pub output: StoredOutput,
    /// When the output expires. 0: it is not stored.
    #[serde(skip_serializing_if = "is_default")]
    pub until_ms: u64,
}

impl Stored {
    #[must_use]
    pub fn output_id(&self) -> Option<&str> {
        if let StoredOutput::In(id) = &self.output { Some(id) } else { None }
    }
}
