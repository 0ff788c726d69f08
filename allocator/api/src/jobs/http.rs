//! The APIs of jobs and events as JSON. A request's fields come from its path, its query and its body.

use super::{JobService, MAX_SUBMISSION_BYTES};
use crate::{events::api::EventService, operator::logs::MAX_LOG_BYTES};
use axum::{
    Extension, Json, Router,
    body::{Body, Bytes},
    extract::{DefaultBodyLimit, FromRequest, RawPathParams, Request as HttpRequest, State},
    http::header,
    response::{IntoResponse, Response},
    routing::{get, post},
};
use headroom_allocator_service::{
    access::rights::Rights,
    convert::{http_status, refusal::Why},
};
use headroom_proto::{
    json,
    v1::{
        self, events_server::Events as _, jobs_server::Jobs as _, operator_server::Operator as _,
    },
};
use headroom_tls::Fingerprint;
use prost::Message;
use serde_json::{Map, Value, json};
use std::convert::Infallible;
use tokio_stream::{Stream, StreamExt as _};
use tonic::{Request, Status};

/// Maximum size of a file that one request reads.
const MAX_WHOLE_FILE_BYTES: usize = 64 << 20;

pub fn routes(service: JobService, events: EventService) -> Router {
    macro_rules! call {
        ($($method:ident).+) => {
            async |State(service): State<JobService>, Call(request)| {
                Ok::<_, Error>(Json(to_json(service.$($method).+(request).await?.get_ref())?))
            }
        };
    }
    let list_events = async move |Call(request)| {
        Ok::<_, Error>(Json(to_json(events.list_events(request).await?.get_ref())?))
    };
    Router::new()
        .route("/v1/events", get(list_events))
        .route("/v1/jobs", get(call!(list_jobs)).post(call!(submit_job)))
        .route("/v1/jobs/{job}", get(call!(get_job)).delete(call!(delete_job)))
        .route("/v1/jobs/{job}/tasks", get(call!(list_job_tasks)))
        .route("/v1/jobs/{job}/wait", get(call!(wait_job)))
        .route("/v1/jobs/{job}/watch", get(watch))
        .route("/v1/jobs/{job}/logs", get(logs))
        .route("/v1/jobs/{job}/result", get(result).delete(call!(delete_result)))
        .route("/v1/jobs/{job}/cancel", post(call!(cancel_job)))
        .route("/v1/jobs/{job}/retry", post(call!(retry_job)))
        .route("/v1/jobs/{job}/pause", post(call!(pause_job)))
        .route("/v1/jobs/{job}/update", post(call!(update_job)))
        .route("/v1/nodes", get(call!(list_job_nodes)))
        .route("/v1/queue", get(call!(operator.get_queue)))
        .route("/v1/usage", get(call!(operator.get_usage_report)))
        .route("/v1/why", get(call!(operator.why)))
        .route("/v1/inputs", post(put_input))
        .route(
            "/v1/openapi.json",
            get(([(header::CONTENT_TYPE, "application/json")], headroom_proto::OPENAPI)),
        )
        .layer(DefaultBodyLimit::max(MAX_SUBMISSION_BYTES))
        .with_state(service)
}

/// The size and the content of a file that is a request's body.
pub fn file_of(
    request: HttpRequest,
) -> Result<(u64, impl Stream<Item = Result<Bytes, Status>> + Unpin), Status> {
    let length = request.headers().get(header::CONTENT_LENGTH);
    let size_bytes = length.and_then(|length| length.to_str().ok()?.parse().ok());
    let size_bytes =
        size_bytes.ok_or_else(|| Status::invalid_argument("Content-Length is missing"))?;
    let chunks = request.into_body().into_data_stream();
    Ok((size_bytes, chunks.map(|chunk| chunk.map_err(|error| Status::aborted(error.to_string())))))
}

async fn put_input(
    State(service): State<JobService>,
    Extension(rights): Extension<Rights>,
    request: HttpRequest,
) -> Result<Json<Value>, Error> {
    let (size_bytes, chunks) = file_of(request)?;
    let header = v1::PutInputRequest { size_bytes, ..Default::default() };
    let id = service.store.upload(&rights, &header, chunks).await?;
    let id = id.ok_or_else(|| Status::invalid_argument("the file is missing"))?;
    Ok(Json(json!({ "uri": id.uri() })))
}

/// A tar archive. If it turns out to be damaged, the connection breaks.
async fn result(
    State(service): State<JobService>,
    Call(mut request): Call<v1::ResultRequest>,
) -> Result<Response, Error> {
    request.get_mut().direct = false;
    let data =
        service.read_result(request).await?.into_inner().map(|chunk| chunk.map(|chunk| chunk.data));
    let headers =
        [(header::CONTENT_TYPE, "application/x-tar"), (header::X_CONTENT_TYPE_OPTIONS, "nosniff")];
    Ok((headers, Body::from_stream(data)).into_response())
}

/// One line of JSON for each change.
async fn watch(
    State(service): State<JobService>,
    Call(request): Call<v1::GetJobRequest>,
) -> Result<Response, Error> {
    let lines = service.watch_job(request).await?.into_inner().map(|update| {
        let line = update.and_then(|update| to_json(&update));
        Ok::<_, Infallible>(format!("{}\n", line.unwrap_or_else(|status| error_json(&status))))
    });
    Ok(([(header::CONTENT_TYPE, "application/x-ndjson")], Body::from_stream(lines)).into_response())
}

/// The bytes as they are: all that the file has by now, unless the request names a part. Headers say where the next ones
/// begin, and whether there will be any.
async fn logs(
    State(service): State<JobService>,
    Call(call): Call<v1::ReadJobLogRequest>,
) -> Result<Response, Error> {
    let (rights, mut request) = (Rights::of(&call)?, call.into_inner());
    let is_whole = request.offset == 0 && request.max_bytes == 0;
    request.max_bytes = if is_whole { MAX_LOG_BYTES } else { request.max_bytes };
    let mut read = service.read_log(&rights, request.clone()).await?;
    let mut last_bytes = read.data.len();
    while is_whole && !read.ended && last_bytes >= MAX_LOG_BYTES as usize / 2 {
        if read.data.len() > MAX_WHOLE_FILE_BYTES {
            let problem = format!(
                "the file has more than {} MiB; read it in parts, with offset and max_bytes",
                MAX_WHOLE_FILE_BYTES >> 20
            );
            return Err(Status::invalid_argument(problem).into());
        }
        let next = service
            .read_log(
                &rights,
                v1::ReadJobLogRequest { offset: read.next_offset, ..request.clone() },
            )
            .await?;
        last_bytes = next.data.len();
        read.data.extend(next.data);
        read = v1::ReadLogResponse { data: read.data, ..next };
    }
    let v1::ReadLogResponse { data, next_offset, ended, .. } = read;
    let headers = [
        (header::CONTENT_TYPE.as_str(), "application/octet-stream".to_owned()),
        (header::X_CONTENT_TYPE_OPTIONS.as_str(), "nosniff".to_owned()),
        ("x-next-offset", next_offset.to_string()),
        ("x-ended", ended.to_string()),
    ];
    Ok((headers, data).into_response())
}

fn to_json(message: &impl Message) -> Result<Value, Status> {
    json::to_value(message, true).map_err(|error| Status::internal(error.to_string()))
}

/// Any text will do as the ID of a request, such as a UUID.
fn number_request(id: &mut Value) {
    if let Some(text) = id.as_str().filter(|text| text.parse::<u64>().is_err()) {
        let hash = Fingerprint::of(text.as_bytes()).to_string();
        let (first, second) = hash.as_bytes().split_at(hash.len() / 2);
        *id = (u64::from(crc32fast::hash(first)) << 32 | u64::from(crc32fast::hash(second)))
            .to_string()
            .into();
    }
}

/// A gRPC request with the rights of the HTTP request.
struct Call<M>(Request<M>);

impl<M: Message + Default, S: Send + Sync> FromRequest<S> for Call<M> {
    type Rejection = Error;

    async fn from_request(mut request: HttpRequest, state: &S) -> Result<Self, Error> {
        let invalid = |error: &dyn std::fmt::Display| Status::invalid_argument(error.to_string());
        let path = axum::RequestExt::extract_parts::<RawPathParams>(&mut request).await;
        let job = path.ok().and_then(|path| Some(path.iter().next()?.1.to_owned()));
        let query = form_urlencoded::parse(request.uri().query().unwrap_or_default().as_bytes());
        let mut fields = Map::new();
        // The path says it already.
        fields.extend(
            request.uri().path().ends_with("/pause").then(|| ("paused".to_owned(), true.into())),
        );
        for (name, text) in query {
            match (json::query_value::<M>(&name, &text), fields.get_mut(&*name)) {
                (Value::Array(more), Some(Value::Array(all))) => all.extend(more),
                (value, _) => _ = fields.insert(name.into_owned(), value),
            }
        }
        let rights = request.extensions().get::<Rights>().cloned();
        let body = Bytes::from_request(request, state).await.map_err(|error| invalid(&error))?;
        if !body.is_empty() {
            fields.extend(
                serde_json::from_slice::<Map<_, _>>(&body).map_err(|error| invalid(&error))?,
            );
        }
        let specification =
            fields.get_mut("specification").and_then(Value::as_object_mut).into_iter().flatten();
        specification
            .filter(|(name, _)| ["request_id", "requestId"].contains(&name.as_str()))
            .for_each(|(_, id)| number_request(id));
        if let Some(job) = job {
            let selector = match fields.remove("task") {
                Some(task_id) if job.parse::<u64>().is_ok() => {
                    json!({ "number": job, "task_id": task_id })
                }
                Some(task_id) => json!({ "name": job, "task_id": task_id }),
                None => json!({ "name": job }),
            };
            fields.insert("job".to_owned(), selector);
        }
        let mut call =
            Request::new(json::from_value(fields.into()).map_err(|error| invalid(&error))?);
        rights.into_iter().for_each(|rights| _ = call.extensions_mut().insert(rights));
        Ok(Self(call))
    }
}

pub struct Error(Status);

impl From<Status> for Error {
    fn from(status: Status) -> Self {
        Self(status)
    }
}

fn error_json(status: &Status) -> Value {
    json!({ "error": status.message() })
}

impl IntoResponse for Error {
    fn into_response(self) -> Response {
        // For the audit log.
        let why = Extension(Why(self.0.message().to_owned()));
        (http_status(self.0.code()), why, Json(error_json(&self.0))).into_response()
    }
}
