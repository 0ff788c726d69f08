//! Who may use a pool: its job's owner, and the workers that show its ticket.

use super::{Pool, Pools};
use axum::{
    RequestPartsExt as _,
    extract::{FromRequestParts, Path},
    http::request::Parts,
};
use headroom_allocator_api::jobs::http::Error;
use headroom_allocator_service::access::rights::Rights;
use headroom_tls::Fingerprint;
use std::sync::Arc;
use tonic::Status;

const TICKET_HEADER: &str = "x-worker-ticket";

/// The pool whose ticket a request has. Its body is read afterwards.
pub(super) struct OwnPool(pub(super) Arc<Pool>);

impl FromRequestParts<Pools> for OwnPool {
    type Rejection = Error;

    async fn from_request_parts(parts: &mut Parts, pools: &Pools) -> Result<Self, Error> {
        let wrong = || Status::permission_denied("this is not the ticket of a live job");
        let Path(number) = parts.extract::<Path<u64>>().await.map_err(|_| wrong())?;
        let shown = parts.headers.get(TICKET_HEADER).ok_or_else(wrong)?;
        let pool = pools.find(number).await.map_err(|absence| match Status::from(absence) {
            status if status.code() == tonic::Code::NotFound => wrong(),
            status => status,
        })?;
        // Hashes are compared, so that the time for that tells nothing.
        let own = pool.job.ticket.as_ref().map(|ticket| Fingerprint::of(ticket.as_bytes()));
        if own == Some(Fingerprint::of(shown.as_bytes())) {
            Ok(Self(pool))
        } else {
            Err(wrong().into())
        }
    }
}

/// A call runs any code as the job's user.
pub(super) fn check_owner(rights: &Rights, pool: &Pool) -> Result<(), Status> {
    let summary = &pool.job.summary;
    let is_own = rights.viewer("").has_submitted(summary);
    if rights.are_all() || is_own && rights.principal.reaches(pool.job.lineage) {
        return Ok(());
    }
    Err(Status::permission_denied(format!("the calls of {} are {}'s", summary.name, summary.owner)))
}
