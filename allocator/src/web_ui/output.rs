//! A task's output: its end first, then what follows.

use super::{
    Page,
    requests::{ApiError, with},
};
use crate::{agents::FileError, rights::Rights};
use axum::{
    extract::{Extension, Query, State},
    http::header,
    response::{IntoResponse as _, Response},
};
use headroom_allocator_core::ids::AgentId;
use headroom_proto::v1::{self, operator_server::Operator as _};
use serde::Deserialize;
use std::sync::Arc;
use tonic::Status;

/// The first answer begins so many bytes before the end of the output.
const TAIL_BYTES: u64 = 32 << 10;
/// An answer has at most this many bytes.
const PIECE_BYTES: u32 = 128 << 10;
/// The end is searched to this many bytes.
const EXACT_BYTES: u64 = 4 << 10;

#[derive(Clone, Debug, Deserialize)]
pub(super) struct Params {
    task: String,
    framework: String,
    /// `stdout` or `stderr`.
    file: String,
    /// Where the last answer ended. Absent: the end of what there is now.
    from: Option<u64>,
}

/// The bytes as they are. Headers say where the next ones begin, and whether there will be any.
pub(super) async fn answer(
    State(page): State<Arc<Page>>,
    Extension(rights): Extension<Rights>,
    Query(params): Query<Params>,
) -> Result<Response, ApiError> {
    let read = |offset, max_bytes| {
        let request = v1::ReadLogRequest {
            task_id: params.task.clone(),
            framework_id: params.framework.clone(),
            file: params.file.clone(),
            offset,
            max_bytes,
            ..v1::ReadLogRequest::default()
        };
        page.operator.read_log(with(&rights, request))
    };
    let from = match params.from {
        Some(from) => from,
        // Also refuses whoever may not read it.
        None if read(0, 1).await?.into_inner().data.is_empty() => 0,
        None => tail(&page, &rights, &params).await?,
    };
    let v1::ReadLogResponse { data, next_offset, ended } =
        read(from, PIECE_BYTES).await?.into_inner();
    let begin = next_offset.saturating_sub(data.len() as u64);
    let headers = [
        (header::CONTENT_TYPE.as_str(), "application/octet-stream".to_owned()),
        (header::CACHE_CONTROL.as_str(), "no-store".to_owned()),
        (header::X_CONTENT_TYPE_OPTIONS.as_str(), "nosniff".to_owned()),
        ("x-begin", begin.to_string()),
        ("x-next", next_offset.to_string()),
        ("x-ended", ended.to_string()),
    ];
    Ok((headers, data).into_response())
}

/// Where the last [`TAIL_BYTES`] begin. Agents do not tell how long an output is, so its end is
/// searched.
async fn tail(page: &Page, rights: &Rights, params: &Params) -> Result<u64, ApiError> {
    let Params { task, framework, file, .. } = params.clone();
    let question =
        v1::FindTaskRequest { task_id: task.clone(), framework_id: framework.clone(), wait_ms: 0 };
    let found = page.operator.find_task(with(rights, question)).await?.into_inner().task;
    let agent = found.and_then(|task| task.agent_id.parse::<AgentId>().ok());
    let agent = agent.ok_or_else(|| ApiError::unknown("the task has not started"))?;
    let has = async |offset| -> Result<bool, FileError> {
        let wanted = v1::ReadFile {
            framework_id: framework.clone(),
            task_id: task.clone(),
            file: file.clone(),
            offset,
            max_bytes: 1,
            ..v1::ReadFile::default()
        };
        Ok(!page.directory.read(agent, wanted).await?.data.is_empty())
    };
    let (mut before, mut after) = (0, TAIL_BYTES);
    while has(after).await.map_err(Status::from)? {
        (before, after) = (after, after * 2);
    }
    while after - before > EXACT_BYTES {
        let middle = before.midpoint(after);
        match has(middle).await.map_err(Status::from)? {
            true => before = middle,
            false => after = middle,
        }
    }
    Ok(before.saturating_sub(TAIL_BYTES))
}
