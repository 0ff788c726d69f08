//! Errors of operations on containers. Each names the container.

use std::io;
use std::path::PathBuf;

use headroom_agent_cgroups::CgroupError;
use headroom_agent_state::checkpoint::CheckpointError;
use thiserror::Error;

use super::SpecError;
use crate::containers::supervisor_error::SupervisorError;

/// A failed operation on a container.
#[derive(Debug, Error)]
pub enum ContainerError {
    /// The container's specification is invalid.
    #[error("container {id}: {source}")]
    Spec { id: String, source: SpecError },
    /// A container with this id exists.
    #[error("container {id} exists already in {}", dir.display())]
    Exists { id: String, dir: PathBuf },
    /// The directory contains no container.
    #[error("{} holds no container (no spec.json)", dir.display())]
    NoContainer { dir: PathBuf },
    /// The file system of the state directory is nearly full.
    #[error(
        "{} has {free_bytes} bytes and {free_inodes} inodes left, too few to launch; \
         free some or move the state directory",
        path.display()
    )]
    StateDirFull {
        path: PathBuf,
        /// Free space for the agent's user, in bytes.
        free_bytes: u64,
        free_inodes: u64,
    },
    /// The agent has too few descriptors left.
    #[error("container {id}: {reason}")]
    Descriptors { id: String, reason: String },
    /// An isolated container must not start without its network filter.
    #[error("container {id}: {reason}")]
    NetworkFilter { id: String, reason: String },
    /// An operation on a file or directory of the container failed.
    #[error("container {id}: cannot {operation} {}: {source}", path.display())]
    Io {
        id: String,
        path: PathBuf,
        /// The failed operation, such as "read".
        operation: &'static str,
        source: io::Error,
    },
    /// An operation on the container's cgroup failed.
    #[error("container {id}: {source}")]
    Cgroup { id: String, source: CgroupError },
    /// A document of the container could not be written or read.
    #[error("container {id}: {source}")]
    Checkpoint { id: String, source: CheckpointError },
    /// The container's supervisor could not be started or reached.
    #[error("container {id}: {source}")]
    Supervisor { id: String, source: SupervisorError },
}
