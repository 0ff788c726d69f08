//! `/files/browse`, `/files/read`, `/files/download` and `/files/debug`.

use super::{Parameters, json_response, to_json};
use crate::operator::{authorization::Api, files::FileError};
use axum::{
    body::Body,
    extract::Query,
    http::{StatusCode, header},
    response::{IntoResponse as _, Response},
};
use headroom_allocator_service::convert::refusal::refuse;
use headroom_proto::mesos::files::{self as wire, NO_PATH, header_safe_name, parse_number};
use serde::Deserialize;
use serde_json::json;

/// Selects a part of a file. Numbers are strings here, so that errors can have Mesos' wording.
#[derive(Debug, Default, Deserialize)]
pub(super) struct FileQuery {
    path: Option<String>,
    offset: Option<String>,
    length: Option<String>,
}

impl FileQuery {
    fn path(&self) -> Result<&str, Box<Response>> {
        let path = self.path.as_deref().filter(|path| !path.is_empty());
        path.ok_or_else(|| refuse(StatusCode::BAD_REQUEST, NO_PATH))
    }
}

pub(in crate::operator) fn refused(error: &FileError) -> Box<Response> {
    let code = match error {
        FileError::NotFound => StatusCode::NOT_FOUND,
        FileError::NoFile(_) => StatusCode::BAD_REQUEST,
        FileError::Unreadable { .. } => StatusCode::INTERNAL_SERVER_ERROR,
    };
    refuse(code, error.to_string())
}

/// Lists a directory. The result is always empty, because the log is the only file.
pub(super) async fn browse(
    Api(api): Api,
    Query(parameters): Query<Parameters>,
    Query(query): Query<FileQuery>,
) -> Response {
    let found = query.path().and_then(|path| api.0.files.find(path).map_err(|e| refused(&e)));
    found.map_or_else(|refusal| *refusal, |_| json_response(to_json(&[(); 0]), &parameters))
}

pub(super) async fn read(
    Api(api): Api,
    Query(parameters): Query<Parameters>,
    Query(query): Query<FileQuery>,
) -> Response {
    let chunk = async {
        let (path, wrong) = (query.path()?, |why| refuse(StatusCode::BAD_REQUEST, why));
        let offset = parse_number("offset", query.offset.as_deref()).map_err(wrong)?;
        let length = parse_number("length", query.length.as_deref()).map_err(wrong)?;
        // Without an offset, or with -1, the client asks for the size.
        let length = if offset.is_none() { Some(0) } else { length };
        let read = api.0.files.read(path, offset.unwrap_or(0), length).await;
        let (size, data) = read.map_err(|error| refused(&error))?;
        let offset = offset.unwrap_or(size);
        let data = wire::text_chunk(data, offset, size);
        Ok::<_, Box<Response>>(json!({ "data": data, "offset": offset }))
    };
    chunk.await.map_or_else(|refusal| *refusal, |chunk| json_response(to_json(&chunk), &parameters))
}

pub(super) async fn download(Api(api): Api, Query(query): Query<FileQuery>) -> Response {
    let opened = async {
        let path = query.path()?;
        let opened = api.0.files.open(path).await.map_err(|error| refused(&error))?;
        let at = api.0.files.find(path).map_err(|error| refused(&error))?;
        Ok::<_, Box<Response>>((
            opened,
            header_safe_name(&at.file_name().unwrap_or_default().to_string_lossy()),
        ))
    };
    let (opened, name) = match opened.await {
        Ok(opened) => opened,
        Err(refusal) => return *refusal,
    };
    let headers = [
        (header::CONTENT_TYPE, "text/plain".to_owned()),
        (header::CONTENT_LENGTH, opened.size.to_string()),
        (header::CONTENT_DISPOSITION, format!("attachment; filename={name}")),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff".to_owned()),
    ];
    (headers, Body::from_stream(opened.pieces())).into_response()
}

pub(super) async fn debug(Api(api): Api, Query(parameters): Query<Parameters>) -> Response {
    json_response(to_json(&api.0.files.attached()), &parameters)
}
