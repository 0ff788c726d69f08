//! Where records survive. A store knows keys and values; only the core knows what a record is.

pub mod access;
pub mod backup_folder;
mod embedded;
mod ensemble;
pub(crate) mod export;
mod lock;
mod own_key;
pub mod transfer;

pub use crate::migrate::{Changes, Values};
pub use embedded::Embedded;
pub use ensemble::Ensemble;
pub use own_key::{CLUSTER_KEY, MEMBERS_PORT, OwnKey};
pub use own_key::{KeyFile, replace_lost_key, restore_key};

use crate::migrate::{self, MigrationSettings};
use headroom_allocator_core::{
    epoch::Epoch,
    record::{FORMAT, NotRestored, Record, Unreadable},
};
use headroom_client::discovery::EnsembleUrl;
use std::{io, path::PathBuf, time::SystemTime};
use thiserror::Error;
use tracing::info;
use uuid::Uuid;

/// The file of an embedded registry, in a state directory.
pub(crate) const REGISTRY_FILE: &str = "registry.redb";
/// The directory of the store, in a state directory.
pub const STORE_DIR: &str = "inputs";

/// What a store holds, in the format in which it holds that.
#[derive(Debug)]
pub struct Snapshot {
    /// The store's name in messages.
    pub path: PathBuf,
    /// The format of the values. It is at most [`FORMAT`].
    pub format: u64,
    /// It has no records yet.
    pub content: Content,
}

/// What a store holds, in the present format.
#[derive(Debug, Default)]
pub struct Content {
    /// All records as they are stored.
    pub values: Values,
    /// The same records, in any order.
    pub records: Vec<Record>,
    /// The cluster's id. None: a single allocator keeps the registry, and needs no id.
    pub cluster: Option<String>,
    /// The newest epoch that was begun; none: the store is new.
    pub epoch: Option<Epoch>,
    /// An epoch that was begun for certain, should the store have lost it.
    pub heard: u32,
    /// Whether nothing is missing that an allocator made durable. A copy that was restored lacks
    /// what came after it.
    pub is_complete: bool,
}

impl Content {
    /// Reads the records from the values.
    ///
    /// # Errors
    /// A record can't be read.
    pub(crate) fn with_records(self) -> Result<Self, Unreadable> {
        let records = self.values.iter().map(|(key, value)| Record::read(key, value));
        Ok(Self { records: records.collect::<Result<_, _>>()?, ..self })
    }
}

impl Snapshot {
    /// Returns the content. If it had to be migrated, also returns the changes that the store lacks.
    fn open(
        self,
        settings: &MigrationSettings,
    ) -> Result<(Content, Option<Changes>), RegistryError> {
        let Self { path, format, mut content } = self;
        let migration =
            (format < FORMAT).then(|| migrate::run(format, &mut content.values, settings));
        let changes = migration.transpose()?;
        let content = content.with_records();
        Ok((content.map_err(|source| RegistryError::Unreadable { path, source })?, changes))
    }
}

/// Keeps the records of one cluster for one allocator at a time.
pub trait Store: Send {
    /// All that is durable. After a failed commit this tells what became of it.
    ///
    /// # Errors
    /// It cannot be read.
    fn read(&mut self) -> Result<Snapshot, RegistryError>;

    /// As [`Store::read`], in the present format. The store stays as it is.
    ///
    /// # Errors
    /// It cannot be read.
    fn load(&mut self) -> Result<Content, RegistryError> {
        Ok(self.read()?.open(&MigrationSettings::default())?.0)
    }

    /// Makes these changes and the present format durable, in one step.
    ///
    /// # Errors
    /// The step failed, or its outcome is uncertain: [`Store::read`] says which.
    fn migrate(&mut self, changes: Changes) -> Result<(), RegistryError>;

    /// Makes an epoch durable. From then on allocators of older epochs cannot commit.
    ///
    /// # Errors
    /// It is not durable.
    fn begin_epoch(&mut self, epoch: Epoch) -> Result<(), RegistryError>;

    /// Makes all of these records durable, or none. Without records it tries whether it could.
    ///
    /// # Errors
    /// The commit failed, or its outcome is uncertain: [`Store::load`] says which.
    fn commit(&mut self, records: &[Record]) -> Result<(), RegistryError>;

    /// Replaces everything by the cluster and the records of `content`, and begins an epoch, in one
    /// step. A crash leaves the old content or the new, or a store that [`Store::load`] refuses as
    /// unfinished. After an error, the store must be opened again.
    ///
    /// # Errors
    /// The new content is not durable.
    fn replace(&mut self, epoch: Epoch, content: &Content) -> Result<(), RegistryError>;
}

/// An epoch below the first one of an empty store.
fn before_first() -> u32 {
    // A clock before 1970 is as good as none.
    let unix = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    Epoch::before_first(unix, Uuid::new_v4().as_fields().0)
}

/// Begins a new epoch above every one before it, and returns the durable records. `heard`: an epoch
/// that an agent knows and this store does not.
///
/// # Errors
/// The store cannot be read or written, or no epoch is left.
pub fn begin(
    store: &mut dyn Store,
    heard: Option<u32>,
) -> Result<(Epoch, Vec<Record>), RegistryError> {
    let (content, migration) = store.read()?.open(&MigrationSettings::default())?;
    begin_with(store, content, migration, heard)
}

fn begin_with(
    store: &mut dyn Store,
    content: Content,
    migration: Option<Changes>,
    heard: Option<u32>,
) -> Result<(Epoch, Vec<Record>), RegistryError> {
    let Content { records, epoch, heard: known, is_complete, .. } = content;
    let last = epoch.map_or(0, |epoch| epoch.number);
    let is_complete = is_complete && heard.is_none();
    let least = if epoch.is_none() { before_first() } else { 0 };
    let known = known.max(heard.unwrap_or(0)).max(least);
    let epoch = Epoch::after(epoch, &records, known, is_complete);
    let epoch = epoch.ok_or(RegistryError::LastEpoch { last })?;
    store.begin_epoch(epoch)?;
    if let Some(changes) = migration {
        info!(changed_records = changes.len(), "migrating the registry to format {FORMAT}");
        store.migrate(changes)?;
    }
    Ok((epoch, records))
}

/// A registry whose epoch has begun.
pub struct Begun {
    pub store: Box<dyn Store>,
    pub epoch: Epoch,
    pub records: Vec<Record>,
}

impl Begun {
    /// As [`begin`], for an allocator with this key. Without the cluster's, it changes nothing.
    pub fn new(
        store: impl Store + 'static,
        key: &OwnKey,
        settings: &MigrationSettings,
    ) -> Result<Self, RegistryError> {
        let mut store = Box::new(store);
        let (content, migration) = store.read()?.open(settings)?;
        key.check(&content.records)?;
        let (epoch, records) = begin_with(&mut *store, content, migration, None)?;
        Ok(Self { store, epoch, records })
    }
}

/// A failure of the registry.
#[derive(Debug, Error)]
pub enum RegistryError {
    /// The directory cannot be created or read.
    #[error("state directory {path}: {source}")]
    Directory {
        /// The directory.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// Another allocator works there.
    #[error(
        "state directory {path} is in use by another allocator{holder}; stop that one, or give this one another state_dir"
    )]
    InUse {
        /// The directory.
        path: PathBuf,
        /// " (process 12)", if it can be told.
        holder: String,
    },
    /// No room.
    #[error("the state directory {path} is full; free space, the allocator goes on by itself")]
    Full {
        /// The directory.
        path: PathBuf,
    },
    /// Reading or writing failed.
    #[error("registry {path}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The file has no content. No allocator leaves it so.
    #[error(
        "registry {path} is empty: something has truncated it; restore a copy, or remove it to start without roles and frameworks"
    )]
    Empty {
        /// The file.
        path: PathBuf,
    },
    /// The file is not what an allocator wrote.
    #[error(
        "registry {path} is damaged ({what}); it was left as it is: restore a copy, or move it away to start without roles and frameworks"
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        what: String,
    },
    /// A record has a value that this allocator cannot read.
    #[error("registry {path}: {source}; use the allocator that wrote it, or restore a copy")]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The record and the fault in it.
        source: Unreadable,
    },
    /// A record contradicts the bounds or rules of this allocator.
    #[error("{0}; use the allocator that wrote it, or restore a copy of the registry")]
    NotRestored(#[from] NotRestored),
    /// A later release has written it.
    #[error(
        "registry {path} has format {found}, and this allocator knows formats up to {FORMAT}; use the newer allocator, \
         or restore a backup from before the upgrade"
    )]
    Newer {
        /// The file.
        path: PathBuf,
        /// Its format.
        found: u64,
    },
    /// The cluster is closed, and belongs to another key.
    #[error(
        "the cluster is closed, and this allocator lacks its key: `headroom key restore FILE` brings it back, or \
         `headroom allocator --join` with an invitation of `headroom invite --allocator` from the leader's machine; if \
         all allocators have lost it, `headroom secure --new-key`"
    )]
    OtherKey,
    /// This allocator no longer leads.
    #[error("another allocator may lead now")]
    Deposed,
    /// The ensemble refused a request.
    #[error("registry {registry}: {source}")]
    Ensemble {
        /// The ensemble and the path.
        registry: EnsembleUrl,
        /// Its error.
        source: zookeeper_client::Error,
    },
    /// Something else uses the path.
    #[error(
        "registry {registry}: {path} has {found:?}, which no Headroom wrote; give each cluster a path of its own"
    )]
    Foreign {
        /// The ensemble and the path.
        registry: EnsembleUrl,
        /// The node.
        path: &'static str,
        /// Its unknown child.
        found: String,
    },
    /// The allocator has served another cluster.
    #[error(
        "registry {registry} {found}, but this allocator has served cluster {known}; correct the path, or remove {} to serve this one", file.display()
    )]
    OtherCluster {
        /// The ensemble and the path.
        registry: EnsembleUrl,
        /// What the registry is.
        found: String,
        /// The cluster's id.
        known: String,
        /// The file that says so.
        file: PathBuf,
    },
    /// A copy to the ensemble has begun, and never ended.
    #[error("a copy to registry {0} was interrupted; repeat it")]
    Unfinished(EnsembleUrl),
    /// ZooKeeper refuses nodes of this size.
    #[error("record {key:?} has {bytes} bytes, more than an ensemble can store")]
    TooLarge {
        /// The record's key.
        key: String,
        /// Its size.
        bytes: usize,
    },
    /// No epoch is left.
    #[error("no epoch is left after {last}; move the registry away to start without it")]
    LastEpoch {
        /// The last one.
        last: u32,
    },
}

impl RegistryError {
    /// Whether the registry can be reached, and what it holds is refused.
    fn is_about_content(&self) -> bool {
        matches!(
            self,
            Self::Damaged { .. }
                | Self::Unreadable { .. }
                | Self::NotRestored(_)
                | Self::Newer { .. }
        )
    }
}

pub mod candidacy;
#[cfg(test)]
mod tests;
