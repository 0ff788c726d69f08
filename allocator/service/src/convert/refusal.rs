//! Refusals over HTTP.

use axum::{
    http::{StatusCode, header},
    response::{IntoResponse as _, Response},
};

/// The words of a refusal, for those who see only the answer.
#[derive(Clone, Debug)]
pub struct Why(pub String);

/// A refusal in words.
pub fn refuse(code: StatusCode, why: impl Into<String>) -> Box<Response> {
    let text = [(header::CONTENT_TYPE, "text/plain; charset=utf-8")];
    let why = why.into() + "\n";
    let mut response = (code, text, why.clone()).into_response();
    response.extensions_mut().insert(Why(why));
    Box::new(response)
}
