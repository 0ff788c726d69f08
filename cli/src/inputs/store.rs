//! Sends files to the store, from which nodes fetch them. So nobody has to connect to this machine.

use std::io;

use headroom_proto::v1::{PutFileRequest, PutInputRequest, Uri, inputs_client::InputsClient};
use headroom_server::store::{StoreError, sha256};
use headroom_server::transfer::{self, Chunks, MAX_QUEUED_CHUNKS, Sender};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, transport::Channel};

use super::upload::Upload;
use crate::client::Client;
use crate::failure::Failure;
use crate::retry::Retries;
use crate::user::current_user;

/// Returns the URIs by which tasks get the files. What the allocator has already is not sent again.
pub(crate) async fn store(uploads: &[Upload], client: &Client) -> Result<Vec<Uri>, Failure> {
    if uploads.is_empty() {
        return Ok(Vec::new());
    }
    Retries::default().call(|| store_all(uploads, client)).await
}

async fn store_all(uploads: &[Upload], client: &Client) -> Result<Vec<Uri>, Failure> {
    let mut inputs = client.inputs().await?;
    let mut uris = Vec::new();
    for upload in uploads {
        let stored = store_one(upload, &mut inputs).await.map_err(|status| {
            let message = match status.code() {
                Code::Unimplemented => "the allocator stores no files; upgrade it".to_owned(),
                _ => format!("{upload}: {}; nothing was started", status.message()),
            };
            Failure::of_transfer("cannot send the job's files", status.code(), message)
        });
        uris.push(upload.uri(stored?));
    }
    Ok(uris)
}

async fn store_one(upload: &Upload, inputs: &mut InputsClient<Channel>) -> Result<String, Status> {
    let unreadable = |error: io::Error| Status::invalid_argument(error.to_string());
    let file = upload.open().map_err(unreadable)?;
    let size_bytes = file.metadata().map_err(unreadable)?.len();
    super::upload::check_storable(size_bytes).map_err(unreadable)?;
    let sha256 = sha256(&file).map_err(unreadable)?;
    let header = PutFileRequest { size_bytes, sha256, login: current_user(), ..Default::default() };
    // The thread of a failed try may still be reading, so each try needs an offset of its own.
    let open = || Ok(Chunks::of_file(&header.sha256, upload.open()?));
    let stored = match transfer::put(inputs, (Sender::User, &header), &open).await {
        Err(StoreError::Call(status)) if status.code() == Code::Unimplemented => {
            put_input(inputs, &header, open().map_err(unreadable)?.unchecked()).await
        }
        stored => stored,
    };
    stored.map_err(|error| match error {
        StoreError::Call(status) => *status,
        StoreError::Checksum => Status::invalid_argument("it has changed while it was sent"),
        error => Status::invalid_argument(error.to_string()),
    })
}

/// For allocators before 0.6.
async fn put_input(
    inputs: &mut InputsClient<Channel>,
    header: &PutFileRequest,
    mut chunks: Chunks,
) -> Result<String, StoreError> {
    let PutFileRequest { size_bytes, sha256, login, .. } = header.clone();
    let header = PutInputRequest { size_bytes, sha256, login, data: Vec::new() };
    let known = inputs
        .put_input(tokio_stream::once(header.clone()))
        .await
        .map_err(Box::new)?
        .into_inner()
        .uri;
    if !known.is_empty() {
        return Ok(known);
    }
    let (sender, messages) = mpsc::channel(MAX_QUEUED_CHUNKS);
    // After a read error the allocator gets too little, and refuses the file.
    tokio::spawn(async move {
        let mut next = Some(header);
        while let Some(message) = next
            && sender.send(message).await.is_ok()
        {
            next = chunks
                .next()
                .await
                .ok()
                .flatten()
                .map(|data| PutInputRequest { data, ..Default::default() });
        }
    });
    let uri =
        inputs.put_input(ReceiverStream::new(messages)).await.map_err(Box::new)?.into_inner().uri;
    if uri.is_empty() { Err(StoreError::Checksum) } else { Ok(uri) }
}
