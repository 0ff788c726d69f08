//! What can go wrong between the agent and a supervisor.

use std::io;
use std::path::{Path, PathBuf};

use headroom_agent_state::checkpoint::CheckpointError;
use thiserror::Error;

/// A supervisor that could not be started or reached.
#[derive(Debug, Error)]
pub enum SupervisorError {
    /// The program that forks supervisors could not be started.
    #[error("cannot execute {} to start supervisors: {source}", exe.display())]
    Spawn {
        /// The executable.
        exe: PathBuf,
        /// The system's answer.
        source: io::Error,
    },
    /// No supervisors are started any more.
    #[error("the agent stops and starts nothing")]
    Stopped,
    /// No supervisor was ever recorded.
    #[error("{} has no supervisor.json", dir.display())]
    NotRecorded {
        /// The container's directory.
        dir: PathBuf,
    },
    /// The recorded process is no more (or its pid is another's now).
    #[error("the supervisor of {} (pid {pid}) is gone", dir.display())]
    Gone {
        /// The container's directory.
        dir: PathBuf,
        /// The recorded pid.
        pid: i32,
    },
    /// A system call or a file of /proc refused.
    #[error("cannot {operation} for {}: {source}", dir.display())]
    System {
        /// The container's directory.
        dir: PathBuf,
        /// What was tried.
        operation: &'static str,
        /// The system's answer.
        source: io::Error,
    },
    /// A document could not be read or written.
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
}

impl SupervisorError {
    /// Whether there is no supervisor. Other errors, such as a lack of descriptors, say nothing about it.
    #[must_use]
    pub const fn proves_absence(&self) -> bool {
        matches!(self, Self::Gone { .. } | Self::NotRecorded { .. })
    }

    pub(crate) fn system(
        dir: &Path,
        operation: &'static str,
        source: impl Into<io::Error>,
    ) -> SupervisorError {
        SupervisorError::System { dir: dir.to_owned(), operation, source: source.into() }
    }
}
