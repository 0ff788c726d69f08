//! Signs a dead NodeManager off, as it would have done itself. The ResourceManager then runs its containers elsewhere
//! at once, and not when its heartbeats have been missing for ten minutes.
//!
//! The REST API has no such call, so this speaks version 9 of Hadoop's RPC, without authentication.

use std::io;
use std::time::Duration;

use prost::Message;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use uuid::Uuid;

const TIMEOUT: Duration = Duration::from_secs(5);
/// A longer answer is refused. An error has a stack trace.
const MAX_ANSWER_BYTES: u32 = 1 << 20;
/// The magic word, the version, the class of service, and no SASL.
const PREAMBLE: &[u8] = b"hrpc\x09\x00\x00";
const PROTOCOL: &str = "org.apache.hadoop.yarn.server.api.ResourceTrackerPB";
const KIND_PROTOBUF: i32 = 2;
/// The call that says who connects.
const CONTEXT_CALL_ID: i32 = -3;
const STATUS_SUCCESS: i32 = 0;

#[derive(Clone, PartialEq, Message)]
struct CallHeader {
    #[prost(int32, required, tag = "1")]
    kind: i32,
    /// 0: the call is complete.
    #[prost(int32, required, tag = "2")]
    operation: i32,
    #[prost(sint32, required, tag = "3")]
    call_id: i32,
    #[prost(bytes, required, tag = "4")]
    client_id: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct Context {
    #[prost(message, required, tag = "2")]
    user: User,
    #[prost(string, required, tag = "3")]
    protocol: String,
}

#[derive(Clone, PartialEq, Message)]
struct User {
    #[prost(string, required, tag = "1")]
    name: String,
}

#[derive(Clone, PartialEq, Message)]
struct Method {
    #[prost(string, required, tag = "1")]
    name: String,
    #[prost(string, required, tag = "2")]
    protocol: String,
    #[prost(uint64, required, tag = "3")]
    version: u64,
}

#[derive(Clone, PartialEq, Message)]
struct UnregisterRequest {
    #[prost(message, required, tag = "1")]
    node: NodeId,
}

#[derive(Clone, PartialEq, Message)]
struct NodeId {
    #[prost(string, required, tag = "1")]
    host: String,
    #[prost(int32, required, tag = "2")]
    port: i32,
}

#[derive(Clone, PartialEq, Message)]
struct AnswerHeader {
    #[prost(int32, required, tag = "2")]
    status: i32,
    #[prost(string, tag = "5")]
    error: String,
}

/// `tracker`: the ResourceManager's address for NodeManagers. `user`: the one that the NodeManager ran as.
pub(crate) async fn sign_off(tracker: &str, user: &str, host: &str, port: u16) -> io::Result<()> {
    let node = NodeId { host: host.into(), port: port.into() };
    timeout(TIMEOUT, call(tracker, &request(user, node))).await?
}

async fn call(tracker: &str, request: &[u8]) -> io::Result<()> {
    let mut stream = TcpStream::connect(tracker).await?;
    stream.write_all(request).await?;
    let length = stream.read_u32().await?;
    if length > MAX_ANSWER_BYTES {
        return Err(io::Error::other("it does not speak Hadoop's RPC"));
    }
    let mut answer = vec![0; length as usize];
    stream.read_exact(&mut answer).await?;
    let header = AnswerHeader::decode_length_delimited(&answer[..])?;
    if header.status == STATUS_SUCCESS {
        return Ok(());
    }
    Err(io::Error::other(header.error.lines().next().unwrap_or("it refuses the call")))
}

fn request(user: &str, node: NodeId) -> Vec<u8> {
    let client_id = Uuid::new_v4().as_bytes().to_vec();
    let header = |call_id| {
        CallHeader { kind: KIND_PROTOBUF, operation: 0, call_id, client_id: client_id.clone() }
            .encode_length_delimited_to_vec()
    };
    let context = Context { user: User { name: user.into() }, protocol: PROTOCOL.into() };
    let method =
        Method { name: "unRegisterNodeManager".into(), protocol: PROTOCOL.into(), version: 1 };
    let frames = [
        [header(CONTEXT_CALL_ID), context.encode_length_delimited_to_vec()].concat(),
        [
            header(0),
            method.encode_length_delimited_to_vec(),
            UnregisterRequest { node }.encode_length_delimited_to_vec(),
        ]
        .concat(),
    ];
    let mut bytes = PREAMBLE.to_vec();
    for frame in frames {
        bytes.extend((frame.len() as u32).to_be_bytes());
        bytes.extend(frame);
    }
    bytes
}
