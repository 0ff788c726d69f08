//! Connects Docker to the agent's runtime.

use crate::{lifecycle, parameter};
use bollard::models::ContainerCreateBody;
use headroom_agent_runtime::{
    containers::{ContainerSpec, SpecError},
    supervisor::{Backend, Handover},
};
use std::error::Error;

/// The backend for tasks that ask for a Docker container.
#[derive(Clone, Copy, Debug)]
pub struct Docker;

impl Backend for Docker {
    fn validate(&self, spec: &ContainerSpec) -> Result<(), SpecError> {
        let mut body = ContainerCreateBody::default();
        for (key, value) in spec.docker.iter().flat_map(|docker| &docker.parameters) {
            parameter::apply(&mut body, key, value).map_err(SpecError::Docker)?;
        }
        Ok(())
    }

    fn supervise(&self, handover: Handover<'_>) -> Result<(), Box<dyn Error>> {
        Ok(lifecycle::supervise(handover)?)
    }
}
