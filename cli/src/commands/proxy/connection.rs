//! What the proxy does for one client: its own connection to the leader, which is found anew when the
//! leader has changed. So a subscription that stays open holds up nobody.
//!
//! A stream of events ends with its leader. Frameworks then subscribe again, and reach the next one.

use std::convert::Infallible;
use std::io::{self, Cursor};
use std::net::SocketAddr;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Request, Response, StatusCode, Version, header};
use headroom_authorization::Principal;
use headroom_client::{Allocators, NoLeader, Stream};
use headroom_server::{connections::Connection, origin};
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt as _, copy_bidirectional, join, split};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tokio_stream::StreamExt as _;

/// Time to connect to one leader.
const CONNECT: Duration = Duration::from_secs(10);
/// How long a request waits until somebody leads. An election takes less.
const MAX_GAP: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(250);
/// Time for a leader to take a request and to begin its answer. Then it hangs.
const ANSWER: Duration = Duration::from_secs(120);
/// Five missed heartbeats of a stream of events. Nothing else tells of a leader that lost its power.
const MAX_SILENCE: Duration = Duration::from_secs(75);
/// Connections that are opened for one request, if leaders close them before they hear it.
const MAX_TRIES: u32 = 4;
/// How HTTP/2 without encryption begins (RFC 9113, section 3.4). No method of HTTP/1 does.
const HTTP_2: [u8; 3] = *b"PRI";
/// Headers that are about one connection only. The server at the proxy's end has obeyed them.
const OF_THE_CONNECTION: [header::HeaderName; 3] =
    [header::CONNECTION, header::EXPECT, header::UPGRADE];

/// A client's way to the leader.
pub(super) struct Passage {
    allocators: Allocators,
    /// The proxy's address.
    own: SocketAddr,
    /// The connection of the last request.
    open: Mutex<Option<SendRequest<Body>>>,
}

/// Serves a client until it goes away, which ends its requests at the leader, too.
pub(super) async fn serve(mut connection: Connection, passage: Passage) {
    // Tasks get nothing: they have the rights of whoever started them, not the proxy's.
    let is_own = connection.peer().caller().principal(true).await == Principal::Operator;
    let mut first = HTTP_2;
    if connection.read_exact(&mut first).await.is_err() {
        return;
    }
    let (reader, writer) = split(connection);
    let mut client = join(Cursor::new(first).chain(reader), writer);
    if first == HTTP_2 {
        if is_own && let Ok(mut leader) = passage.connect().await {
            let _ = copy_bidirectional(&mut client, &mut leader).await;
        }
        return;
    }
    let service = service_fn(|request: Request<Incoming>| async {
        if !is_own {
            let refusal = "this proxy serves only the user that started it, and no tasks\n";
            return Ok::<_, Infallible>(answer(StatusCode::FORBIDDEN, refusal.to_owned()));
        }
        // The allocator can't check this: it sees its own name as the host.
        if let Err(foreign) = origin::check(&request, true, false) {
            return Ok(answer(StatusCode::FORBIDDEN, format!("{foreign}\n")));
        }
        Ok(passage.pass(request.map(Body::new)).await)
    });
    let _ = http1::Builder::new().serve_connection(TokioIo::new(client), service).await;
}

impl Passage {
    pub(super) fn new(allocators: Allocators, own: SocketAddr) -> Self {
        Self { allocators, own, open: Mutex::default() }
    }

    async fn pass(&self, mut request: Request<Body>) -> Response<Body> {
        // The leader is behind this proxy, wherever it is.
        if request.uri().path().trim_end_matches('/').ends_with("/redirect") {
            return self.redirect("");
        }
        *request.version_mut() = Version::HTTP_11;
        for name in &OF_THE_CONNECTION {
            request.headers_mut().remove(name);
        }
        // A name of this machine means nothing there.
        if let Ok(host) = HeaderValue::from_str(&self.allocators.place()) {
            request.headers_mut().insert(header::HOST, host);
        }
        let mut open = self.open.lock().await;
        match self.send(request, &mut open).await {
            Ok(response) => match elsewhere(response.headers()) {
                None => response.map(watched),
                // It leads no more. Its successor is found with a new connection.
                Some(path) if !self.allocators.is_one() => {
                    *open = None;
                    self.redirect(path)
                }
                Some(_) => {
                    let place = self.allocators.place();
                    let text = format!(
                        "{place} does not lead; start the proxy with all allocators: --address HOST,HOST\n"
                    );
                    answer(StatusCode::BAD_GATEWAY, text)
                }
            },
            Err(error) => answer(StatusCode::BAD_GATEWAY, format!("{error}\n")),
        }
    }

    /// Sends a request on the open connection, or on a new one.
    async fn send(
        &self,
        mut request: Request<Body>,
        open: &mut Option<SendRequest<Body>>,
    ) -> Result<Response<Incoming>, String> {
        for _ in 0..MAX_TRIES {
            let is_open = match open.as_mut() {
                Some(sender) => sender.ready().await.is_ok(),
                None => false,
            };
            let mut sender = match open.take().filter(|_| is_open) {
                Some(sender) => sender,
                None => self.greet().await?,
            };
            match timeout(ANSWER, sender.try_send_request(request)).await {
                Ok(Ok(response)) => {
                    *open = Some(sender);
                    return Ok(response);
                }
                Ok(Err(mut failed)) => match failed.take_message() {
                    Some(unsent) => request = unsent,
                    None => return Err(format!("the allocator went away: {}", failed.error())),
                },
                Err(_) => return Err(format!("the allocator gave no answer in {ANSWER:?}")),
            }
        }
        Err("the allocators close each connection at once".to_owned())
    }

    async fn greet(&self) -> Result<SendRequest<Body>, String> {
        let stream = self.connect().await?;
        let opened = handshake(TokioIo::new(stream)).await.map_err(|error| error.to_string())?;
        let (sender, connection) = opened;
        // Ends with `sender` and the answer.
        tokio::spawn(connection);
        Ok(sender)
    }

    /// Connects to the leader, or waits for the next one.
    async fn connect(&self) -> Result<Box<dyn Stream>, String> {
        let began = Instant::now();
        loop {
            let error = match timeout(CONNECT, self.allocators.open()).await {
                Ok(Ok(stream)) => return Ok(stream),
                Ok(Err(error @ NoLeader::Unproven { .. })) => return Err(error.to_string()),
                Ok(Err(error)) => error.to_string(),
                Err(_) => format!("{} does not answer", self.allocators),
            };
            if began.elapsed() > MAX_GAP {
                return Err(error);
            }
            sleep(PAUSE).await;
        }
    }

    /// Sends the client to this proxy. Without a scheme, as in Mesos.
    fn redirect(&self, path: &str) -> Response<Body> {
        let mut response = answer(StatusCode::TEMPORARY_REDIRECT, String::new());
        if let Ok(place) = HeaderValue::from_str(&format!("//{}{path}", self.own)) {
            response.headers_mut().insert(header::LOCATION, place);
        }
        response
    }
}

/// The path at another allocator to which a standby redirects.
fn elsewhere(headers: &HeaderMap) -> Option<&str> {
    let place = headers.get(header::LOCATION)?.to_str().ok()?.strip_prefix("//")?;
    Some(place.find('/').map_or("", |path| &place[path..]))
}

/// An answer that breaks when its leader falls silent.
fn watched(body: Incoming) -> Body {
    let pieces = Body::new(body).into_data_stream().timeout(MAX_SILENCE);
    Body::from_stream(pieces.map(|piece| match piece {
        Ok(piece) => piece.map_err(io::Error::other),
        Err(_) => Err(io::ErrorKind::TimedOut.into()),
    }))
}

fn answer(status: StatusCode, text: String) -> Response<Body> {
    let mut response = Response::new(Body::from(text));
    *response.status_mut() = status;
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_redirect_to_another_allocator_leads_elsewhere() {
        let path = |place: &'static str| {
            let headers =
                HeaderMap::from_iter([(header::LOCATION, HeaderValue::from_static(place))]);
            elsewhere(&headers).map(str::to_owned)
        };
        assert_eq!(path("//node2:5050/api/v1/scheduler").as_deref(), Some("/api/v1/scheduler"));
        assert_eq!(path("//node2:5050").as_deref(), Some(""));
        assert_eq!(path("/"), None);
        assert_eq!(elsewhere(&HeaderMap::new()), None);
    }
}
