//! Sends files to the allocator, from which nodes fetch them. So nobody has to connect to this machine.

use std::io::{self, Read as _, Seek as _};

use headroom_proto::v1::{PutInputRequest, Uri, inputs_client::InputsClient};
use headroom_server::inputs::{CHUNK_BYTES, sha256};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, transport::Channel};

use super::upload::Upload;
use crate::client::Client;
use crate::failure::Failure;
use crate::user::current_user;

/// Chunks that wait for the connection.
const MAX_QUEUED_CHUNKS: usize = 4;

/// Returns the URIs by which tasks get the files. What the allocator has already is not sent again.
pub(crate) async fn store(uploads: &[Upload], client: &Client) -> Result<Vec<Uri>, Failure> {
    if uploads.is_empty() {
        return Ok(Vec::new());
    }
    let (mut inputs, mut uris) = (client.inputs().await?, Vec::new());
    for upload in uploads {
        let stored = store_one(upload, &mut inputs).await.map_err(|status| {
            let message = match status.code() {
                Code::Unimplemented => "the allocator stores no files; upgrade it".to_owned(),
                Code::Unknown | Code::Unavailable | Code::Cancelled | Code::Internal => format!(
                    "{upload}: the upload broke ({}); nothing was started, so repeat the command",
                    status.message()
                ),
                _ => format!("{upload}: {}", status.message()),
            };
            Failure::Call { action: "cannot send the job's files", message }
        });
        uris.push(upload.uri(stored?));
    }
    Ok(uris)
}

async fn store_one(upload: &Upload, inputs: &mut InputsClient<Channel>) -> Result<String, Status> {
    let unreadable = |error: io::Error| Status::invalid_argument(error.to_string());
    let mut file = upload.open().map_err(unreadable)?;
    let size_bytes = file.metadata().map_err(unreadable)?.len();
    super::upload::check_storable(size_bytes).map_err(unreadable)?;
    let sha256 = sha256(&file).map_err(unreadable)?;
    let header = PutInputRequest { size_bytes, sha256, login: current_user(), data: Vec::new() };
    let known = inputs.put_input(tokio_stream::once(header.clone())).await?.into_inner().uri;
    if !known.is_empty() {
        return Ok(known);
    }
    file.rewind().map_err(unreadable)?;
    let (sender, messages) = mpsc::channel(MAX_QUEUED_CHUNKS);
    // After a read error the allocator gets too little, and refuses the file.
    std::thread::spawn(move || {
        let mut next = Some(header);
        while next.take().is_some_and(|message| sender.blocking_send(message).is_ok()) {
            let mut data = Vec::with_capacity(CHUNK_BYTES);
            let read = (&file).take(CHUNK_BYTES as u64).read_to_end(&mut data);
            next =
                read.is_ok_and(|it| it > 0).then(|| PutInputRequest { data, ..Default::default() });
        }
    });
    let uri = inputs.put_input(ReceiverStream::new(messages)).await?.into_inner().uri;
    if uri.is_empty() {
        Err(Status::invalid_argument("it has changed while it was sent"))
    } else {
        Ok(uri)
    }
}
