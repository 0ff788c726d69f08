//! The interface to a daemon that runs a task's processes in place of the supervisor.

use super::{Aborts, Members};
use crate::{
    containers::{ContainerSpec, SpecError, SupervisorSpec},
    outputs::Outputs,
};
use nix::sys::signalfd::SignalFd;
use std::{error::Error, fmt::Debug, path::Path};

/// Runs containers. The binary names the implementation, so this crate needs no client for that daemon.
pub trait Backend: Debug + Sync {
    /// Checks what [`ContainerSpec::validate`] cannot, before the container gets any files.
    fn validate(&self, spec: &ContainerSpec) -> Result<(), SpecError>;

    /// Runs the container in the supervisor's process, and returns when its exit is recorded.
    fn supervise(&self, handover: Handover<'_>) -> Result<(), Box<dyn Error>>;
}

/// What a supervisor has prepared for a backend. It forks no more, so the backend may start threads.
pub struct Handover<'a> {
    /// The directory of the container's state files.
    pub dir: &'a Path,
    pub launch: SupervisorSpec,
    pub members: Members,
    pub signals: SignalFd,
    pub outputs: Outputs,
    /// Reports that another rank of the task's gang has aborted.
    pub aborts: Option<Aborts>,
}
