//! A client of Mesos' scheduler API: JSON over HTTP, with one connection for events and one for
//! calls.

use crate::{error::BenchError, wire::LONG};
use headroom_proto::mesos::recordio;
use http_body_util::{BodyExt as _, Full};
use hyper::{
    Request, Response,
    body::{Bytes, Incoming},
    client::conn::http1::{SendRequest, handshake},
};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use std::net::SocketAddr;
use tokio::{net::TcpStream, time::timeout};

const PATH: &str = "/api/v1/scheduler";
const JSON: &str = "application/json";
const STREAM_ID: &str = "Mesos-Stream-Id";

#[derive(Debug)]
pub(crate) struct Scheduler {
    events: Incoming,
    received: Vec<u8>,
    calls: SendRequest<Full<Bytes>>,
    stream_id: String,
    id: String,
}

impl Scheduler {
    /// Subscribes and waits for the SUBSCRIBED event.
    pub(crate) async fn subscribe(address: SocketAddr, name: &str) -> Result<Self, BenchError> {
        let mut stream = connect(address).await?;
        let info = json!({ "user": "root", "name": name });
        let body = json!({ "type": "SUBSCRIBE", "subscribe": { "framework_info": info } });
        let answer = send(&mut stream, &body, "").await?;
        let stream_id = answer.headers().get(STREAM_ID).and_then(|id| id.to_str().ok());
        let stream_id = stream_id.unwrap_or_default().to_owned();
        if answer.status() != 200 {
            return Err(BenchError::Core(format!("SUBSCRIBE: {}", answer.status())));
        }
        let mut scheduler = Self {
            events: answer.into_body(),
            received: Vec::new(),
            calls: connect(address).await?,
            stream_id,
            id: String::new(),
        };
        let event = scheduler.event("SUBSCRIBED").await?;
        scheduler.id = text(&event["subscribed"]["framework_id"]);
        Ok(scheduler)
    }

    /// Waits for the next event; `what` names the expected event in the error.
    pub(crate) async fn event(&mut self, what: &str) -> Result<Value, BenchError> {
        let wrong =
            |problem: &dyn std::fmt::Display| BenchError::Core(format!("events: {problem}"));
        loop {
            if let Some(record) = recordio::take(&mut self.received) {
                return serde_json::from_slice(&record).map_err(|error| wrong(&error));
            }
            let frame = timeout(LONG, self.events.frame()).await;
            let frame = frame.ok().flatten().ok_or_else(|| BenchError::Waited(what.to_owned()))?;
            let frame = frame.map_err(|error| wrong(&error))?;
            self.received.extend_from_slice(frame.data_ref().map_or(&[], |piece| &piece[..]));
        }
    }

    /// Waits for the next event of this type.
    pub(crate) async fn until(&mut self, kind: &str) -> Result<Value, BenchError> {
        loop {
            let event = self.event(kind).await?;
            if event["type"] == kind {
                return Ok(event);
            }
            if event["type"] == "ERROR" {
                return Err(BenchError::Core(text(&event["error"]["message"])));
            }
        }
    }

    /// Sends a call of this framework.
    pub(crate) async fn call(&mut self, kind: &str, said: Value) -> Result<(), BenchError> {
        let mut body = json!({ "type": kind, "framework_id": { "value": self.id } });
        body[kind.to_lowercase()] = said;
        let answer = send(&mut self.calls, &body, &self.stream_id).await?;
        let status = answer.status();
        let said = answer.into_body().collect().await.map_err(|error| lost(kind, &error))?;
        if status == 202 {
            return Ok(());
        }
        let said = String::from_utf8_lossy(&said.to_bytes()).into_owned();
        Err(BenchError::Core(format!("{kind}: {status}: {said}")))
    }

    /// Acknowledges a status update if it needs an acknowledgement.
    pub(crate) async fn acknowledge(&mut self, update: &Value) -> Result<(), BenchError> {
        let status = &update["update"]["status"];
        if status["uuid"].is_null() {
            return Ok(());
        }
        let said = json!({
            "agent_id": status["agent_id"], "task_id": status["task_id"], "uuid": status["uuid"] });
        self.call("ACKNOWLEDGE", said).await
    }
}

/// The value of an id (`{"value": …}`), or a plain string.
pub(crate) fn text(value: &Value) -> String {
    value.as_str().or_else(|| value["value"].as_str()).unwrap_or_default().to_owned()
}

/// CPUs and MiB of memory in Mesos' JSON form.
pub(crate) fn resources(cpus: f64, mem: f64) -> Value {
    let scalar = |name: &str, value: f64| json!({ "name": name, "type": "SCALAR", "scalar": { "value": value } });
    json!([scalar("cpus", cpus), scalar("mem", mem)])
}

async fn connect(address: SocketAddr) -> Result<SendRequest<Full<Bytes>>, BenchError> {
    let path = || address.to_string();
    let stream =
        TcpStream::connect(address).await.map_err(BenchError::io("cannot connect to", path()))?;
    stream.set_nodelay(true).map_err(BenchError::io("cannot set up", path()))?;
    let (sender, connection) =
        handshake(TokioIo::new(stream)).await.map_err(|error| lost("a connection", &error))?;
    tokio::spawn(connection);
    Ok(sender)
}

async fn send(
    stream: &mut SendRequest<Full<Bytes>>,
    body: &Value,
    stream_id: &str,
) -> Result<Response<Incoming>, BenchError> {
    let mut request = Request::post(PATH).header("Host", "localhost");
    request = request.header("Content-Type", JSON).header("Accept", JSON);
    if !stream_id.is_empty() {
        request = request.header(STREAM_ID, stream_id);
    }
    let request = request.body(Full::new(Bytes::from(body.to_string())));
    let request = request.map_err(|error| lost("a call", &error))?;
    stream.ready().await.map_err(|error| lost("a call", &error))?;
    let answer = timeout(LONG, stream.send_request(request)).await;
    let answer = answer.map_err(|_| BenchError::Waited("an answer".to_owned()))?;
    answer.map_err(|error| lost("a call", &error))
}

fn lost(what: &str, error: &dyn std::error::Error) -> BenchError {
    BenchError::Core(format!("{what}: {error}"))
}
