use std::{io, path::PathBuf};
use thiserror::Error;

/// The reason why a subject could not be measured.
#[derive(Debug, Error)]
pub enum BenchError {
    /// A permission or a file is missing. The report says so; the run does not fail.
    #[error("{0}")]
    Absent(String),
    /// The core's answer did not fit the workload.
    #[error("unexpected answer from the core: {0}")]
    Core(String),
    /// An operation on a file, directory or process failed.
    #[error("{what} {}: {source}", path.display())]
    Io {
        /// The failed operation, such as "cannot read".
        what: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    #[error("cannot start the allocator: {0}")]
    Serve(#[from] headroom_allocator::ServeError),
    #[error("cannot connect to {address}: {source}")]
    Connect { address: String, source: tonic::transport::Error },
    #[error(transparent)]
    Client(#[from] headroom_client::ClientError),
    /// A gRPC call failed.
    #[error("{call}: {status}")]
    Call { call: &'static str, status: Box<tonic::Status> },
    /// A message did not arrive in time, or the stream ended before it.
    #[error("timed out waiting for {0}")]
    Waited(String),
}

impl BenchError {
    pub(crate) fn io(
        what: &'static str,
        path: impl Into<PathBuf>,
    ) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { what, path: path.into(), source }
    }

    pub(crate) fn call(call: &'static str) -> impl FnOnce(tonic::Status) -> Self {
        move |status| Self::Call { call, status: Box::new(status) }
    }
}
