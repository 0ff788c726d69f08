//! Checks and time limits that the supervisor enforces for a task, as Mesos' command executor does.

use std::collections::BTreeMap;

use headroom_types::task_status::CheckResult;
use serde::{Deserialize, Serialize};

use super::Command;

/// Monitoring of a supervisor besides running the task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Monitoring {
    /// Time limit of the task, after which it is killed at once.
    pub max_completion_ms: Option<u64>,
    /// A check that kills the task after repeated failures.
    pub health: Option<HealthCheck>,
    /// A check whose results are only reported.
    pub check: Option<Check>,
    /// The agent sends it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<Warning>,
}

/// As in task.proto.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Warning {
    pub signal: i32,
    pub lead_ms: u64,
}

/// A periodic check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    pub kind: CheckKind,
    /// Time from the start of the task to the first check.
    pub delay_ms: u64,
    /// Time from the end of one check to the start of the next.
    pub interval_ms: u64,
    /// Time after which a check has failed; 0 means no limit.
    pub timeout_ms: u64,
    /// `None`: each result is reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tolerance: Option<Tolerance>,
}

/// As `CheckTolerance` of task.proto.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tolerance {
    pub retries: u32,
    pub start_interval_ms: u64,
    pub start_timeout_ms: u64,
}

/// The kind of a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CheckKind {
    /// Runs a command in the task's cgroup and sandbox. Exit code 0 is a success.
    Command {
        command: Command,
        /// Variables in addition to the task's environment.
        env: BTreeMap<String, String>,
        /// The task's user if absent.
        user: Option<String>,
    },
    /// Sends a GET request to this node.
    Http {
        port: u16,
        path: String,
        /// Uses TLS without verifying the certificate.
        https: bool,
        /// Connects to ::1 instead of 127.0.0.1.
        ipv6: bool,
    },
    /// Opens a TCP connection.
    Tcp {
        port: u16,
        /// Connects to ::1 instead of 127.0.0.1.
        ipv6: bool,
    },
}

/// A check that kills the task after repeated failures.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthCheck {
    pub check: Check,
    /// Number of consecutive failures that kill the task.
    pub consecutive_failures: u32,
    /// Failures within this time after the start are ignored, until the first success.
    pub grace_ms: u64,
}

impl CheckKind {
    /// A result without a value.
    #[must_use]
    pub const fn nothing(&self) -> CheckResult {
        match self {
            Self::Command { .. } => CheckResult::Command(None),
            Self::Http { .. } => CheckResult::Http(None),
            Self::Tcp { .. } => CheckResult::Tcp(None),
        }
    }
}

impl Monitoring {
    /// Whether there is any check.
    #[must_use]
    pub fn checks(&self) -> bool {
        self.health.is_some() || self.check.is_some()
    }
}
