//! What can go wrong with the agent's own files.

use std::io;
use std::path::{Path, PathBuf};

use thiserror::Error;

/// A failed operation on a checkpointed document.
#[derive(Debug, Error)]
pub enum CheckpointError {
    /// The file system of the state directory is full.
    #[error("no space left for {}; free some space or inodes on its file system", path.display())]
    Full {
        /// The file that could not be written.
        path: PathBuf,
    },
    /// The file system refused.
    #[error("cannot {operation} {}: {source}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// What was tried.
        operation: &'static str,
        /// The system's answer.
        source: io::Error,
    },
    /// The document is there but cannot be understood.
    #[error("{} is damaged: {reason}", path.display())]
    Damaged {
        /// The document.
        path: PathBuf,
        /// What was wrong.
        reason: String,
    },
    /// A later release wrote the document.
    #[error(
        "{} has format {found}, and this agent ({}) knows formats up to {known}; nothing was changed and tasks \
         run on: start the later release again, or restore a copy of the state directory from before the upgrade",
        path.display(), env!("CARGO_PKG_VERSION")
    )]
    Newer {
        /// The document.
        path: PathBuf,
        /// Its format.
        found: u32,
        /// The newest format that this agent reads.
        known: u32,
    },
    /// A task still needs the document, which can't be understood.
    #[error(
        "{fault}; a task still needs it, so nothing was changed: restore a copy of this file, or move {} away \
         to give up what is there, and start the agent again",
        given_up.display()
    )]
    Needed {
        /// What is wrong.
        fault: Box<CheckpointError>,
        /// What to move away.
        given_up: PathBuf,
    },
    /// The write-ahead log holds documents that a power cut may have taken from their files.
    #[error(
        "cannot restore the state of tasks after the node's restart: {0}; nothing is lost, because the \
         write-ahead log is kept: fix that and start the agent again"
    )]
    Unreplayed(Box<CheckpointError>),
    /// It would be too large to be read again.
    #[error("{} would have {bytes} bytes, more than {max_bytes}", path.display())]
    TooBig {
        /// The document.
        path: PathBuf,
        /// The document's size.
        bytes: u64,
        /// The bound.
        max_bytes: u64,
    },
}

impl CheckpointError {
    pub fn io(path: &Path, operation: &'static str, source: io::Error) -> Self {
        match source.raw_os_error() {
            Some(libc::ENOSPC | libc::EDQUOT) => CheckpointError::Full { path: path.to_owned() },
            _ => CheckpointError::Io { path: path.to_owned(), operation, source },
        }
    }

    pub fn damaged(path: &Path, reason: String) -> Self {
        CheckpointError::Damaged { path: path.to_owned(), reason }
    }
}
