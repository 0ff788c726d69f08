//! A standby copies the leader's input files, so that it has them when it leads. It returns the files
//! that the leader lacks. It deletes a file only if no record names it, or if it is a result that the leader has.

use headroom_client::discovery::Allocators;
use headroom_proto::v1::{ListInputsRequest, PutFileRequest, inputs_client::InputsClient};
use headroom_server::store::{self as files, ObjectId, StoreError};
use headroom_server::transfer::{self, Chunks, Content, Sender};
use std::{collections::BTreeSet, error::Error, fs, net::SocketAddr, path::Path, time::Duration};
use tokio::time::Instant;
use tonic::{
    Code,
    transport::{Channel, Endpoint},
};

/// After so long it lists all files again, and removes those that the leader has removed.
const FULL_LIST_INTERVAL: Duration = Duration::from_secs(600);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_LIST_BYTES: usize = 256 << 20;

/// Copies files into `dir` for a while. `own`: this allocator's address in the election.
pub async fn follow(
    leader: &Allocators,
    own: SocketAddr,
    dir: &Path,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let settings = |to: Endpoint| to.connect_timeout(CALL_TIMEOUT).timeout(CALL_TIMEOUT);
    let channel = leader.connect(settings).await?;
    let mut client = InputsClient::new(channel.clone()).max_decoding_message_size(MAX_LIST_BYTES);
    let (began, mut after) = (Instant::now(), 0);
    while began.elapsed() < FULL_LIST_INTERVAL {
        let request = ListInputsRequest { standby: own.to_string(), after };
        let list = client.list_inputs(request).await?.into_inner();
        if after == 0 {
            let kept: BTreeSet<_> = list.ids.iter().chain(&list.missing).collect();
            let removed =
                files::scan(dir).into_iter().filter(|it| !kept.contains(&it.id.to_string()));
            removed.for_each(|file| _ = fs::remove_file(file.id.path_in(dir)));
        }
        // These come first: they may be the only copies, and a full disk here must not hold them back.
        for id in &list.missing {
            // The leader may be of a release that takes none back, or be full.
            let _ = give_back(&client, &id.parse()?, dir).await;
        }
        for id in &list.ids {
            let id: ObjectId = id.parse()?;
            if id.path_in(dir).exists() {
                continue;
            }
            let copied = async {
                Content::get(channel.clone(), &id, false).await?.file()?.save(&id, dir, 0).await
            };
            match copied.await {
                // The leader has removed it meanwhile.
                Err(StoreError::Call(status))
                    if [Code::NotFound, Code::DataLoss].contains(&status.code()) => {}
                downloaded => downloaded?,
            }
        }
        after = list.sequence;
    }
    Ok(())
}

async fn give_back(
    client: &InputsClient<Channel>,
    id: &ObjectId,
    dir: &Path,
) -> Result<String, StoreError> {
    let path = id.path_in(dir);
    let header = PutFileRequest {
        size_bytes: fs::metadata(&path).map_err(StoreError::Read)?.len(),
        sha256: id.sha256().to_owned(),
        owner_key: id.owner_key().to_owned(),
        ..PutFileRequest::default()
    };
    transfer::put(client, (Sender::Standby, &header), || {
        Ok(Chunks::of_file(id.sha256(), fs::File::open(&path)?))
    })
    .await
}
