//! `/files/browse`, `/files/read` and `/files/download`: what tasks have in their sandboxes.

use super::{
    listing::Names,
    response,
    sandbox::{SandboxError, SandboxPath},
};
use axum::{
    Router,
    body::Body,
    extract::{Extension, Query, State},
    http::{StatusCode, header},
    response::{IntoResponse, Response},
    routing::any,
};
use headroom_agent_runtime::containers::Layout;
use headroom_authorization::Principal;
use headroom_proto::mesos::files::{
    MAX_READ_BYTES, NO_PATH, header_safe_name, parse_number, text_chunk,
};
use headroom_server::file::read_at;
use nix::sys::stat::FileStat;
use serde::{Deserialize, Serialize};
use std::{
    fs::File,
    io::{self, Read as _},
};
use tokio::{sync::mpsc, task::spawn_blocking};
use tokio_stream::wrappers::ReceiverStream;

/// A download goes out in pieces of this size, two of them in memory.
const PIECE_BYTES: usize = 64 << 10;

pub(super) fn router(layout: Layout) -> Router {
    Router::new()
        .route("/files/browse", any(browse))
        .route("/files/read", any(read))
        .route("/files/download", any(download))
        .with_state(layout)
}

/// A request's parameters. Numbers are texts here, for errors in Mesos' words.
#[derive(Debug, Default, Deserialize)]
struct Asked {
    path: Option<String>,
    offset: Option<String>,
    length: Option<String>,
    jsonp: Option<String>,
}

impl Asked {
    fn path(&self) -> Result<String, SandboxError> {
        let path = self.path.clone().filter(|path| !path.is_empty());
        path.ok_or_else(|| SandboxError::Invalid(NO_PATH.to_owned()))
    }
}

#[derive(Serialize)]
struct Piece {
    data: String,
    offset: u64,
}

async fn browse(
    State(layout): State<Layout>,
    Extension(principal): Extension<Principal>,
    Query(asked): Query<Asked>,
) -> Result<Response, SandboxError> {
    let path = asked.path()?;
    let listed = off_thread(move || {
        let entries = SandboxPath::find(&layout, &path, &principal)?.entries()?;
        let mut names = Names::default();
        let above = path.trim_end_matches('/');
        let info =
            |(name, found): (String, FileStat)| names.info(format!("{above}/{name}"), &found);
        Ok(entries.into_iter().map(info).collect::<Vec<_>>())
    });
    Ok(response::json(&listed.await?, asked.jsonp.as_deref()))
}

async fn read(
    State(layout): State<Layout>,
    Extension(principal): Extension<Principal>,
    Query(asked): Query<Asked>,
) -> Result<Response, SandboxError> {
    let path = asked.path()?;
    let number = |name, text: &Option<String>| {
        parse_number(name, text.as_deref().map(str::trim)).map_err(SandboxError::Invalid)
    };
    let (offset, length) = (number("offset", &asked.offset)?, number("length", &asked.length)?);
    let piece = off_thread(move || {
        let (file, size) = SandboxPath::find(&layout, &path, &principal)?.file("read")?;
        // Nothing said, or -1: how long is it?
        let Some(offset) = offset else { return Ok(Piece { data: String::new(), offset: size }) };
        let length = length.unwrap_or(u64::MAX).min(size.saturating_sub(offset));
        let data = read_at(&file, offset, length.min(MAX_READ_BYTES))
            .map_err(|error| SandboxError::Invalid(format!("Failed to read '{path}': {error}.")))?;
        Ok(Piece { data: text_chunk(data, offset, size), offset })
    });
    Ok(response::json(&piece.await?, asked.jsonp.as_deref()))
}

async fn download(
    State(layout): State<Layout>,
    Extension(principal): Extension<Principal>,
    Query(asked): Query<Asked>,
) -> Result<Response, SandboxError> {
    let path = asked.path()?;
    let name = path.trim_end_matches('/').rsplit('/').next().unwrap_or_default().to_owned();
    let opened =
        off_thread(move || SandboxPath::find(&layout, &path, &principal)?.file("download"));
    let (file, size) = opened.await?;
    let headers = [
        (header::CONTENT_TYPE, media_type(&name).to_owned()),
        (header::CONTENT_LENGTH, size.to_string()),
        (header::CONTENT_DISPOSITION, format!("attachment; filename={}", header_safe_name(&name))),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff".to_owned()),
    ];
    Ok((headers, Body::from_stream(pieces(file, size))).into_response())
}

/// The file in pieces, read as the other side takes them.
fn pieces(file: File, size: u64) -> ReceiverStream<io::Result<Vec<u8>>> {
    let (sender, receiver) = mpsc::channel(1);
    spawn_blocking(move || {
        let mut rest = file.take(size);
        loop {
            let mut piece = Vec::new();
            let read = rest.by_ref().take(PIECE_BYTES as u64).read_to_end(&mut piece);
            if matches!(read, Ok(0)) || sender.blocking_send(read.map(|_| piece)).is_err() {
                return;
            }
        }
    });
    ReceiverStream::new(receiver)
}

/// Runs what waits for the disk where it holds up nobody, and makes answers of what goes wrong.
async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, SandboxError> + Send + 'static,
) -> Result<T, SandboxError> {
    spawn_blocking(work).await.unwrap_or(Err(SandboxError::Stopping))
}

impl IntoResponse for SandboxError {
    fn into_response(self) -> Response {
        let status = match &self {
            Self::NotFound => StatusCode::NOT_FOUND,
            Self::Denied(_) => StatusCode::FORBIDDEN,
            Self::Invalid(_) => StatusCode::BAD_REQUEST,
            Self::System { .. } | Self::Stopping => StatusCode::INTERNAL_SERVER_ERROR,
        };
        response::plain(status, &self.to_string())
    }
}

/// By the name's end; only what no browser runs.
fn media_type(name: &str) -> &'static str {
    match name.rsplit_once('.').map(|(_, end)| end) {
        Some("txt" | "log") => "text/plain",
        Some("json") => "application/json",
        Some("gz" | "tgz") => "application/gzip",
        Some("tar") => "application/x-tar",
        Some("zip") => "application/zip",
        Some("png") => "image/png",
        Some("pdf") => "application/pdf",
        _ => "application/octet-stream",
    }
}
