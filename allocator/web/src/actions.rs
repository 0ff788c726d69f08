//! What operators change in the web UI, by the methods that the command line calls. Jobs change by the job API.

use super::{
    Page,
    requests::{ApiError, with},
};
use axum::{
    Json,
    extract::{Extension, State},
    http::StatusCode,
};
use headroom_allocator_service::access::rights::Rights;
use headroom_proto::v1::{self, operator_server::Operator as _};
use serde::Deserialize;
use std::sync::Arc;

#[derive(Debug, Deserialize)]
pub(super) struct Switch {
    on: bool,
}

#[derive(Debug, Deserialize)]
pub(super) struct Node {
    id: String,
}

/// The cluster's switch.
pub(super) async fn set_lending(
    State(page): State<Arc<Page>>,
    Extension(rights): Extension<Rights>,
    Json(Switch { on }): Json<Switch>,
) -> Result<StatusCode, ApiError> {
    let mode = if on { v1::LendingMode::On } else { v1::LendingMode::Off };
    let switch = v1::SetLendingRequest { mode: mode.into(), scope: None };
    page.operator.set_lending(with(&rights, switch)).await?;
    Ok(done(&page))
}

pub(super) async fn drain(
    State(page): State<Arc<Page>>,
    Extension(rights): Extension<Rights>,
    Json(Node { id }): Json<Node>,
) -> Result<StatusCode, ApiError> {
    let request = v1::DrainAgentRequest { agent_id: id, drain: None };
    page.operator.drain_agent(with(&rights, request)).await?;
    Ok(done(&page))
}

pub(super) async fn reactivate(
    State(page): State<Arc<Page>>,
    Extension(rights): Extension<Rights>,
    Json(Node { id }): Json<Node>,
) -> Result<StatusCode, ApiError> {
    let request = v1::ReactivateAgentRequest { agent_id: id };
    page.operator.reactivate_agent(with(&rights, request)).await?;
    Ok(done(&page))
}

fn done(page: &Page) -> StatusCode {
    page.live.hurry();
    StatusCode::NO_CONTENT
}
