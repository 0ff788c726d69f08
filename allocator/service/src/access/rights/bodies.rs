//! Reads short requests of HTTP/2 before anything is decided about them.
//!
//! A refusal that comes while the client still sends resets its stream, and curl then reports that in
//! place of the refusal.

use crate::convert::refusal::refuse;
use axum::{
    body::{Body, to_bytes},
    extract::Request,
    http::{StatusCode, Version, header},
    middleware::Next,
    response::Response,
};
use std::time::Duration;
use tokio::time::timeout;

/// Longer ones are read by who answers them.
const SHORT: usize = 64 << 10;
const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn read_short_ones(mut request: Request, next: Next) -> Response {
    let length = request.headers().get(header::CONTENT_LENGTH);
    let length = length.and_then(|length| length.to_str().ok()?.parse().ok());
    let is_short = length.is_some_and(|length: usize| (1..=SHORT).contains(&length));
    if is_short && request.version() == Version::HTTP_2 {
        let body = std::mem::take(request.body_mut());
        *request.body_mut() = match timeout(TIMEOUT, to_bytes(body, SHORT)).await {
            Ok(Ok(body)) => Body::from(body),
            _ => return *refuse(StatusCode::REQUEST_TIMEOUT, "the request was cut off"),
        };
    }
    next.run(request).await
}
