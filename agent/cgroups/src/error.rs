//! Errors of operations on cgroups. Each contains the path.

use std::error::Error as _;
use std::io;
use std::path::{Path, PathBuf};

use thiserror::Error;

use super::GroupDir;

/// A failed operation on one of the agent's cgroups.
#[derive(Debug, Error)]
pub enum CgroupError {
    /// A read or write in the cgroup tree failed.
    #[error("cannot {operation} {}: {source}", path.display())]
    File {
        path: PathBuf,
        /// The failed operation, such as `write "100000" to`.
        operation: String,
        source: io::Error,
    },
    /// A file of the cgroup tree has unexpected content.
    #[error("{} holds {content:?}, which is not {expected}", path.display())]
    Content {
        path: PathBuf,
        /// The content, shortened.
        content: String,
        /// The expected form.
        expected: &'static str,
    },
    /// Neither v1 controllers nor a v2 tree are mounted.
    #[error(
        "no cgroup hierarchy is mounted (searched {looked_in}); mount cgroup2 at /sys/fs/cgroup"
    )]
    NotMounted {
        /// The file that lists the mounts.
        looked_in: String,
    },
    /// The name can't be used for a cgroup.
    #[error("cgroup name {name:?} is not allowed: it {reason}")]
    Name { name: String, reason: &'static str },
    /// The controller is not usable on this host.
    #[error("the {controller} controller is not usable for {group}: {reason}")]
    NoController {
        controller: &'static str,
        /// The cgroup, relative to the mount point.
        group: String,
        reason: String,
    },
    /// On cgroup v2, a cgroup with processes can't enable controllers for its children.
    #[error(
        "{} has processes of its own: move them into a group below it, or choose another cgroup_parent",
        path.display()
    )]
    InternalProcesses { path: PathBuf },
    /// The agent's cgroups could not be created in any hierarchy.
    #[error("the agent cannot create {parent} in any hierarchy ({reason})")]
    NothingUsable {
        /// The configured parent cgroup.
        parent: String,
        /// That of the hierarchy for CPUs.
        reason: String,
    },
    /// Processes could not be moved to another cgroup.
    #[error("processes {pids:?} are still in {group}, not in {to}; it is tried again")]
    NotMoved {
        /// The current cgroup, relative to the mount point.
        group: String,
        /// The intended cgroup.
        to: String,
        /// The processes; at most a handful are listed.
        pids: Vec<i32>,
    },
    /// Processes survived SIGKILL, because of an uninterruptible sleep or a frozen v1 parent.
    #[error("{group} still holds processes {pids:?} after {waited_ms} ms of SIGKILL")]
    NotEmpty {
        /// The cgroup, relative to the mount point.
        group: String,
        /// The processes; at most a handful are listed.
        pids: Vec<i32>,
        /// The time since the first SIGKILL.
        waited_ms: u64,
    },
}

impl CgroupError {
    pub(crate) fn file(path: &Path, operation: impl Into<String>, source: io::Error) -> Self {
        CgroupError::File { path: path.to_owned(), operation: operation.into(), source }
    }

    /// A controller of `cgroups-rs` could not set `what`. Its own message would show the cause in debug format.
    pub(super) fn limit(
        dir: &GroupDir,
        what: impl std::fmt::Display,
        error: &cgroups_rs::fs::error::Error,
    ) -> Self {
        let errno =
            error.source().and_then(|cause| cause.downcast_ref::<io::Error>()?.raw_os_error());
        let other = || io::Error::other(error.kind().to_string());
        let source = errno.map_or_else(other, io::Error::from_raw_os_error);
        CgroupError::file(&dir.path, format!("set {what} of"), source)
    }

    /// The error number, if the kernel refused the operation.
    pub fn errno(&self) -> Option<i32> {
        match self {
            CgroupError::File { source, .. } => source.raw_os_error(),
            _ => None,
        }
    }
}
