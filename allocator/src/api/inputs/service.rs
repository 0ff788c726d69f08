//! `headroom.v1.Inputs`, and uploads over HTTP.

use super::{InputStore, to_status};
use crate::access::rights::Rights;
use headroom_allocator_core::command::FrameworkInfo;
use headroom_proto::v1::{self, inputs_server::Inputs};
use headroom_server::inputs::{self as files, CHUNK_BYTES, InputId};
use std::time::Duration;
use tokio::{fs::File, io::AsyncReadExt as _, sync::mpsc, time::timeout};
use tokio_stream::{Stream, StreamExt as _, wrappers::ReceiverStream};
use tonic::{Request, Response, Status, Streaming};
use tracing::info;

/// How long `ListInputs` waits for a new file.
const LIST_WAIT: Duration = Duration::from_secs(2);
/// Chunks that wait for the connection.
const MAX_QUEUED_CHUNKS: usize = 2;

const MISSING: &str = "the allocator does not have an input file of this job; submit the job again";

impl InputStore {
    /// Stores a file, or with a hash and no data only asks for it. `None`: it is not stored.
    pub(crate) async fn upload(
        &self,
        rights: &Rights,
        header: &v1::PutInputRequest,
        chunks: impl Stream<Item = Result<impl AsRef<[u8]>, Status>> + Unpin,
    ) -> Result<Option<InputId>, Status> {
        if !rights.are_all() {
            // Whoever may run no task has no use for the allocator's disk.
            let mut info = FrameworkInfo { roles: rights.some_role(), ..FrameworkInfo::default() };
            rights.complete(&mut info.user);
            rights.check_framework(&info).await?;
        }
        let (owner, mut chunks) = (rights.viewer(&header.login).name, chunks.peekable());
        let expected = (!header.sha256.is_empty()).then(|| InputId::new(&owner, &header.sha256));
        let expected = expected.transpose().map_err(to_status)?;
        if expected.as_ref().is_some_and(|id| self.touch(id)) {
            return Ok(expected);
        }
        let has_data =
            timeout(files::STALL_TIMEOUT, chunks.peek()).await.is_ok_and(|it| it.is_some());
        if !has_data && header.size_bytes > 0 {
            // The caller learns of a lack of space before it sends anything.
            return self.reserve(&owner, header.size_bytes).await.map(|_| None);
        }
        self.put(&owner, (header.size_bytes, expected), chunks).await.map(Some)
    }

    /// Refuses a job whose input files are not all there.
    pub(crate) fn check<'a>(&self, uris: impl IntoIterator<Item = &'a str>) -> Result<(), Status> {
        for id in uris.into_iter().filter_map(InputId::of_uri) {
            if !self.touch(&id.map_err(to_status)?) {
                return Err(Status::invalid_argument(MISSING));
            }
        }
        Ok(())
    }
}

async fn send_file(mut file: File, to: mpsc::Sender<Result<v1::InputChunk, Status>>) {
    loop {
        let mut data = Vec::with_capacity(CHUNK_BYTES);
        let chunk = match file.read_buf(&mut data).await {
            Ok(0) => return,
            Ok(_) => Ok(v1::InputChunk { data }),
            Err(error) => Err(Status::internal(format!("cannot read the input file: {error}"))),
        };
        let has_failed = chunk.is_err();
        if to.send_timeout(chunk, files::STALL_TIMEOUT).await.is_err() || has_failed {
            return;
        }
    }
}

#[tonic::async_trait]
impl Inputs for InputStore {
    type GetInputStream = ReceiverStream<Result<v1::InputChunk, Status>>;

    async fn put_input(
        &self,
        request: Request<Streaming<v1::PutInputRequest>>,
    ) -> Result<Response<v1::PutInputResponse>, Status> {
        let (rights, mut messages) = (Rights::of(&request)?, request.into_inner());
        let header = messages.message().await?.unwrap_or_default();
        let chunks = messages.map(|message| message.map(|message| message.data));
        let id = self.upload(&rights, &header, chunks).await?;
        Ok(Response::new(v1::PutInputResponse { uri: id.map(|id| id.uri()).unwrap_or_default() }))
    }

    async fn get_input(
        &self,
        request: Request<v1::GetInputRequest>,
    ) -> Result<Response<Self::GetInputStream>, Status> {
        let id: InputId = request.get_ref().id.parse().map_err(to_status)?;
        let file = File::open(id.path_in(&self.dir)).await;
        let file = file.map_err(|_| Status::not_found(MISSING))?;
        let bytes = file.metadata().await.map_or(0, |metadata| metadata.len());
        info!(to = &*Rights::of(&request)?.who, bytes, "sending an input file");
        let (sender, chunks) = mpsc::channel(MAX_QUEUED_CHUNKS);
        tokio::spawn(send_file(file, sender));
        Ok(Response::new(ReceiverStream::new(chunks)))
    }

    async fn list_inputs(
        &self,
        request: Request<v1::ListInputsRequest>,
    ) -> Result<Response<v1::ListInputsResponse>, Status> {
        let v1::ListInputsRequest { standby, after } = request.into_inner();
        let standbys = self.standbys();
        self.copied.send_modify(|copied| {
            copied.insert(standby, after);
            copied.retain(|name, _| standbys.contains(name));
        });
        let mut newest = self.newest.subscribe();
        let _ = timeout(LIST_WAIT, newest.wait_for(|newest| *newest > after)).await;
        let named = if after == 0 { self.named_by_jobs(false).await? } else { [].into() };
        let index = self.index();
        let missing = named.iter().filter(|id| !index.contains(id));
        Ok(Response::new(v1::ListInputsResponse {
            ids: index.after(after).map(InputId::to_string).collect(),
            sequence: index.sequence(),
            missing: missing.map(InputId::to_string).collect(),
        }))
    }
}
