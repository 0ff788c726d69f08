//! The legacy endpoints: one path for each kind of data, in JSON, with any method and optional
//! JSONP.

mod as_text;
mod change;
mod files;
mod framework;
mod logging;
mod role;
mod short_resources;
mod slave;
mod state;
mod status;
mod task;

pub(super) use files::refused as file_refused;

use super::{
    MesosOperatorApi,
    authorization::{Api, action_of},
    maintenance,
    metrics::metrics,
    snapshot::Snapshot,
    writes::refused,
};
use crate::{chunked, master::Master, paths::at};
use axum::{
    Router,
    body::Bytes,
    extract::{Extension, FromRequestParts, Query, rejection::QueryRejection},
    http::{StatusCode, Uri, header, request::Parts},
    response::{IntoResponse as _, Response},
    routing::{any, get, post},
};
use framework::Frameworks;
use headroom_allocator_service::{
    convert::{
        mesos::{master::VERSION, operator_table::PATHS, support::Support},
        refusal::refuse,
    },
    driver::CallError,
};
use headroom_proto::mesos::{json as mesos_json, v1::master::call::Type};
use role::{QuotaStatus, Roles, weights};
use serde::{Deserialize, Serialize};
use serde_json::json;
use slave::Slaves;
use state::{State as WholeState, StateSummary};
use std::{collections::BTreeMap, fmt::Display};
use task::{TaskQuery, Tasks};
use tonic::transport::server::TcpConnectInfo;

/// Query parameters that several endpoints share.
#[derive(Debug, Default, Deserialize)]
struct Parameters {
    jsonp: Option<String>,
    slave_id: Option<String>,
    framework_id: Option<String>,
}

/// Adds the routes of all legacy endpoints, including unsupported ones.
pub(super) fn add(router: Router<MesosOperatorApi>) -> Router<MesosOperatorApi> {
    let router = at(router, "/state", &any(whole_state));
    let router = at(router, "/state-summary", &any(summary));
    let router = at(router, "/slaves", &any(slaves));
    let router = at(router, "/frameworks", &any(frameworks));
    let router = at(router, "/tasks", &any(tasks));
    let router = at(router, "/roles", &any(roles));
    let router = at(router, "/weights", &get(all_weights).put(change::weights));
    let quota = get(quota).post(change::quota).delete(change::no_quota);
    let router = at(router, "/quota", &quota);
    let router = at(router, "/version", &any(version));
    let router = at(router, "/metrics/snapshot", &any(all_metrics));
    let router = at(router, "/redirect", &any(redirect));
    let router = at(router, "/health", &any(health));
    let router = at(router, "/flags", &any(flags));
    let router = at(router, "/maintenance/schedule", &get(schedule).post(change::schedule));
    let router = at(router, "/maintenance/status", &any(maintenance_status));
    let router = at(router, "/machine/down", &post(change::machines_down));
    let router = at(router, "/machine/up", &post(change::machines_up));
    let router = at(router, "/teardown", &post(change::teardown));
    let router = at(router, "/reserve", &post(change::reserve));
    let router = at(router, "/unreserve", &post(change::unreserve));
    let router = at(router, "/create-volumes", &post(change::create));
    let router = at(router, "/destroy-volumes", &post(change::destroy));
    let router = at(router, "/files/browse", &any(files::browse));
    let router = at(router, "/files/read", &any(files::read));
    let router = at(router, "/files/download", &any(files::download));
    let router = at(router, "/files/debug", &any(files::debug));
    let router = at(router, "/logging/toggle", &any(logging::toggle));
    PATHS.iter().fold(router, |router, (path, support)| match support {
        Support::NotYet(why) => at(router, path, &any(move || async move { not_yet(why) })),
        Support::Yes | Support::But(_) => router,
    })
}

fn not_yet(why: &str) -> Response {
    *refuse(StatusCode::NOT_IMPLEMENTED, why)
}

/// A response in JSON, or JSONP if the request names a function.
fn json_response(json: impl Into<Bytes>, parameters: &Parameters) -> Response {
    let Some(callback) = parameters.jsonp.as_deref().filter(|name| !name.is_empty()) else {
        let body = chunked::body(json.into());
        return ([(header::CONTENT_TYPE, "application/json")], body).into_response();
    };
    if !headroom_server::mesos::is_callback(callback) {
        return *refuse(StatusCode::BAD_REQUEST, "'jsonp' is not a function name");
    }
    let script = [callback.as_bytes(), b"(", &json.into(), b");"].concat();
    ([(header::CONTENT_TYPE, "text/javascript")], chunked::body(script.into())).into_response()
}

fn to_json(value: &impl Serialize) -> Vec<u8> {
    // Cannot fail, because all keys are strings.
    serde_json::to_vec(value).unwrap_or_default()
}

fn respond(body: Result<Bytes, CallError>, parameters: &Parameters) -> Response {
    match body {
        Ok(json) => json_response(json, parameters),
        Err(error) => *refused(&error),
    }
}

/// A request for a part of the cluster's state.
struct ReadRequest {
    api: MesosOperatorApi,
    master: Master,
    uri: Uri,
    parameters: Parameters,
}

impl FromRequestParts<MesosOperatorApi> for ReadRequest {
    type Rejection = QueryRejection;

    async fn from_request_parts(
        parts: &mut Parts,
        api: &MesosOperatorApi,
    ) -> Result<Self, QueryRejection> {
        let Ok(Api(api)) = Api::from_request_parts(parts, api).await;
        let master = api.master(parts.extensions.get().cloned().map(Extension));
        let Query(parameters) = Query::try_from_uri(&parts.uri)?;
        Ok(Self { api, master, uri: parts.uri.clone(), parameters })
    }
}

impl ReadRequest {
    /// Equal requests share one answer. `beside`: what else than the request the answer depends on.
    async fn answer(
        self,
        beside: impl Display,
        write: impl FnOnce(&Snapshot, &Master) -> Vec<u8> + Send + 'static,
    ) -> Response {
        let Self { api, master, uri, parameters } = self;
        let request = format!("{uri} {} {beside}", master.address);
        respond(api.encode_response(request, move |all| write(all, &master)).await, &parameters)
    }
}

async fn whole_state(reading: ReadRequest) -> Response {
    let (of, none) = (reading.api.clone(), BTreeMap::new());
    let sees_flags = of.check(action_of(Type::GetFlags)).is_ok();
    let write = move |snapshot: &Snapshot, master: &Master| {
        let flags = if sees_flags { &of.0.flags } else { &none };
        to_json(&WholeState::of(snapshot, master, of.started_s(), flags))
    };
    reading.answer(sees_flags, write).await
}

async fn summary(reading: ReadRequest) -> Response {
    reading.answer("", |snapshot, master| to_json(&StateSummary::of(snapshot, master))).await
}

/// `/slaves/ID` and `/slaves?slave_id=ID` select one agent. An invalid ID selects none.
async fn slaves(reading: ReadRequest) -> Response {
    let last = reading.uri.path().trim_end_matches('/').rsplit('/').next();
    let selected = match reading.parameters.slave_id.as_deref().filter(|id| !id.is_empty()) {
        Some(id) => Some(id.parse().unwrap_or(headroom_types::ids::AgentId::from_number(0))),
        None => last.and_then(|last| last.parse().ok()),
    };
    reading
        .answer("", move |snapshot, master| to_json(&Slaves::of(snapshot, master, selected)))
        .await
}

async fn frameworks(reading: ReadRequest) -> Response {
    let id = reading.parameters.framework_id.clone().filter(|id| !id.is_empty());
    let selected = |snapshot: &Snapshot| id.map(|id| snapshot.framework_named(&id));
    reading.answer("", |snapshot, _| to_json(&Frameworks::of(snapshot, selected(snapshot)))).await
}

async fn tasks(reading: ReadRequest, Query(selected): Query<TaskQuery>) -> Response {
    reading.answer("", move |snapshot, _| to_json(&Tasks::of(snapshot, &selected))).await
}

async fn roles(reading: ReadRequest) -> Response {
    reading.answer("", |snapshot, _| to_json(&Roles::of(snapshot))).await
}

async fn all_weights(reading: ReadRequest) -> Response {
    reading.answer("", |snapshot, _| to_json(&weights(snapshot))).await
}

async fn quota(reading: ReadRequest) -> Response {
    reading.answer("", |snapshot, _| to_json(&QuotaStatus::of(snapshot))).await
}

async fn all_metrics(Api(api): Api, uri: Uri, Query(parameters): Query<Parameters>) -> Response {
    let process_metrics = api.process_metrics();
    let body = api.encode(uri.to_string(), Snapshot::summed_for, move |snapshot| {
        to_json(&metrics(snapshot, &process_metrics))
    });
    respond(body.await, &parameters)
}

async fn version(Query(parameters): Query<Parameters>) -> Response {
    json_response(to_json(&json!({ "version": VERSION })), &parameters)
}

async fn flags(Api(api): Api, Query(parameters): Query<Parameters>) -> Response {
    json_response(to_json(&json!({ "flags": api.0.flags })), &parameters)
}

async fn health(Api(api): Api) -> StatusCode {
    match api.0.driver.runs() {
        true => StatusCode::OK,
        false => StatusCode::SERVICE_UNAVAILABLE,
    }
}

async fn schedule(reading: ReadRequest) -> Response {
    reading
        .answer("", |all, _| mesos_json::to_string(&maintenance::schedule(&all.maintenance)).into())
        .await
}

async fn maintenance_status(reading: ReadRequest) -> Response {
    reading.answer("", |all, _| mesos_json::to_string(&maintenance::status(all)).into()).await
}

/// Redirects to the leader, which is this allocator. The URL has no scheme, as in Mesos.
async fn redirect(
    Api(api): Api,
    connection: Option<Extension<TcpConnectInfo>>,
    uri: Uri,
) -> Response {
    let address = api.0.advertise.unwrap_or_else(|| api.master(connection).address);
    let rest = uri.path().split_once("/redirect").map_or("", |(_, rest)| rest);
    let location = format!("//{address}{rest}");
    (StatusCode::TEMPORARY_REDIRECT, [(header::LOCATION, location)]).into_response()
}
