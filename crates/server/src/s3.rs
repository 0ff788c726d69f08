//! HTTP requests to signed URLs of an S3 server. No error names such a URL, because it is a secret.

use crate::store::STALL_TIMEOUT;
use std::{
    io::{self, Read, Write},
    sync::LazyLock,
    time::Duration,
};
use ureq::{
    Agent, Body, SendBody,
    http::Response,
    tls::{RootCerts, TlsConfig},
};

/// A laptop that cannot reach the server loses so much time, once.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// For how long a signed URL is good, and so the longest transfer.
pub const URL_LIFETIME: Duration = Duration::from_secs(12 * 3_600);
/// A part that is sent more slowly than this is given up.
const MIN_BYTES_PER_SECOND: u64 = 128 << 10;
const MAX_ERROR_BYTES: u64 = 4 << 10;

pub static AGENT: LazyLock<Agent> = LazyLock::new(|| {
    let config = Agent::config_builder()
        .tls_config(TlsConfig::builder().root_certs(RootCerts::PlatformVerifier).build())
        .http_status_as_error(false)
        .max_redirects(0)
        .timeout_resolve(Some(CONNECT_TIMEOUT))
        .timeout_connect(Some(CONNECT_TIMEOUT))
        .timeout_global(Some(STALL_TIMEOUT))
        .user_agent(concat!("headroom/", env!("CARGO_PKG_VERSION")));
    config.build().new_agent()
});

/// # Errors
/// The request has failed, or the server has refused it. The kind is `NotFound` if it lacks the file.
pub fn checked(answer: Result<Response<Body>, ureq::Error>) -> io::Result<Response<Body>> {
    let answer = answer.map_err(|error| match error {
        ureq::Error::Io(error) => io::Error::other(error),
        ureq::Error::BadUri(_) => io::Error::other("its address is wrong"),
        error => io::Error::other(error.to_string()),
    })?;
    let status = answer.status();
    if status.is_success() {
        return Ok(answer);
    }
    let mut text = String::new();
    let _ = answer.into_body().into_reader().take(MAX_ERROR_BYTES).read_to_string(&mut text);
    let code = text
        .split_once("<Code>")
        .and_then(|(_, rest)| rest.split_once('<'))
        .map_or("", |(code, _)| code);
    let kind = if code == "NoSuchKey" { io::ErrorKind::NotFound } else { io::ErrorKind::Other };
    Err(io::Error::new(kind, format!("it answers {status} {code}").trim_end()))
}

pub(crate) fn get(url: &str, to: &mut dyn Write) -> io::Result<()> {
    let answer =
        checked(AGENT.get(url).config().timeout_global(Some(URL_LIFETIME)).build().call())?;
    io::copy(&mut answer.into_body().into_reader(), to).map(drop)
}

/// Sends each `part_bytes` of a file to one of `urls`. Returns their ETags.
pub(crate) fn put(
    file: &mut dyn Read,
    size: u64,
    urls: &[String],
    part_bytes: u64,
) -> io::Result<Vec<String>> {
    let mut left = size;
    let send = |url: &String| {
        let length = left.min(part_bytes);
        left -= length;
        let longest = STALL_TIMEOUT + Duration::from_secs(length / MIN_BYTES_PER_SECOND);
        let request =
            AGENT.put(url).header("content-length", length).config().timeout_global(Some(longest));
        let answer =
            checked(request.build().send(SendBody::from_reader(&mut (&mut *file).take(length))))?;
        let etag = answer.headers().get("etag").and_then(|etag| etag.to_str().ok());
        Ok(etag.unwrap_or_default().to_owned())
    };
    urls.iter().map(send).collect()
}
