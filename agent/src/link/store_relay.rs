//! The helper that passes the files of images between a puller and the store. It has the node's key, and so parses none
//! of them.

use crate::link::{connection, helper};
use headroom_agent_fetcher::image::store::{Reply, Request};
use headroom_agent_runtime::containers::Layout;
use headroom_client::Allocators;
use headroom_linux::unix_socket::receive_with_descriptor;
use headroom_proto::v1::{PutFileRequest, inputs_client::InputsClient};
use headroom_server::{
    store::{ObjectId, StoreError},
    transfer::{self, Chunks, Content, Sender, with_fallback},
};
use serde::{Deserialize, Serialize};
use std::{
    io::{self, Read as _, Write as _},
    os::unix::net::UnixStream,
    path::PathBuf,
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};
use tokio::{
    sync::{OnceCell, Semaphore},
    task::block_in_place,
};
use tonic::{Code, transport::Channel};

const MAX_REQUEST_BYTES: usize = 256;
const MAX_OPEN_REQUESTS: usize = 8;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Order {
    pub(super) state_dir: PathBuf,
    /// As for an uploader.
    pub(super) leader: String,
    pub(super) is_alone: bool,
    /// Whose files the puller gets.
    pub(super) owner_key: String,
    /// Empty: it stores none.
    pub(super) ticket: Vec<u8>,
}

/// Whether this process is one.
#[must_use]
pub fn is_relay() -> bool {
    helper::Helper::Relay.is_this_process()
}

/// Its `main`.
#[must_use]
pub fn run() -> ExitCode {
    serve().map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

fn serve() -> io::Result<()> {
    let relay = Arc::new(Relay { order: helper::read_order()?, channel: OnceCell::new() });
    helper::exit_with_agent(|| {})?;
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let puller = helper::partner()?;
    let slots = Arc::new(Semaphore::new(MAX_OPEN_REQUESTS));
    let mut message = [0; MAX_REQUEST_BYTES];
    while let Ok((length, Some(stream))) = receive_with_descriptor(&puller, &mut message) {
        let Ok(request) = serde_json::from_slice(&message[..length]) else { break };
        let slot = runtime.block_on(Arc::clone(&slots).acquire_owned());
        let relay = Arc::clone(&relay);
        runtime.spawn(async move {
            let _slot = slot;
            relay.answer(request, UnixStream::from(stream)).await;
        });
    }
    runtime.shutdown_background();
    Ok(())
}

fn reply(mut stream: &UnixStream, reply: &Reply) -> io::Result<()> {
    stream.write_all((serde_json::to_string(reply)? + "\n").as_bytes())
}

struct Relay {
    order: Order,
    channel: OnceCell<Channel>,
}

impl Relay {
    async fn channel(&self) -> Result<Channel, StoreError> {
        let connect = || async {
            let leader = self.order.leader.parse::<Allocators>();
            let leader = leader.map_err(|error| StoreError::Read(io::Error::other(error)))?;
            let layout = Layout::new(self.order.state_dir.clone());
            connection::connect(
                &connection::allocators(&layout, Some(&leader))?,
                self.order.is_alone,
            )
            .await
        };
        self.channel.get_or_try_init(connect).await.cloned()
    }

    async fn answer(&self, request: Request, stream: UnixStream) {
        let last = match request {
            Request::Get { sha256 } => self.get(&sha256, &stream).await,
            Request::Put { sha256, bytes } => self.put(sha256, bytes, &stream).await.map(Some),
        };
        if let Some(last) = last.unwrap_or_else(|error| Some(Reply::Failed(error.to_string()))) {
            let _ = reply(&stream, &last);
        }
    }

    /// `None`: it has sent the file, or a part of it. The puller knows its size and checks its hash.
    async fn get(
        &self,
        sha256: &str,
        mut stream: &UnixStream,
    ) -> Result<Option<Reply>, StoreError> {
        let id: &ObjectId = &format!("{}-{sha256}", self.order.owner_key).parse()?;
        let begun = with_fallback(|direct| async move {
            let content = Content::get(self.channel().await?, id, direct).await?;
            let mut chunks = content.file()?.unchecked();
            Ok((chunks.next().await?, chunks))
        });
        let (mut next, mut chunks) = match begun.await {
            Err(StoreError::Call(status))
                if [Code::NotFound, Code::DataLoss].contains(&status.code()) =>
            {
                return Ok(Some(Reply::Absent));
            }
            begun => begun?,
        };
        reply(stream, &Reply::Ready).map_err(StoreError::Read)?;
        while let Some(data) = next
            && block_in_place(|| stream.write_all(&data)).is_ok()
        {
            next = chunks.next().await.unwrap_or_default();
        }
        Ok(None)
    }

    async fn put(
        &self,
        sha256: String,
        bytes: u64,
        stream: &UnixStream,
    ) -> Result<Reply, StoreError> {
        let ticket = self.order.ticket.clone();
        let header = PutFileRequest { sha256, size_bytes: bytes, ticket, ..Default::default() };
        let has_opened = AtomicBool::new(false);
        let needs_repetition = AtomicBool::new(false);
        let open = || {
            if has_opened.swap(true, Relaxed) {
                needs_repetition.store(true, Relaxed);
                return Err(io::ErrorKind::NotSeekable.into());
            }
            reply(stream, &Reply::Ready)?;
            let mut from = stream.try_clone()?.take(bytes);
            Ok(Chunks::of((&header.sha256, Some(bytes)), move |to| {
                io::copy(&mut from, to).map(drop)
            }))
        };
        let store = InputsClient::new(self.channel().await?);
        match transfer::put(&store, (Sender::Node, &header), open).await {
            Err(_) if needs_repetition.load(Relaxed) => Ok(Reply::Again),
            stored => stored.map(|_| Reply::Stored),
        }
    }
}
