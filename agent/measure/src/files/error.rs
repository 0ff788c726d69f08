//! Errors of counter files.

use std::io;
use std::path::PathBuf;

use thiserror::Error;

/// A file cannot be registered.
#[derive(Debug, Error)]
pub enum FileError {
    #[error("cannot open {}: {source}", path.display())]
    Open {
        /// The file.
        path: PathBuf,
        source: io::Error,
    },
    /// The reader has reached its limit.
    #[error("cannot open {}: the reader already has {bound} files open", path.display())]
    TooMany {
        /// The file.
        path: PathBuf,
        /// The maximum number of files.
        bound: usize,
    },
}

/// A registered file could not be read this time.
#[derive(Debug, Error)]
pub enum ReadFailure {
    /// The cgroup was deleted. The reader has closed the file, and its ID is invalid.
    #[error("the cgroup was deleted")]
    Gone,
    /// The file does not fit into the buffer.
    #[error("{} is larger than {bound} bytes", path.display())]
    TooBig {
        /// The file.
        path: PathBuf,
        /// Size of the buffer.
        bound: usize,
    },
    /// The system call failed.
    #[error("cannot read {}: {source}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        source: io::Error,
    },
}
