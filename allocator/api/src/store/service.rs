//! `headroom.v1.Inputs`, and uploads over HTTP.

use super::{
    ChunkStream, FileStore, MISSING,
    quota::{Class, Purpose},
    read::stream_of_parts,
    to_status,
    write::{Owner, superseded},
};
use headroom_allocator_service::{access::rights::Rights, jobs::results_of};
use headroom_proto::v1::{self, inputs_server::Inputs};
use headroom_server::store::{ObjectId, STALL_TIMEOUT};
use std::time::Duration;
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::{Stream, StreamExt as _, wrappers::ReceiverStream};
use tonic::{Code, Request, Response, Status, Streaming};
use tracing::info;

/// How long `ListInputs` waits for a new file.
const LIST_WAIT: Duration = Duration::from_secs(2);
/// Time within which a call has to describe its file.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);

type Answers = ReceiverStream<Result<v1::PutFileResponse, Status>>;
type Requests = Request<Streaming<v1::PutFileRequest>>;

async fn user(rights: &Rights, login: &str) -> Result<Owner, Status> {
    rights.check_runs_tasks().await?;
    Ok(owner_of_inputs(rights.viewer(login).name))
}

fn owner_of_inputs(name: String) -> Owner {
    Owner { key: ObjectId::key_of(&name), name: Some(name), purpose: Purpose::Input, ticket: None }
}

async fn header(
    request: Requests,
) -> Result<(v1::PutFileRequest, Streaming<v1::PutFileRequest>), Status> {
    let mut requests = request.into_inner();
    let header = timeout(HEADER_TIMEOUT, requests.message()).await.unwrap_or(Ok(None))?;
    Ok((header.ok_or_else(|| Status::invalid_argument("the first message is missing"))?, requests))
}

impl FileStore {
    /// Stores a file, or with a hash and no data only asks for it. `None`: it is not stored.
    pub(crate) async fn upload(
        &self,
        rights: &Rights,
        header: &v1::PutInputRequest,
        chunks: impl Stream<Item = Result<impl AsRef<[u8]>, Status>> + Unpin,
    ) -> Result<Option<ObjectId>, Status> {
        let (owner, mut chunks) = (user(rights, &header.login).await?, chunks.peekable());
        let expected = (!header.sha256.is_empty()).then(|| owner.id(&header.sha256)).transpose()?;
        if let Some(id) = &expected
            && self.has(id).await?
        {
            return Ok(expected);
        }
        // The caller learns of a lack of space before it sends anything.
        let reservation = self.reserve(&owner, header.size_bytes, false).await?;
        let has_data = timeout(STALL_TIMEOUT, chunks.peek()).await.is_ok_and(|it| it.is_some());
        if !has_data && header.size_bytes > 0 {
            return Ok(None);
        }
        self.put(reservation, expected, chunks).await.map(Some)
    }

    /// Stores what a task sends as an input file of its job's owner.
    pub async fn upload_for(
        &self,
        owner: &str,
        size_bytes: u64,
        chunks: impl Stream<Item = Result<impl AsRef<[u8]>, Status>>,
    ) -> Result<ObjectId, Status> {
        let owner = owner_of_inputs(owner.to_owned());
        self.put(self.reserve(&owner, size_bytes, false).await?, None, chunks).await
    }

    /// Refuses a job whose input files are not all there.
    pub(crate) async fn check(&self, uris: Vec<String>) -> Result<(), Status> {
        for id in uris.iter().filter_map(|uri| ObjectId::of_uri(uri)) {
            self.listed().await?;
            if self.touch(&id.map_err(to_status)?).is_none() {
                return Err(Status::invalid_argument(MISSING));
            }
        }
        Ok(())
    }

    fn answer(
        &self,
        owner: Owner,
        (header, requests): (v1::PutFileRequest, Streaming<v1::PutFileRequest>),
    ) -> Response<Answers> {
        let (store, (answers, stream)) = (self.clone(), mpsc::channel(1));
        tokio::spawn(async move {
            let last = store.put_file(&owner, header, requests, &answers).await;
            let _ = answers.send(last).await;
        });
        Response::new(ReceiverStream::new(stream))
    }

    /// The parts, if the file is the results that a live job takes from another one.
    async fn parts(&self, id: &ObjectId) -> Result<Option<Vec<v1::InputPart>>, Status> {
        let id = id.clone();
        Ok(self.driver.peek_jobs(move |_, jobs| results_of::parts(&jobs.engine, &id)).await?)
    }
}

#[tonic::async_trait]
impl Inputs for FileStore {
    type GetInputStream = ChunkStream;
    type CopyFileStream = ChunkStream;
    type PutFileStream = Answers;
    type PutResultStream = Answers;
    type ReturnFileStream = Answers;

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

    async fn put_file(&self, request: Requests) -> Result<Response<Answers>, Status> {
        let (rights, call) = (Rights::of(&request)?, header(request).await?);
        Ok(self.answer(user(&rights, &call.0.login).await?, call))
    }

    async fn put_result(&self, request: Requests) -> Result<Response<Answers>, Status> {
        let call = header(request).await?;
        Ok(self.answer(self.owner_of(&call.0.ticket)?, call))
    }

    async fn return_file(&self, request: Requests) -> Result<Response<Answers>, Status> {
        Rights::of(&request)?.check_standby()?;
        let call = header(request).await?;
        let key = call.0.owner_key.clone();
        let mut owner = Owner { key, name: None, purpose: Purpose::Input, ticket: None };
        let class = self.wanted_back.borrow().get(&owner.id(&call.0.sha256)?).copied();
        if class.ok_or_else(superseded)? == Class::Result {
            // It may be one, and the store has accepted it before.
            owner.purpose = Purpose::Checkpoint;
        }
        Ok(self.answer(owner, call))
    }

    async fn get_input(
        &self,
        request: Request<v1::GetInputRequest>,
    ) -> Result<Response<ChunkStream>, Status> {
        let id: ObjectId = request.get_ref().id.parse().map_err(to_status)?;
        let rights = Rights::of(&request)?;
        // One job may take hundreds of thousands of results.
        if self.index().class(&id) != Some(Class::Result) {
            info!(to = &*rights.who, "sending an input file");
        }
        match self.send_input(&id, request.get_ref().direct).await {
            Err(status) if status.code() == Code::NotFound => match self.parts(&id).await? {
                Some(parts) => Ok(Response::new(stream_of_parts(&parts))),
                None => Err(self.explain_absence(&id).await),
            },
            sent => sent.map(Response::new),
        }
    }

    async fn copy_file(
        &self,
        request: Request<v1::GetInputRequest>,
    ) -> Result<Response<ChunkStream>, Status> {
        let v1::GetInputRequest { id, direct } = request.into_inner();
        self.send(&id.parse().map_err(to_status)?, direct).await.map(Response::new)
    }

    async fn list_inputs(
        &self,
        request: Request<v1::ListInputsRequest>,
    ) -> Result<Response<v1::ListInputsResponse>, Status> {
        Rights::of(&request)?.check_standby()?;
        let v1::ListInputsRequest { standby, after } = request.into_inner();
        let own = self.listed().await?;
        let standbys = self.standbys();
        self.copied.send_modify(|copied| {
            copied.insert(standby, after);
            copied.retain(|name, _| standbys.contains(name));
        });
        let mut newest = self.newest.subscribe();
        let _ = timeout(LIST_WAIT, newest.wait_for(|newest| *newest > after)).await;
        let named = if after == 0 { Some(self.named().await?) } else { None };
        // The standby deletes what a whole list leaves out, so the records have to be certain.
        if named.is_some()
            && let Some(trouble) = self.driver.trouble()
        {
            return Err(Status::unavailable(trouble));
        }
        let index = self.index();
        let mut missing = Vec::new();
        if let Some(named) = named {
            let lacking =
                named.all().filter(|id| !index.medium(id).is_some_and(|it| it.is_safe(own)));
            let lacking = lacking.filter_map(|id| Some((id.clone(), named.class(id)?)));
            self.wanted_back.send_replace(lacking.collect());
            missing.extend(self.wanted_back.borrow().keys().map(ObjectId::to_string));
        }
        Ok(Response::new(v1::ListInputsResponse {
            ids: index.inputs_after(after).map(ObjectId::to_string).collect(),
            sequence: index.sequence(),
            missing,
        }))
    }
}
