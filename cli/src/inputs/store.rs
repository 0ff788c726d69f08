//! Sends files to the store, from which nodes fetch them. So nobody has to connect to this machine.

use std::io;

use headroom_proto::v1::{PutFileRequest, Uri, inputs_client::InputsClient};
use headroom_server::store::{StoreError, sha256};
use headroom_server::transfer::{self, Chunks, Sender};
use tonic::{Status, transport::Channel};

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
            let message = format!("{upload}: {}; nothing was started", status.message());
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
    let stored = transfer::put(inputs, (Sender::User, &header), &open).await;
    stored.map_err(|error| match error {
        StoreError::Call(status) => *status,
        StoreError::Checksum => Status::invalid_argument("it has changed while it was sent"),
        error => Status::invalid_argument(error.to_string()),
    })
}
