//! The files of the store in a backup. Each is checked by its hash, and none that is there and whole is copied again.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use headroom_allocator_service::{
    jobs::backup::Contents,
    state::registry::{
        backup_folder::others_in_folder_of,
        transfer::{self, Place},
    },
};
use headroom_proto::v1::{GetInputRequest, inputs_client::InputsClient};
use headroom_server::ownership::keep_owner;
use headroom_server::store::{self, MARKER_FILE, ObjectId, StoreError};
use headroom_server::transfer::{Chunks, Content, with_fallback};
use serde::Serialize;
use tokio::runtime::Handle;
use tokio::task::{JoinSet, block_in_place, spawn_blocking};
use tonic::{Code, transport::Channel};

use crate::client::Client;
use crate::failure::Failure;

/// Maximum number of files that are checked or copied at once.
const MAX_COPIES: usize = 16;

/// The files that a registry's jobs name.
pub(super) struct Wanted {
    pub(super) named: BTreeSet<ObjectId>,
    /// Those that the store must not have deleted. `None`: the source is not meant to have any.
    pub(super) needed: Option<BTreeSet<ObjectId>>,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct FileReport {
    count: usize,
    /// Jobs name them, but the source lacks them or they are damaged.
    missing: usize,
    /// Those of them that are damaged or needed.
    lost: usize,
    #[serde(skip)]
    whole: BTreeSet<ObjectId>,
    /// Why the missing files that are not lost are no error.
    #[serde(skip)]
    note: &'static str,
    /// What to do about the lost ones.
    #[serde(skip)]
    advice: String,
}

impl FileReport {
    pub(super) fn describe(&self) -> String {
        let count = if self.count > 0 { format!("; files: {}", self.count) } else { String::new() };
        match self.missing - self.lost {
            0 => count,
            others => format!("{count}\n{others} files of the store are left out: {}.", self.note),
        }
    }

    pub(super) fn failure(&self) -> Option<Failure> {
        let message = format!("{} of {}; {}", self.lost, self.count + self.missing, self.advice);
        (self.lost > 0).then_some(Failure::Call {
            action: "files of the store are missing or damaged",
            message,
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FileState {
    Whole,
    Absent,
    Damaged,
}

#[derive(Clone)]
enum Source {
    Cluster(Box<InputsClient<Channel>>),
    Directory(PathBuf),
}

impl Source {
    async fn copy(&self, id: &ObjectId, dir: &Path, direct: bool) -> Result<(), StoreError> {
        let chunks = match self {
            Self::Cluster(inputs) => {
                let request = GetInputRequest { id: id.to_string(), direct };
                Content::of(id, inputs.clone().copy_file(request)).await?.file()?
            }
            Self::Directory(from) => Chunks::of_file(
                id.sha256(),
                File::open(id.path_in(from)).map_err(StoreError::Read)?,
            ),
        };
        chunks.save(id, dir, 0).await
    }
}

async fn verify(id: &ObjectId, dir: &Path) -> io::Result<FileState> {
    let path = id.path_in(dir);
    match spawn_blocking(|| store::sha256(File::open(path)?)).await? {
        Ok(hash) if hash == id.sha256() => Ok(FileState::Whole),
        Ok(_) => Ok(FileState::Damaged),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(FileState::Absent),
        Err(error) => Err(error),
    }
}

/// Checks the file in `dir`, and unless it is whole, takes it from the source.
async fn repair(
    id: &ObjectId,
    dir: &Path,
    source: Option<Source>,
) -> Result<FileState, StoreError> {
    let found = verify(id, dir).await.map_err(StoreError::Read)?;
    let Some(source) = source else { return Ok(found) };
    match found {
        FileState::Whole => return Ok(found),
        FileState::Damaged => fs::remove_file(id.path_in(dir)).map_err(StoreError::Read)?,
        _ => {}
    }
    match with_fallback(|direct| source.copy(id, dir, direct)).await {
        Ok(()) => Ok(FileState::Whole),
        Err(StoreError::Checksum) => Ok(FileState::Damaged),
        Err(StoreError::Read(error)) if error.kind() == ErrorKind::NotFound => {
            Ok(FileState::Absent)
        }
        Err(StoreError::Call(status)) => match status.code() {
            Code::NotFound | Code::DataLoss => Ok(FileState::Absent),
            _ => Err(StoreError::Call(status)),
        },
        Err(error) => Err(error),
    }
}

/// `verified`: the files that this command has found whole before.
async fn repair_all(
    wanted: &Wanted,
    dir: &Path,
    source: Option<Source>,
    verified: &BTreeSet<ObjectId>,
) -> Result<FileReport, StoreError> {
    let note = match wanted.needed {
        Some(_) => "they are of finished jobs, and the store no longer had them",
        None => "they are in a bucket, or the backup was made without them",
    };
    let mut report = FileReport { note, whole: &wanted.named & verified, ..FileReport::default() };
    let mut waiting = wanted.named.difference(verified).cloned();
    let mut running = JoinSet::new();
    loop {
        for id in waiting.by_ref().take(MAX_COPIES - running.len()) {
            let dir = dir.to_owned();
            let source = source.clone();
            running.spawn(async move { repair(&id, &dir, source).await.map(|state| (id, state)) });
        }
        let Some(done) = running.join_next().await else { break };
        let (id, state) = done.map_err(|error| StoreError::Read(error.into()))??;
        let is_needed = wanted.needed.as_ref().is_some_and(|needed| needed.contains(&id));
        match state {
            FileState::Whole => _ = report.whole.insert(id),
            FileState::Absent if !is_needed => {}
            FileState::Absent | FileState::Damaged => report.lost += 1,
        }
    }
    report.count = report.whole.len();
    report.missing = wanted.named.len() - report.count;
    Ok(report)
}

fn interrupted(error: impl std::fmt::Display) -> Failure {
    let message = format!("{error}; repeat the command with --replace");
    Failure::Call { action: "the registry is copied, but not all files", message }
}

fn advice_about(dir: &Path) -> String {
    if dir.is_dir() {
        format!(
            "{} has the others. While the cluster has them, `registry save --replace` repairs a backup",
            dir.display()
        )
    } else {
        format!("there is no directory {}. Move them there, or add --without-files", dir.display())
    }
}

pub(super) async fn check(wanted: &Wanted, place: &Place) -> Result<FileReport, Failure> {
    let Some(dir) = place.existing_files() else {
        let note = "an ensemble has only the records";
        return Ok(FileReport { missing: wanted.named.len(), note, ..FileReport::default() });
    };
    let report =
        repair_all(wanted, &dir, None, &BTreeSet::new()).await.map_err(|error| Failure::Call {
            action: "cannot check the files of the store",
            message: format!("{}: {error}", dir.display()),
        })?;
    Ok(FileReport { advice: advice_about(&dir), ..report })
}

/// Copies the files into the folder beside a backup. `earlier`: of this command's last round.
pub(super) async fn save(
    wanted: &Wanted,
    client: &Client,
    file: &Place,
    earlier: FileReport,
) -> Result<FileReport, Failure> {
    let dir = file.files().unwrap_or_default();
    let source = Source::Cluster(Box::new(client.inputs().await?));
    let report =
        repair_all(wanted, &dir, Some(source), &earlier.whole).await.map_err(interrupted)?;
    let advice = "the backup has everything else. See `headroom status`, and repeat the command with --replace";
    Ok(FileReport { advice: advice.to_owned(), ..report })
}

/// Removes the files from a backup's folder that no backup beside it names. In doubt, all stay.
pub(super) async fn prune(mut named: BTreeSet<ObjectId>, backup: &Path) {
    let dir = Place::File(backup.to_owned()).files().unwrap_or_default();
    let files = store::scan(&dir);
    if files.iter().all(|file| named.contains(&file.id)) {
        return;
    }
    let Ok(others) = others_in_folder_of(backup) else { return };
    for other in others {
        let Ok(summary) = transfer::check(&Place::File(other), None).await else { return };
        let Ok(contents) = Contents::of(&summary.content) else { return };
        named.extend(contents.files);
    }
    for file in files.iter().filter(|file| !named.contains(&file.id)) {
        let _ = fs::remove_file(file.id.path_in(&dir));
    }
}

/// Creates a directory, and fills it. Root may restore for the allocator's user.
fn fill<T>(dir: &Path, work: impl FnOnce() -> T) -> Result<T, Failure> {
    let unwritable = |source| Failure::Io { action: "cannot copy the files of the store", source };
    keep_owner(dir.parent().unwrap_or(dir), || store::create_dir(dir).ok()).map_err(unwritable)?;
    keep_owner(dir, work).map_err(unwritable)
}

/// A directory is `None` for an ensemble.
pub(super) async fn copy(
    wanted: &Wanted,
    from: Option<PathBuf>,
    to: Option<PathBuf>,
) -> Result<FileReport, Failure> {
    let Some((from, to)) = from.zip(to) else {
        let note = "each allocator of an ensemble has its own, so name the state directory of one with --files";
        return Ok(FileReport { missing: wanted.named.len(), note, ..FileReport::default() });
    };
    if wanted.named.is_empty() {
        return Ok(FileReport::default());
    }
    let advice = advice_about(&from);
    let verified = BTreeSet::new();
    let copy = repair_all(wanted, &to, Some(Source::Directory(from)), &verified);
    let report = block_in_place(|| fill(&to, || Handle::current().block_on(copy)))?;
    Ok(FileReport { advice, ..report.map_err(interrupted)? })
}

/// Has the allocator of a restored state directory accept its store, also if the files were left out.
pub(super) fn mark_store(place: &Place) -> Result<(), Failure> {
    let (Place::Directory(_), Some(dir)) = (place, place.files()) else { return Ok(()) };
    match fill(&dir, || File::create_new(dir.join(MARKER_FILE)))? {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(interrupted(error)),
        _ => Ok(()),
    }
}
