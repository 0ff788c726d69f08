//! A task's output and files: the end of one, a search, a download, and the list of a directory.

use super::{
    Page,
    requests::{ApiError, to_json},
};
use axum::{
    Json,
    body::Body,
    extract::{FromRequestParts, Query},
    http::{HeaderName, header, request::Parts},
    response::{IntoResponse as _, Response},
};
use headroom_allocator_api::operator::logs::{MAX_LOG_BYTES, TaskFile};
use headroom_allocator_service::access::rights::Rights;
use headroom_proto::{mesos::files::header_safe_name, v1};
use memchr::memmem;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::{StreamExt as _, wrappers::ReceiverStream};
use tonic::Status;

/// The first answer begins so many bytes before the end of the output.
const TAIL_BYTES: u64 = 32 << 10;
/// An answer has at most this many bytes.
const PIECE_BYTES: u32 = 128 << 10;
/// The end is searched to this many bytes.
const EXACT_BYTES: u64 = 4 << 10;
/// One call of a search ends at either of these. The next one goes on there.
const MAX_SEARCHED_BYTES: u64 = 32 << 20;
const MAX_MATCHES: usize = 200;
const MAX_SEARCH_BYTES: usize = 1_024;
/// Shown on each side of a match, within its line.
const CONTEXT_BYTES: usize = 200;

/// Whatever a task has written, no browser renders or runs it.
const INERT: [(HeaderName, &str); 4] = [
    (header::CONTENT_TYPE, "application/octet-stream"),
    (header::CACHE_CONTROL, "no-store"),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::CONTENT_SECURITY_POLICY, "sandbox; default-src 'none'"),
];

#[derive(Clone, Debug, Deserialize)]
struct Params {
    task: String,
    framework: String,
    /// Empty: the latest.
    #[serde(default)]
    start: String,
    /// `stdout`, `stderr`, or a path in the sandbox.
    #[serde(default)]
    file: String,
    /// Where the last answer ended.
    from: Option<u64>,
    #[serde(default)]
    search: String,
}

/// The file that a request names, if its caller may read it.
pub(super) struct Opened(TaskFile, Params);

impl FromRequestParts<Arc<Page>> for Opened {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, page: &Arc<Page>) -> Result<Self, ApiError> {
        let query = Query::<Params>::try_from_uri(&parts.uri);
        let Query(params) = query.map_err(|error| Status::invalid_argument(error.body_text()))?;
        let rights =
            parts.extensions.get::<Rights>().ok_or_else(|| Status::permission_denied(""))?;
        let Params { task: task_id, framework: framework_id, start: start_id, file, .. } =
            params.clone();
        let request =
            v1::ReadLogRequest { task_id, framework_id, start_id, file, ..Default::default() };
        Ok(Self(page.operator.open_file(rights, request).await?, params))
    }
}

/// The bytes as they are, without `from` the last ones. Headers say where the next ones begin, and whether there will
/// be any.
pub(super) async fn piece(Opened(file, params): Opened) -> Result<Response, ApiError> {
    let from = match params.from {
        Some(from) => from,
        None => tail(&file).await?,
    };
    let v1::FileChunk { data, next_offset, ended, .. } = file.read(from, PIECE_BYTES).await?;
    let headers = [
        ("x-begin", next_offset.saturating_sub(data.len() as u64).to_string()),
        ("x-next", next_offset.to_string()),
        ("x-ended", ended.to_string()),
    ];
    Ok((INERT, headers, data).into_response())
}

/// Where the last [`TAIL_BYTES`] begin. Agents do not tell how long an output is, so its end is searched.
async fn tail(file: &TaskFile) -> Result<u64, Status> {
    let has = async |offset| Ok::<_, Status>(!file.read(offset, 1).await?.data.is_empty());
    let (mut before, mut after) = (0, TAIL_BYTES);
    while after < 1 << 62 && has(after).await? {
        (before, after) = (after, after * 2);
    }
    while after - before > EXACT_BYTES {
        let middle = before.midpoint(after);
        match has(middle).await? {
            true => before = middle,
            false => after = middle,
        }
    }
    Ok(before.saturating_sub(TAIL_BYTES))
}

fn is_last(chunk: &v1::FileChunk) -> bool {
    chunk.data.len() < MAX_LOG_BYTES as usize
}

/// As fast as the browser takes it, up to the file's present end.
pub(super) async fn download(Opened(file, params): Opened) -> Result<Response, ApiError> {
    let (mut chunk, (sender, chunks)) = (file.read(0, MAX_LOG_BYTES).await?, mpsc::channel(1));
    tokio::spawn(async move {
        loop {
            let (is_last, offset) = (is_last(&chunk), chunk.next_offset);
            if sender.send(Ok(chunk.data)).await.is_err() || is_last {
                return;
            }
            match file.read(offset, MAX_LOG_BYTES).await {
                Ok(next) => chunk = next,
                // The connection breaks, so nobody takes a part for the whole.
                Err(status) => return drop(sender.send(Err(status)).await),
            }
        }
    });
    let name = header_safe_name(params.file.rsplit('/').next().unwrap_or_default());
    let saved = [(header::CONTENT_DISPOSITION, format!("attachment; filename={name}"))];
    Ok((INERT, saved, Body::from_stream(ReceiverStream::new(chunks))).into_response())
}

/// A stored result, as a tar archive.
pub(super) async fn result(Opened(file, params): Opened) -> Result<Response, ApiError> {
    let data = file.stored_result().await?.map(|chunk| chunk.map(|chunk| chunk.data));
    let name = header_safe_name(params.file.rsplit('/').next().unwrap_or_default());
    let saved = [(header::CONTENT_DISPOSITION, format!("attachment; filename={name}.tar"))];
    Ok((INERT, saved, Body::from_stream(data)).into_response())
}

/// With the stored results, which are all that is left when the node is gone.
pub(super) async fn list(Opened(directory, _): Opened) -> Result<Json<Value>, ApiError> {
    let results = directory.stored_results().await?;
    let results: Vec<_> =
        results.iter().map(|it| json!({ "name": it.path, "size_bytes": it.bytes })).collect();
    let (v1::FileChunk { entries, ended, .. }, problem) = match directory.list().await {
        Err(status) if !results.is_empty() => {
            (v1::FileChunk::default(), Some(status.message().to_owned()))
        }
        listed => (listed?, None),
    };
    let entries: Value = entries.iter().map(to_json).collect();
    Ok(Json(json!({ "entries": entries, "is_all": ended, "results": results, "problem": problem })))
}

#[derive(Debug, Default, Serialize)]
pub(super) struct Matches {
    /// The offset of each, and the text around it.
    matches: Vec<(u64, String)>,
    /// Where the search goes on. `None`: it has reached the end.
    next: Option<u64>,
}

impl Matches {
    /// Searches `data`, which begins at `begin`, for a text in lower case. Returns how many bytes are done with. The
    /// rest may have the beginning of a match or of its context.
    fn add(&mut self, data: &[u8], begin: u64, text: &[u8], is_last: bool) -> usize {
        let lower = data.to_ascii_lowercase();
        let end = data.len().saturating_sub(if is_last { 0 } else { text.len() + CONTEXT_BYTES });
        let mut done = 0;
        while self.matches.len() < MAX_MATCHES {
            let found =
                memmem::find(&lower[done..], text).map(|at| done + at).filter(|at| *at < end);
            let Some(at) = found else {
                return done.max(end.saturating_sub(if is_last { 0 } else { CONTEXT_BYTES }));
            };
            let is_in_line = |byte: &&u8| **byte != b'\n';
            let before =
                data[done..at].iter().rev().take(CONTEXT_BYTES).take_while(is_in_line).count();
            let after = data[at + text.len()..].iter().take(CONTEXT_BYTES).take_while(is_in_line);
            done = at + text.len() + after.count();
            let shown = String::from_utf8_lossy(&data[at - before..done]).into_owned();
            self.matches.push((begin + at as u64, shown));
        }
        done
    }
}

/// ASCII letters match in either case.
pub(super) async fn search(Opened(file, params): Opened) -> Result<Json<Matches>, ApiError> {
    if !(1..=MAX_SEARCH_BYTES).contains(&params.search.len()) {
        let problem = format!("search for a text of 1 to {MAX_SEARCH_BYTES} bytes");
        return Err(Status::invalid_argument(problem).into());
    }
    let (text, from) = (params.search.to_ascii_lowercase(), params.from.unwrap_or(0));
    let mut found = Matches { next: Some(from), ..Matches::default() };
    while let Some(offset) =
        found.next.filter(|offset| offset.saturating_sub(from) < MAX_SEARCHED_BYTES)
        && found.matches.len() < MAX_MATCHES
    {
        let chunk = file.read(offset, MAX_LOG_BYTES).await?;
        let begin = chunk.next_offset.saturating_sub(chunk.data.len() as u64);
        let done = found.add(&chunk.data, begin, text.as_bytes(), is_last(&chunk));
        found.next = (!is_last(&chunk) || done < chunk.data.len()).then_some(begin + done as u64);
    }
    Ok(Json(found))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_search_in_chunks_finds_each_line_once(
            lines in prop::collection::vec("[xy]{0,90}(Error)?[xy]{0,90}", 0..60),
            size in 700_usize..2_000,
        ) {
            let (all, mut found, mut offset) = (lines.join("\n"), Matches::default(), 0);
            while offset < all.len() {
                let chunk = &all.as_bytes()[offset..all.len().min(offset + size)];
                offset += found.add(chunk, offset as u64, b"error", chunk.len() < size);
            }
            let expected: Vec<_> = lines.iter().filter(|line| line.contains("Error")).collect();
            prop_assert_eq!(found.matches.iter().map(|(_, line)| line).collect::<Vec<_>>(), expected);
        }
    }
}
