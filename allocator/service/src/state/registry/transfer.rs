//! Checks a registry, and copies it from one place to another, while no allocator uses it. Also
//! stores the copy that a running allocator has made.

use super::{
    Content, Embedded, Ensemble, KeyFile, MEMBERS_PORT, RegistryError, Store,
    access::{self, AccessReport},
    backup_folder::{self, BackupFolder},
    export,
};
use crate::{
    config::Config,
    state::{registry::candidacy::Candidacy, store_claim::StoreClaim},
};
use headroom_allocator_core::{epoch::Epoch, machine::Machine, record::Record};
use headroom_client::discovery::{EnsembleUrl, NoSession};
use headroom_jobs::engine::Engine;
use headroom_server::{clock::since_1970, ownership::keep_owner};
use headroom_tls::replace_private;
use headroom_types::time::{Time, millis};
use std::{
    collections::BTreeMap,
    fmt, io,
    path::{Path, PathBuf},
    str::FromStr,
    time::Duration,
};
use thiserror::Error;
use tokio::task::spawn_blocking;
use tracing::warn;

/// Session timeout of a copy. ZooKeeper's defaults allow it.
const SESSION: Duration = Duration::from_secs(10);
/// No more epochs than this have begun since a backup. Each start of an allocator begins one: this
/// is a start a minute for a week.
const UNSEEN_EPOCHS: u32 = 10_000;

/// A place whose name ends so is a file, whether it exists or not.
const FILE_ENDINGS: [&str; 3] = [".jsonl", ".json", ".gz"];

/// Where a registry is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    /// The state directory of a single allocator.
    Directory(PathBuf),
    /// A ZooKeeper ensemble.
    Ensemble(EnsembleUrl),
    /// A copy in a file, which may be compressed (`.gz`).
    File(PathBuf),
}

/// A registry cannot be checked or copied.
#[derive(Debug, Error)]
pub enum TransferError {
    /// The registry refuses.
    #[error(transparent)]
    Registry(#[from] RegistryError),
    /// There is none.
    #[error("{0} has no registry")]
    Missing(Place),
    /// The target is in use by a cluster.
    #[error("{0} already has a registry; --replace replaces it")]
    Occupied(Place),
    /// The target is a file of another kind. `--replace` was meant for a backup.
    #[error("{0} is not a backup of a registry, so it stays as it is; choose another name")]
    NoBackup(Place),
    /// An allocator leads.
    #[error("allocators are running at {0}; stop them first")]
    Running(EnsembleUrl),
    /// Without the key, the records could not be closed to others, or not be opened by the allocators.
    #[error(
        "the registry is that of a closed cluster, and its records on {0} need that cluster's key; name the file \
         with --key, or put it on this machine with `headroom key restore`"
    )]
    NeedsKey(EnsembleUrl),
    /// The ensemble refuses.
    #[error("{url}: {source}")]
    Ensemble {
        /// The ensemble.
        url: EnsembleUrl,
        /// The client's error.
        source: NoSession,
    },
    /// A copy in a file can't be read or written.
    #[error("{path}: {source}")]
    File {
        /// The file.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The work was interrupted.
    #[error("interrupted")]
    Interrupted,
}

/// How a copy is made.
#[derive(Clone, Copy, Debug, Default)]
pub struct CopyOptions {
    /// An existing registry is overwritten.
    pub replace: bool,
    /// The caller copies the files of the store too.
    pub with_files: bool,
}

/// What a registry has.
#[derive(Clone, Debug, PartialEq)]
pub struct Summary {
    /// The newest epoch.
    pub epoch: u32,
    /// How many records there are of each kind.
    pub records: BTreeMap<String, usize>,
    /// Who gets in from now on, if it was restored for allocators to use.
    pub access: Option<AccessReport>,
    /// All its records.
    pub content: Vec<Record>,
    /// Whether its unfinished jobs were paused, because it is older than what the cluster has done.
    pub is_paused: bool,
}

/// Reads a registry and restores it, as an allocator would.
///
/// # Errors
/// There is none, it is in use, or an allocator would refuse it.
pub async fn check(place: &Place, key: Option<&KeyFile>) -> Result<Summary, TransferError> {
    summarize(&read(&place.with_key(key)).await?)
}

/// Copies a registry, in a new epoch above those of both places. A crash leaves the target as it was,
/// or complete, or refused as unfinished.
///
/// # Errors
/// As [`check`], or the target has a registry and `replace` is false.
pub async fn copy(
    from: &Place,
    to: &Place,
    options: CopyOptions,
    key: Option<&KeyFile>,
) -> Result<Summary, TransferError> {
    let content = read(&from.with_key(key)).await?;
    summarize(&content)?;
    if let Place::Ensemble(url) = to
        && !url.has_password()
        && access::closed(&content).is_some()
        && key.is_none_or(|key| key.own().check(&content.records).is_err())
    {
        return Err(TransferError::NeedsKey(url.clone()));
    }
    let to = &to.with_key(key);
    if let Place::File(path) = to {
        let file = export::encode(&content).map_err(|source| file_error(path, source))?;
        let with_files = options.with_files && from.has_all_files(&content.records);
        return save(&file, path, CopyOptions { with_files, ..options });
    }
    let place = to.clone();
    with_store(to, move |store| restore(store, place, content, options.replace)).await
}

fn restore(
    store: &mut dyn Store,
    place: Place,
    mut content: Content,
    replace: bool,
) -> Result<Summary, TransferError> {
    let found = match store.load() {
        Err(RegistryError::Unfinished(_)) => Content::default(),
        // Only an ensemble comes here: a damaged file can't be opened, and is moved away.
        Err(error) if replace && error.is_about_content() => {
            warn!("replacing what cannot be read: {error}");
            Content::default()
        }
        found => found?,
    };
    let is_free = found.epoch.is_none() && found.values.is_empty();
    if !is_free && !replace {
        return Err(TransferError::Occupied(place));
    }
    let last = [content.epoch, found.epoch].into_iter().flatten();
    let last = last.max_by_key(|epoch| epoch.number);
    let is_complete = content.is_complete && is_free;
    let number = last.map_or(0, |last| last.number);
    let unseen = if content.is_complete { 0 } else { number + UNSEEN_EPOCHS };
    let now_s = since_1970().as_secs();
    let mut report = access::reconcile(&mut content, &found, now_s);
    let epoch = Epoch::after(last, &content.records, found.heard.max(unseen), is_complete);
    let epoch = epoch.ok_or(RegistryError::LastEpoch { last: number })?;
    let summary = summarize(&content)?;
    // Also for a complete copy, because its source can still be started.
    let mut added = StoreClaim::of(&content.records).records_for_copy();
    if !content.is_complete {
        added.extend(Engine::records_for_restore(
            &content.records,
            &found.records,
            millis(since_1970()),
        ));
    }
    for record in added {
        content.values.extend(record.value().map(|value| (record.key(), value)));
        content.records.retain(|other| other.key() != record.key());
        content.records.push(record);
    }
    // A cluster that has served members from here has its port, or does without one on purpose. A port without a
    // registry is safe, because a new cluster closes itself.
    if let Place::Directory(directory) = &place
        && access::closed(&found).is_none()
    {
        report.members_port = keep_members_port(directory, access::members_port(&content, now_s))?;
    }
    store.replace(epoch, &content)?;
    Ok(Summary {
        epoch: epoch.number,
        access: Some(report),
        is_paused: !content.is_complete,
        ..summary
    })
}

/// Stores the address of the members' port, unless there is one. Returns what it has stored.
fn keep_members_port(
    directory: &Path,
    address: Option<String>,
) -> Result<Option<String>, TransferError> {
    let file = directory.join(MEMBERS_PORT);
    let Some(address) = address.filter(|_| !file.exists()) else { return Ok(None) };
    let stored = keep_owner(directory, || replace_private(&file, address.as_bytes()));
    stored.and_then(|written| written).map_err(|source| file_error(&file, source))?;
    Ok(Some(address))
}

/// Checks the copy that an allocator has made of its registry, and stores it at `path`.
///
/// # Errors
/// The copy is damaged, or the file can't be written, or it exists and `replace` is false.
pub fn save(copy: &[u8], path: &Path, options: CopyOptions) -> Result<Summary, TransferError> {
    let content = export::decode(copy).map_err(|source| file_error(path, source))?;
    let summary = summarize(&content)?;
    let place = Place::File(path.to_owned());
    if path.exists() && !options.replace {
        return Err(TransferError::Occupied(place));
    }
    if path.exists() && !has_file_name(path) && !export::is_copy(path) {
        return Err(TransferError::NoBackup(place));
    }
    let copy = backup_folder::with_name(copy, path, options.with_files);
    export::write_copy(path, &copy).map_err(|source| file_error(path, source))?;
    Ok(summary)
}

fn summarize(content: &Content) -> Result<Summary, TransferError> {
    let epoch = content.epoch.unwrap_or(Epoch::from(0));
    let mut records = BTreeMap::new();
    for key in content.values.keys() {
        *records.entry(key.split('/').next().unwrap_or_default().to_owned()).or_default() += 1;
    }
    let mut machine = Machine::new(Config::default().settings(), epoch);
    machine.restore(Time::ZERO, content.records.clone()).map_err(RegistryError::from)?;
    Ok(Summary {
        epoch: epoch.number,
        records,
        access: None,
        is_paused: false,
        content: content.records.clone(),
    })
}

async fn read(place: &Place) -> Result<Content, TransferError> {
    if let Place::File(path) = place {
        return export::read(path).map_err(|source| file_error(path, source));
    }
    let missing = || TransferError::Missing(place.clone());
    if let Place::Directory(path) = place
        && !path.join("registry.redb").exists()
    {
        return Err(missing());
    }
    let content = with_store(place, |store| Ok(store.load()?)).await?;
    if content.epoch.is_some() { Ok(content) } else { Err(missing()) }
}

/// Opens the store of a place for `work`, which runs where it may block.
async fn with_store<T: Send + 'static>(
    place: &Place,
    work: impl FnOnce(&mut dyn Store) -> Result<T, TransferError> + Send + 'static,
) -> Result<T, TransferError> {
    let url = match place {
        Place::Directory(path) | Place::File(path) => {
            let opened = keep_owner(path, || Embedded::open(path));
            let mut store = opened.map_err(|source| file_error(path, source))??;
            let done = spawn_blocking(move || work(&mut store)).await;
            return done.map_err(|_| TransferError::Interrupted)?;
        }
        Place::Ensemble(url) => url,
    };
    let failed = |source| TransferError::Ensemble { url: url.clone(), source };
    let candidacy = Candidacy::alone(url, SESSION).await.map_err(failed)?;
    let candidacy = candidacy.ok_or_else(|| TransferError::Running(url.clone()))?;
    let lease = candidacy.lease();
    let mut store = Ensemble::new(url.clone(), None, candidacy.clone(), lease)?;
    let done = spawn_blocking(move || work(&mut store)).await;
    candidacy.leave().await;
    done.map_err(|_| TransferError::Interrupted)?
}

fn has_file_name(path: &Path) -> bool {
    let name = path.as_os_str().as_encoded_bytes();
    FILE_ENDINGS.iter().any(|ending| name.ends_with(ending.as_bytes()))
}

fn file_error(path: &Path, source: io::Error) -> TransferError {
    TransferError::File { path: path.to_owned(), source }
}

impl Place {
    fn with_key(&self, key: Option<&KeyFile>) -> Self {
        match (self, key) {
            (Self::Ensemble(url), Some(file)) => Self::Ensemble(url.with_key(&file.key)),
            _ => self.clone(),
        }
    }

    /// Whether all files that its records name should be in [`Self::existing_files`].
    #[must_use]
    pub fn has_all_files(&self, records: &[Record]) -> bool {
        match self {
            Self::File(path) => !BackupFolder::of(path).is_ok_and(|folder| folder.is_left_out),
            Self::Directory(_) | Self::Ensemble(_) => !StoreClaim::of(records).is_bucket(),
        }
    }

    /// As [`Self::files`], for reading. A backup may have had another name.
    #[must_use]
    pub fn existing_files(&self) -> Option<PathBuf> {
        if let Self::File(path) = self
            && let Ok(folder) = BackupFolder::of(path)
        {
            return Some(folder.path);
        }
        self.files()
    }

    /// The directory for the files of its store. `None`: each allocator has its own.
    #[must_use]
    pub fn files(&self) -> Option<PathBuf> {
        match self {
            Self::Directory(path) => Some(path.join(super::STORE_DIR)),
            Self::File(path) => Some(backup_folder::default_path(path)),
            Self::Ensemble(_) => None,
        }
    }
}

impl FromStr for Place {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if EnsembleUrl::is_scheme_of(text) {
            return text.parse().map(Self::Ensemble);
        }
        let path = PathBuf::from(text);
        // Operators rename, rotate and compress backups. Only the name of a new one counts.
        match path.is_file() || has_file_name(&path) && !path.is_dir() {
            true => Ok(Self::File(path)),
            false => Ok(Self::Directory(path)),
        }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) | Self::File(path) => path.display().fmt(f),
            Self::Ensemble(url) => url.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests;
