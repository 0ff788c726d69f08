//! A measurement or controller that this node lacks. Its value is absent, never zero.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A missing signal or controller, with the reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Absence {
    /// The name, such as `memory_bytes` or `controller io`.
    pub what: String,
    /// The reason, with the path or system call that failed.
    pub reason: String,
}

impl Absence {
    pub fn new(what: impl Into<String>, reason: impl Into<String>) -> Absence {
        Absence { what: what.into(), reason: reason.into() }
    }
}

impl fmt::Display for Absence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is absent: {}", self.what, self.reason)
    }
}
