//! HTTP codes of errors (Mesos' own, src/master/http.cpp).

use axum::{
    body::Bytes,
    http::{HeaderMap, StatusCode, header},
    response::Response,
};
use headroom_allocator_service::convert::refusal::refuse;
use headroom_proto::mesos::json::Kind;
use prost::{Message, Name};

pub(crate) use headroom_proto::mesos::format::Format;

/// The answer to a call without a type (status 501). Unknown names of types are read as none.
pub(crate) const NO_TYPE: &str = "the call has no `type`, or one that this API does not have; docs/reference/mesos-api.md lists them";

/// The message of a request.
pub(crate) fn read<M: Message + Name + Default + Kind<Value = M>>(
    headers: &HeaderMap,
    body: &Bytes,
) -> Result<M, Box<Response>> {
    headroom_server::mesos::read(headers, body).map_err(|(code, why)| refuse(code, why))
}

/// The format that answers are wanted in.
pub(crate) fn wanted(headers: &HeaderMap) -> Result<Format, Box<Response>> {
    let accepted = headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
    Format::from_accept(accepted)
        .map_err(|problem| refuse(StatusCode::NOT_ACCEPTABLE, problem.to_string()))
}
