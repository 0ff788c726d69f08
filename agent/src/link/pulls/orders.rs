//! Carries out the allocator's orders to resolve a tag, and to copy an image into the store.

use super::{
    Pulls, node_image,
    process::{Done, StoreAccess, temporary},
};
use crate::link::puller::{Failure, Work};
use headroom_agent_cgroups::Class;
use headroom_agent_core::failure::StartFailure;
use headroom_client::Allocators;
use headroom_linux::mutex::lock;
use headroom_proto::v1::{self as wire, agent_message::Message as Up};
use prost::Message as _;
use std::{sync::Arc, time::Duration};
use tokio::{sync::mpsc, time::timeout};
use tracing::info;

/// The allocator waits a little longer.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(20);
/// The store waits for a minute for the next bytes, and a silent connection has to be replaced before that.
const MAX_STALL_MS: u64 = 25_000;

async fn answer(
    request_id: u64,
    outcome: Result<Done, Failure>,
    up: &mpsc::Sender<wire::AgentMessage>,
) {
    let answer = match outcome {
        Ok(Done { text, blobs }) => {
            wire::ResolvedImage { sha256: text, blobs, ..Default::default() }
        }
        Err(Failure { start_failure, is_unreachable, is_store_problem, retry_after_ms }) => {
            let StartFailure { cause, message } = StartFailure::decode(&start_failure);
            wire::ResolvedImage {
                problem: message,
                is_temporary: cause.is_some(),
                is_unreachable,
                is_store_problem,
                retry_after_ms,
                ..Default::default()
            }
        }
    };
    let chunk = wire::FileChunk { request_id, data: answer.encode_to_vec(), ..Default::default() };
    let _ = up.send(wire::AgentMessage { message: Some(Up::FileChunk(chunk)) }).await;
}

impl Pulls {
    /// Somebody waits for that, and it is little work, so it does not count as lent.
    pub(in crate::link) async fn resolve(
        self: Arc<Self>,
        request: wire::ResolveImage,
        up: mpsc::Sender<wire::AgentMessage>,
    ) {
        let image = request.image.unwrap_or_default();
        let resolving = async {
            let _turn = self.resolvers.acquire().await;
            let order = self.order(&image.reference, &image.login, Work::Resolve)?;
            self.run(Class::Guaranteed, &order, None, drop).await
        };
        let outcome = timeout(RESOLVE_TIMEOUT, resolving).await.unwrap_or_else(|_| {
            let problem = format!(
                "the registry has not answered in {} s; check that the nodes reach it",
                RESOLVE_TIMEOUT.as_secs()
            );
            Err(Failure { is_unreachable: true, ..temporary(problem).into() })
        });
        answer(request.request_id, outcome, &up).await;
    }

    pub(in crate::link) async fn copy(
        self: Arc<Self>,
        request: wire::CopyImage,
        allocators: Allocators,
        up: mpsc::Sender<wire::AgentMessage>,
    ) {
        let wire::CopyImage {
            request_id, image, architectures, ticket, owner_key, is_lent, ..
        } = request;
        let image = image.unwrap_or_default();
        let store = StoreAccess { allocators, owner_key, ticket };
        let report = |progress| {
            let copy = node_image(&image.reference, &store.owner_key, Some(progress));
            lock(&self.copies).extend(copy.map(|copy| (request_id, copy)));
        };
        let copying = async {
            let _turn = self.copiers.acquire().await;
            info!(image = image.reference, "copying an image into the store");
            let mut order =
                self.order(&image.reference, &image.login, Work::Copy(architectures))?;
            order.fetch.stall_ms = order.fetch.stall_ms.min(MAX_STALL_MS);
            let class = if is_lent { Class::Revocable } else { Class::Guaranteed };
            self.run(class, &order, Some(&store), report).await
        };
        tokio::select! {
            outcome = copying => answer(request_id, outcome, &up).await,
            () = up.closed() => {}
        }
        lock(&self.copies).remove(&request_id);
    }
}
