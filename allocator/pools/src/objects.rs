//! Large arguments and results. They are input files in the store, which stay while a queue names them.

use super::{
    Pool, Pools,
    access::{OwnPool, check_owner},
};
use axum::{
    Extension, Json,
    body::Body,
    extract::{Path, Query, Request, State},
    http::StatusCode,
    response::{IntoResponse as _, Response},
};
use headroom_allocator_api::jobs::http::{Error, file_of};
use headroom_allocator_service::access::rights::Rights;
use headroom_server::store::ObjectId;
use serde::Deserialize;
use serde_json::json;
use std::{collections::BTreeSet, sync::Arc};
use tokio_stream::StreamExt as _;
use tonic::{Code, Status};

#[derive(Debug, Deserialize)]
pub(super) struct Named {
    uri: String,
}

fn id_of(uri: &str) -> Result<ObjectId, Status> {
    let id = ObjectId::of_uri(uri).and_then(Result::ok);
    id.ok_or_else(|| Status::invalid_argument(format!("{uri:?} is no file of the store")))
}

/// Those that the store lacks. Only an operator may name the files of another user than the job's owner.
pub(super) async fn missing(
    pools: &Pools,
    pool: &Pool,
    is_operator: bool,
    uris: BTreeSet<&String>,
) -> Result<Vec<String>, Status> {
    let own_key = ObjectId::key_of(&pool.job.summary.owner);
    let mut missing = Vec::new();
    for uri in uris {
        let id = id_of(uri)?;
        if id.owner_key() != own_key && !is_operator {
            return Err(Status::permission_denied(format!("{uri} is another user's file")));
        }
        if !pools.store.has(&id).await? {
            missing.push(uri.clone());
        }
    }
    Ok(missing)
}

/// For the errors that Python has to tell from an allocator that is away.
fn refusal(code: StatusCode, status: &Status) -> Response {
    (code, Json(json!({ "error": status.message() }))).into_response()
}

/// Answers 410 if the store has lost the object.
async fn send(pools: &Pools, pool: &Arc<Pool>, uri: String) -> Result<Response, Error> {
    let id = id_of(&uri)?;
    if !pools.change(pool, move |state| state.queue.names(&uri)).await? {
        return Err(Status::not_found("no call of this job names that object any more").into());
    }
    match pools.store.send_input(&id, false).await {
        Ok(chunks) => {
            Ok(Body::from_stream(chunks.map(|chunk| chunk.map(|chunk| chunk.data))).into_response())
        }
        Err(status) if matches!(status.code(), Code::NotFound | Code::DataLoss) => {
            Ok(refusal(StatusCode::GONE, &status))
        }
        Err(status) => Err(status.into()),
    }
}

pub(super) async fn for_client(
    State(pools): State<Pools>,
    Extension(rights): Extension<Rights>,
    Path(number): Path<u64>,
    Query(Named { uri }): Query<Named>,
) -> Result<Response, Error> {
    let pool = pools.find(number).await.map_err(Status::from)?;
    check_owner(&rights, &pool)?;
    send(&pools, &pool, uri).await
}

pub(super) async fn for_worker(
    State(pools): State<Pools>,
    OwnPool(pool): OwnPool,
    Query(Named { uri }): Query<Named>,
) -> Result<Response, Error> {
    send(&pools, &pool, uri).await
}

/// Answers 507 if the store has no space.
pub(super) async fn put(
    State(pools): State<Pools>,
    OwnPool(pool): OwnPool,
    request: Request,
) -> Result<Response, Error> {
    let (size_bytes, chunks) = file_of(request)?;
    match pools.store.upload_for(&pool.job.summary.owner, size_bytes, chunks).await {
        Ok(id) => Ok(Json(json!({ "uri": id.uri() })).into_response()),
        Err(status) if status.code() == Code::ResourceExhausted => {
            Ok(refusal(StatusCode::INSUFFICIENT_STORAGE, &status))
        }
        Err(status) => Err(status.into()),
    }
}
