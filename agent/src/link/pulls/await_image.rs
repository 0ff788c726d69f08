//! Asks the allocator for a task's image, and waits until the store has it.

use super::{Pulls, process::StoreAccess};
use crate::link::{connection, puller::Failure};
use headroom_agent_core::failure::{FailureCause, StartFailure};
use headroom_agent_runtime::{
    containers::{ContainerSpec, ImageSpec},
    inputs::RETRY,
};
use headroom_client::Allocators;
use headroom_proto::{
    images::sha256_in,
    v1::{self as wire, await_image_response::State, node_images_client::NodeImagesClient},
};
use headroom_server::store::{STALL_TIMEOUT, StoreError};
use std::time::Instant;
use tokio::time::{sleep, timeout};
use tonic::{Code, Status, transport::Channel};

/// The answers of an allocator that does not know the task.
const REFUSALS: [Code; 3] = [Code::PermissionDenied, Code::NotFound, Code::InvalidArgument];

/// An image that the store has.
pub(super) struct Stored {
    pub(super) sha256: String,
    pub(super) access: StoreAccess,
}

impl Pulls {
    /// `None`: the node has to pull it from its registry. `notices` gets what the task's owner should know.
    pub(super) async fn await_image(
        &self,
        spec: &ContainerSpec,
        image: &ImageSpec,
        progress: impl Fn(wire::PullProgress),
        notices: &mut Vec<String>,
    ) -> Result<Option<Stored>, Failure> {
        let mut reference = image.reference.clone();
        let mut connection = None;
        let mut first_failure = None;
        loop {
            let login = image.login.clone();
            let request = wire::AwaitImageRequest {
                framework_id: spec.framework.clone(),
                agent_id: spec.agent.clone(),
                user: spec.user_name().cloned().unwrap_or_default(),
                image: Some(wire::SandboxImage {
                    reference: reference.clone(),
                    login,
                    ..Default::default()
                }),
            };
            let (answer, allocators) = match self.ask(&mut connection, request).await {
                Ok(answered) => answered,
                Err(StoreError::Call(status)) if REFUSALS.contains(&status.code()) => {
                    return Ok(None);
                }
                // That is long enough for a restart or a failover.
                Err(_)
                    if first_failure.get_or_insert_with(Instant::now).elapsed() < STALL_TIMEOUT =>
                {
                    sleep(RETRY).await;
                    continue;
                }
                Err(_) => return Ok(None),
            };
            first_failure = None;
            let wire::AwaitImageResponse { sha256, owner_key, state, .. } = answer;
            match state {
                Some(State::Copying(copied)) => progress(copied),
                Some(State::IsStored(_)) => {
                    let access = StoreAccess { allocators, owner_key, ticket: Vec::new() };
                    return Ok(Some(Stored { sha256, access }));
                }
                Some(State::Failure(failure)) if !failure.is_store_problem => {
                    let cause = failure.is_temporary.then_some(FailureCause::InputUnavailable);
                    return Err(StartFailure { cause, message: failure.problem }.into());
                }
                Some(State::Failure(failure)) => {
                    notices
                        .push(format!("each node pulls the image by itself: {}", failure.problem));
                    return Ok(None);
                }
                None => return Ok(None),
            }
            if sha256_in(&reference).is_none() {
                reference = format!("{reference}@sha256:{sha256}");
            }
        }
    }

    /// A connection that has failed is not kept.
    async fn ask(
        &self,
        connection: &mut Option<(Channel, Allocators)>,
        request: wire::AwaitImageRequest,
    ) -> Result<(wire::AwaitImageResponse, Allocators), StoreError> {
        let (channel, allocators) = match connection.take() {
            Some(open) => open,
            None => {
                let allocators = connection::allocators(&self.layout, self.allocators.as_ref())?;
                (connection::connect(&allocators, true).await?, allocators)
            }
        };
        let mut client = NodeImagesClient::new(channel.clone());
        let answer = timeout(STALL_TIMEOUT, client.await_image(request)).await;
        let answer = answer
            .unwrap_or_else(|_| Err(Status::unavailable("it is silent")))
            .map_err(Box::new)?;
        *connection = Some((channel, allocators.clone()));
        Ok((answer.into_inner(), allocators))
    }
}
