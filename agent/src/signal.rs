//! Sends a signal to the main process of a container.

use headroom_agent_docker::{Daemon, DockerError};
use headroom_agent_runtime::containerizer::Container;
use headroom_agent_runtime::{
    containers::{docker::DockerContext, supervisor_error::SupervisorError},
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

/// Calls [`signal_main`] on another thread, and logs a failure.
pub(crate) fn signal_in_background(container: &Container, signal: i32) {
    let dir = container.dir().to_owned();
    let id = container.id();
    let docker = container.docker_context().cloned();
    tokio::task::spawn_blocking(move || {
        signal_main(&dir, &id, docker.as_ref(), signal)
            .inspect_err(|error| tracing::warn!(container = id, "{error}"))
    });
}
