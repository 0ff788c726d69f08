//! The files of the store in a backup. Each is checked by its hash, and none that is there already is copied again.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::Path;

use headroom_allocator::state::registry::transfer::Place;
use headroom_client::Allocators;
use headroom_proto::v1::GetInputRequest;
use headroom_server::ownership::keep_owner;
use headroom_server::store::{self, ObjectId, StoreError};
use headroom_server::transfer::{Chunks, Content, with_fallback};
use serde::Serialize;
use tokio::{runtime::Handle, task::block_in_place};
use tonic::Code;

use crate::client::Client;
use crate::failure::Failure;

#[derive(Debug, Default, Serialize)]
pub(super) struct Copied {
    count: usize,
    /// Jobs name them, but the source lacks them or they are damaged.
    missing: usize,
    #[serde(skip)]
    advice: &'static str,
}

impl Copied {
    pub(super) fn describe(&self) -> String {
        let count = if self.count > 0 { format!("; files: {}", self.count) } else { String::new() };
        let Self { missing, advice, .. } = self;
        if *missing == 0 {
            count
        } else {
            format!("{count}\n{missing} files of the store were not copied: {advice}.")
        }
    }
}

const LACKING: &str = "the source lacks them, or they are damaged";

fn is_lacking(error: &StoreError) -> bool {
    match error {
        StoreError::Call(status) => {
            [Code::NotFound, Code::DataLoss, Code::Unimplemented].contains(&status.code())
        }
        StoreError::Read(error) => error.kind() == std::io::ErrorKind::NotFound,
        error => matches!(error, StoreError::Checksum),
    }
}

async fn copy_each(
    named: &BTreeSet<ObjectId>,
    dir: &Path,
    open: impl AsyncFn(&ObjectId, bool) -> Result<Chunks, StoreError>,
) -> Result<Copied, Failure> {
    let mut copied = Copied { advice: LACKING, ..Copied::default() };
    for id in named {
        let copy = async |direct| {
            if id.path_in(dir).exists() {
                Ok(())
            } else {
                open(id, direct).await?.save(id, dir, 0).await
            }
        };
        match with_fallback(copy).await {
            Ok(()) => copied.count += 1,
            Err(error) if is_lacking(&error) => copied.missing += 1,
            Err(error) => {
                let message = format!("{error}; repeat the command with --replace");
                return Err(Failure::Call {
                    action: "the registry is copied, but not all files",
                    message,
                });
            }
        }
    }
    Ok(copied)
}

/// Has the directory beside a backup contain the files that its jobs name, and no others.
pub(super) async fn save(
    named: &BTreeSet<ObjectId>,
    address: &Allocators,
    file: &Place,
) -> Result<Copied, Failure> {
    let (dir, inputs) =
        (file.files().unwrap_or_default(), Client::connect(address).await?.inputs().await?);
    let open = async |id: &ObjectId, direct| {
        let request = GetInputRequest { id: id.to_string(), direct };
        Content::of(id, inputs.clone().copy_file(request)).await?.file()
    };
    let copied = copy_each(named, &dir, open).await?;
    let outdated = store::scan(&dir).into_iter().filter(|file| !named.contains(&file.id));
    outdated.for_each(|file| _ = fs::remove_file(file.id.path_in(&dir)));
    Ok(copied)
}

/// `state_dir` stands in for an ensemble.
pub(super) async fn copy(
    named: &BTreeSet<ObjectId>,
    (from, to): (&Place, &Place),
    state_dir: Option<&Path>,
) -> Result<Copied, Failure> {
    let dir =
        |place: &Place| place.files().or_else(|| Place::Directory(state_dir?.to_owned()).files());
    let Some((from, to)) = dir(from).zip(dir(to)) else {
        let advice = "each allocator of an ensemble has its own, so name the state directory of one with --files";
        return Ok(Copied { count: 0, missing: named.len(), advice });
    };
    let open = async |id: &ObjectId, _| {
        Ok(Chunks::of_file(id.sha256(), File::open(id.path_in(&from)).map_err(StoreError::Read)?))
    };
    // Root may restore for the allocator's user.
    let unwritable = |source| Failure::Io { action: "cannot copy the files of the store", source };
    if named.is_empty() {
        return Ok(Copied::default());
    }
    keep_owner(to.parent().unwrap_or(&to), || store::create_dir(&to).ok()).map_err(unwritable)?;
    block_in_place(|| keep_owner(&to, || Handle::current().block_on(copy_each(named, &to, open))))
        .map_err(unwritable)?
}
