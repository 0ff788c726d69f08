//! The reasons why a file can't be fetched. Each names the URI and a solution.

use std::{io, path::PathBuf};
use thiserror::Error;

#[derive(Debug, Error)]
pub enum FetchError {
    /// The URI has an unsupported scheme.
    #[error("cannot fetch {uri:?}: only http://, https://, file:// and absolute paths are known")]
    Unknown { uri: String },
    /// The URI does not end in a file name.
    #[error("cannot fetch {uri:?}: it ends in no file's name; say one with output_file")]
    NoName { uri: String },
    /// The file would be outside the sandbox.
    #[error("cannot fetch {uri:?} to {name:?}: output_file must be a path inside of the sandbox")]
    Place {
        uri: String,
        /// The requested path.
        name: String,
    },
    /// The server answered with an error.
    #[error("cannot fetch {uri:?}: the server answers {status}; check the URI and who may read it")]
    Status { uri: String, status: u16 },
    /// The server can't be reached, or the connection broke.
    #[error("cannot fetch {uri:?}: {problem}; check that this node reaches the server")]
    Network { uri: String, problem: String },
    /// The source or its cached copy can't be read.
    #[error("cannot fetch {uri:?}: cannot read {}: {source}; check that the task's user can read it", path.display())]
    Read { uri: String, path: PathBuf, source: io::Error },
    /// The sandbox or the cache can't be written.
    #[error("cannot fetch {uri:?}: cannot write {}: {source}", path.display())]
    Write { uri: String, path: PathBuf, source: io::Error },
    /// The files of a task exceed the size limit.
    #[error(
        "cannot fetch {uri:?}: with what it unpacks it exceeds the {bytes} bytes that one task may \
         fetch on this agent (fetch_task_mib)"
    )]
    TooMuch {
        uri: String,
        /// The limit.
        bytes: u64,
    },
    /// The file is not an archive of the kind that its name suggests, or it is damaged.
    #[error("cannot unpack {uri:?}: {source}; if it is no archive, set extract to false")]
    Archive { uri: String, source: io::Error },
    /// The archive has an entry with an unsafe path.
    #[error("cannot unpack {uri:?}: it holds {entry:?}, {reason}")]
    Entry {
        uri: String,
        /// The entry's path.
        entry: String,
        reason: &'static str,
    },
    /// Another task is fetching the same file and makes no progress.
    #[error("cannot fetch {uri:?}: another task's download of it has stalled")]
    Waiting { uri: String },
}
