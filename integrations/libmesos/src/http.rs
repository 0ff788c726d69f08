//! The HTTP half of Mesos' scheduler API: one long answer with events, and short calls beside it.

use std::{error::Error as _, io, sync::Once, time::Duration};

use http_body_util::{BodyExt as _, Full, Limited};
use hyper::{
    Request, Response, StatusCode,
    body::{Bytes, Incoming},
    header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue, LOCATION},
};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use prost::Message as _;
use tokio::time::timeout;

use crate::{
    credential,
    encryption::Connector,
    place,
    wire::{Call, Envelope, Event},
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A master may have to write to its disk before it answers.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
const REDIRECTS_MAX: usize = 5;
/// The longest event that is read; offers of 100,000 agents are smaller.
const EVENT_BYTES_MAX: usize = 256 << 20;
/// How much of a refusal is shown.
const REASON_BYTES_MAX: usize = 4096;
const PROTOBUF: HeaderValue = HeaderValue::from_static("application/x-protobuf");
const STREAM_ID: &str = "Mesos-Stream-Id";

#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("cannot reach the master {0}: {1}")]
    Unreachable(String, String),
    #[error("cannot ask ZooKeeper ({0}); name the masters themselves: mesos://HOST:5050,HOST:5050")]
    ZooKeeper(String),
    #[error("{0} is no Mesos master: {1}")]
    Foreign(String, String),
    #[error(
        "the master {0} does not prove who it is: {1}; name the file of `headroom ca` in HEADROOM_CA"
    )]
    Untrusted(String, String),
    #[error("the master {0} refuses {1} ({2}): {3}")]
    Refused(String, &'static str, StatusCode, String),
    #[error("the masters redirect in a circle or too often: {0}")]
    Circle(String),
    #[error("the master {0} closed the connection")]
    Closed(String),
    #[error("the master {0} has been silent for {1:?}")]
    Silent(String, Duration),
    #[error("the master rejects the framework: {0}")]
    Rejected(String),
    #[error("the master {0} sent something that is no event: {1}")]
    Garbled(String, String),
}

impl Failure {
    /// Whether another attempt would end in the same way.
    pub(crate) fn is_final(&self) -> bool {
        match self {
            Self::ZooKeeper(_) | Self::Foreign(..) | Self::Untrusted(..) | Self::Rejected(_) => {
                true
            }
            Self::Refused(_, _, status, _) => status.is_client_error(),
            _ => false,
        }
    }
}

/// A client of masters.
pub(crate) struct Http {
    client: Client<Connector, Full<Bytes>>,
    authorization: Option<HeaderValue>,
}

/// The master's answer to SUBSCRIBE.
pub(crate) struct Stream {
    pub(crate) master: String,
    pub(crate) id: Option<HeaderValue>,
    body: Incoming,
    received: Vec<u8>,
}

impl Http {
    /// `credential`: an encoded Credential. `encrypts`: some masters are asked encrypted.
    pub(crate) fn new(credential: Option<&[u8]>, encrypts: bool) -> io::Result<Self> {
        let mut connector = HttpConnector::new();
        connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
        connector.set_nodelay(true);
        let connector = Connector::new(connector, encrypts)?;
        let authorization = credential::authorization(credential)?;
        Ok(Self { client: Client::builder(TokioExecutor::new()).build(connector), authorization })
    }

    /// Opens the stream of events at the leading master, to which the others redirect.
    pub(crate) async fn subscribe(&self, master: &str, call: &Call) -> Result<Stream, Failure> {
        let mut asked = vec![master.to_owned()];
        loop {
            let master = asked[asked.len() - 1].clone();
            let answer = self.post(&master, None, call).await?;
            if answer.status().is_success() {
                let id = answer.headers().get(STREAM_ID).cloned();
                let (body, received) = (answer.into_body(), Vec::new());
                return Ok(Stream { master, id, body, received });
            }
            let Some(next) = redirection(&master, &answer) else {
                return Err(refusal(master, call, answer).await);
            };
            let is_circle = asked.contains(&next) || asked.len() > REDIRECTS_MAX;
            asked.push(next);
            if is_circle {
                return Err(Failure::Circle(asked.join(" -> ")));
            }
        }
    }

    pub(crate) async fn call(
        &self,
        stream: &(String, Option<HeaderValue>),
        call: &Call,
    ) -> Result<(), Failure> {
        let (master, id) = stream;
        let answer = self.post(master, id.as_ref(), call).await?;
        if answer.status().is_success() {
            return Ok(());
        }
        Err(refusal(master.clone(), call, answer).await)
    }

    /// The secret never goes unencrypted to another machine.
    fn authorization_for(&self, master: &str) -> Option<&HeaderValue> {
        static TOLD: Once = Once::new();
        let authorization = self.authorization.as_ref()?;
        if place::is_private(master) {
            return Some(authorization);
        }
        TOLD.call_once(|| {
            eprintln!(
                "libmesos: {master} is asked without the framework's secret, which others could read on \
                 the way; write https://{master}, and name the file of `headroom ca` in HEADROOM_CA"
            );
        });
        None
    }

    async fn post(
        &self,
        master: &str,
        stream: Option<&HeaderValue>,
        call: &Call,
    ) -> Result<Response<Incoming>, Failure> {
        let mut request = Request::post(place::url(master, "/api/v1/scheduler"));
        request = request.header(CONTENT_TYPE, PROTOBUF).header(ACCEPT, PROTOBUF);
        if let Some(id) = stream {
            request = request.header(STREAM_ID, id);
        }
        if let Some(authorization) = self.authorization_for(master) {
            request = request.header(AUTHORIZATION, authorization);
        }
        let unreachable = |reason: String| Failure::Unreachable(master.to_owned(), reason);
        let request = request.body(Full::from(call.encode_to_vec()));
        let request = request.map_err(|error| unreachable(error.to_string()))?;
        match timeout(RESPONSE_TIMEOUT, self.client.request(request)).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) => {
                let cause = innermost(&error);
                let http = error.source().and_then(|source| source.downcast_ref::<hyper::Error>());
                Err(match http {
                    Some(http) if http.is_parse() => Failure::Foreign(master.to_owned(), cause),
                    _ if is_about_certificate(&error) => {
                        Failure::Untrusted(master.to_owned(), cause)
                    }
                    _ => unreachable(cause),
                })
            }
            Err(_) => Err(unreachable(format!("no answer within {RESPONSE_TIMEOUT:?}"))),
        }
    }
}

/// Whether the master has no certificate that counts here.
fn is_about_certificate(error: &(dyn std::error::Error + 'static)) -> bool {
    let mut cause = Some(error);
    while let Some(error) = cause {
        let inner = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        let tls = inner.and_then(|inner| inner.downcast_ref::<rustls::Error>());
        if matches!(tls, Some(rustls::Error::InvalidCertificate(_))) {
            return true;
        }
        cause = error.source();
    }
    false
}

/// The message of the first cause, which says most.
fn innermost(error: &dyn std::error::Error) -> String {
    let mut cause = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}

async fn refusal(master: String, call: &Call, answer: Response<Incoming>) -> Failure {
    let status = answer.status();
    let body = Limited::new(answer.into_body(), REASON_BYTES_MAX).collect().await;
    let body = body.map(|body| body.to_bytes()).unwrap_or_default();
    let reason = String::from_utf8_lossy(&body).trim().to_owned();
    if status == StatusCode::NOT_FOUND {
        return Failure::Foreign(master, "it has no /api/v1/scheduler".into());
    }
    Failure::Refused(master, call.name(), status, reason)
}

fn redirection(from: &str, answer: &Response<Incoming>) -> Option<String> {
    if !answer.status().is_redirection() {
        return None;
    }
    place::redirected(from, answer.headers().get(LOCATION)?.to_str().ok()?)
}

impl Stream {
    /// Waits for the next event; `None` is a heartbeat, or an event that Java does not know.
    pub(crate) async fn next(&mut self, max_wait: Duration) -> Result<Option<Event>, Failure> {
        loop {
            if let Some(record) = self.record()? {
                let envelope = Envelope::decode(&*record);
                return envelope.map(|it| it.event).map_err(|error| self.garbled(&error));
            }
            let Ok(frame) = timeout(max_wait, self.body.frame()).await else {
                return Err(Failure::Silent(self.master.clone(), max_wait));
            };
            match frame {
                Some(Ok(frame)) => self.received.extend(frame.into_data().unwrap_or_default()),
                _ => return Err(Failure::Closed(self.master.clone())),
            }
        }
    }

    /// Takes one record: its length in decimal digits, a line feed, and its bytes.
    fn record(&mut self) -> Result<Option<Vec<u8>>, Failure> {
        let Some(digits) = self.received.iter().position(|&byte| byte == b'\n') else {
            let is_number = self.received.iter().all(u8::is_ascii_digit);
            return if is_number { Ok(None) } else { Err(self.garbled(&"a record has no length")) };
        };
        let length = std::str::from_utf8(&self.received[..digits]).ok();
        let length = length.and_then(|length| length.parse::<usize>().ok());
        let Some(length) = length.filter(|length| *length <= EVENT_BYTES_MAX) else {
            return Err(self.garbled(&"a record has a wrong length"));
        };
        let start = digits + 1;
        if self.received.len() < start + length {
            return Ok(None);
        }
        Ok(Some(self.received.drain(..start + length).skip(start).collect()))
    }

    fn garbled(&self, problem: &dyn std::fmt::Display) -> Failure {
        Failure::Garbled(self.master.clone(), problem.to_string())
    }
}
