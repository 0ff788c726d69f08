//! HTTP requests to signed URLs of an S3 server. No error names such a URL, because it is a secret.

use crate::store::STALL_TIMEOUT;
use std::{
    io::{self, Read, Write},
    sync::LazyLock,
    thread,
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
/// Maximum number of requests that an allocator makes at once. As many connections stay open for the next ones.
pub const MAX_REQUESTS: usize = 128;
/// The pause before each repetition of a request. After the last one, its error counts.
const RETRY_PAUSES_MS: [u64; 4] = [50, 200, 800, 2_000];
/// The kind of the errors after which a request is repeated.
const TRANSIENT: io::ErrorKind = io::ErrorKind::ResourceBusy;

pub static AGENT: LazyLock<Agent> = LazyLock::new(|| {
    let config = Agent::config_builder()
        .tls_config(TlsConfig::builder().root_certs(RootCerts::PlatformVerifier).build())
        .http_status_as_error(false)
        .max_redirects(0)
        .max_idle_connections(MAX_REQUESTS)
        .max_idle_connections_per_host(MAX_REQUESTS)
        .timeout_resolve(Some(CONNECT_TIMEOUT))
        .timeout_connect(Some(CONNECT_TIMEOUT))
        .timeout_global(Some(STALL_TIMEOUT))
        .user_agent(concat!("headroom/", env!("CARGO_PKG_VERSION")));
    config.build().new_agent()
});

/// A server that cannot be reached at all is not tried again, because its caller may have another way.
fn is_broken_connection(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof)
}

fn checked(answer: Result<Response<Body>, ureq::Error>) -> io::Result<Response<Body>> {
    let answer = answer.map_err(|error| match error {
        ureq::Error::Io(error) if is_broken_connection(&error) => io::Error::new(TRANSIENT, error),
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
    let kind = match (status.as_u16(), code) {
        (_, "NoSuchKey") => io::ErrorKind::NotFound,
        (403, _) => io::ErrorKind::PermissionDenied,
        (408 | 429 | 500 | 502..=504, _) | (_, "RequestTimeout") => TRANSIENT,
        _ => io::ErrorKind::Other,
    };
    Err(io::Error::new(kind, format!("it answers {status} {code}").trim_end()))
}

/// How long to wait before a failed request is repeated. `None`: it is given up.
pub(crate) fn retry_pause(error: &io::Error, retries: usize) -> Option<Duration> {
    if error.kind() != TRANSIENT {
        return None;
    }
    RETRY_PAUSES_MS.get(retries).copied().map(Duration::from_millis)
}

/// Makes a request, and repeats it a few times if the server is busy or the connection breaks.
///
/// # Errors
/// The request has failed, or the server has refused it. The kind is `NotFound` if it says that it lacks the file,
/// and `PermissionDenied` for a 403.
pub fn request(
    send: impl Fn() -> Result<Response<Body>, ureq::Error>,
) -> io::Result<Response<Body>> {
    let mut retries = 0;
    loop {
        match checked(send()) {
            Ok(answer) => return Ok(answer),
            Err(error) => thread::sleep(retry_pause(&error, retries).ok_or(error)?),
        }
        retries += 1;
    }
}

pub(crate) fn get(url: &str, to: &mut dyn Write) -> io::Result<()> {
    let answer =
        request(|| AGENT.get(url).config().timeout_global(Some(URL_LIFETIME)).build().call())?;
    io::copy(&mut answer.into_body().into_reader(), to).map(drop)
}

/// Sends the next `bytes` of a file, in one try. Returns their ETag.
pub(crate) fn put(file: &mut dyn Read, bytes: u64, url: &str) -> io::Result<String> {
    let longest = STALL_TIMEOUT + Duration::from_secs(bytes / MIN_BYTES_PER_SECOND);
    let request =
        AGENT.put(url).header("content-length", bytes).config().timeout_global(Some(longest));
    let answer = checked(request.build().send(SendBody::from_reader(&mut file.take(bytes))))?;
    let etag = answer.headers().get("etag").and_then(|etag| etag.to_str().ok());
    Ok(etag.unwrap_or_default().to_owned())
}
