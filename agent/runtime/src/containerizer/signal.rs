//! Sends a signal to the main process of a container.

use crate::{
    containers::{
        docker::{Daemon, DockerContext, DockerError},
        supervisor_error::SupervisorError,
    },
    supervisor::SupervisorHandle,
};
use std::path::Path;
use thiserror::Error;
use tokio::runtime::Handle;

#[derive(Debug, Error)]
pub enum SignalError {
    #[error("cannot signal the task: {0}")]
    Process(#[from] SupervisorError),
    #[error("cannot signal the task: {0}")]
    Docker(#[from] DockerError),
}

/// `dir` has the state files of the container `id`. It blocks, on a thread of a runtime.
pub fn signal_main(
    dir: &Path,
    id: &str,
    docker: Option<&DockerContext>,
    signal: i32,
) -> Result<(), SignalError> {
    let Some(docker) = docker else { return Ok(SupervisorHandle::open(dir)?.signal_main(signal)?) };
    Ok(Handle::current()
        .block_on(async { Daemon::connect(&docker.socket).await?.signal(id, signal).await })?)
}
