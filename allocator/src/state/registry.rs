//! Where records survive. A store knows keys and values; only the core knows what a record is.

pub mod access;
pub mod backup_folder;
mod embedded;
mod ensemble;
pub(crate) mod export;
mod lock;
mod own_key;
pub mod transfer;

pub use embedded::Embedded;
pub(crate) use ensemble::Ensemble;
pub(crate) use own_key::{CLUSTER_KEY, MEMBERS_PORT, OwnKey};
pub use own_key::{KeyFile, replace_lost_key, restore_key};

use headroom_allocator_core::{
    epoch::Epoch,
    record::{FORMAT, Newer, NotRestored, Record, Unreadable, Version, read_all},
};
use headroom_client::discovery::EnsembleUrl;
use std::{collections::BTreeMap, io, path::PathBuf, time::SystemTime};
use thiserror::Error;
use tracing::warn;
use uuid::Uuid;

/// The file of an embedded registry, in a state directory.
pub(crate) const REGISTRY_FILE: &str = "registry.redb";
/// The directory of the store, in a state directory.
pub(crate) const STORE_DIR: &str = "inputs";

/// Keys and values of records.
pub type Values = BTreeMap<String, Vec<u8>>;

/// What a store holds.
#[derive(Debug, Default)]
pub struct Content {
    /// All records as they are stored.
    pub values: Values,
    /// The records that this allocator knows, in any order.
    pub records: Vec<Record>,
    /// What only newer allocators know.
    pub newer: Newer,
    /// Which allocators can lead with these records.
    pub version: Version,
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
    /// The content of a new store, but for its records.
    ///
    /// # Errors
    /// A record can't be read.
    pub(crate) fn read(version: Version, values: Values) -> Result<Self, Unreadable> {
        let (records, newer) = read_all(version, &values)?;
        Ok(Self { values, records, newer, version, ..Self::default() })
    }
}

/// Keeps the records of one cluster for one allocator at a time.
pub trait Store: Send {
    /// All that is durable. After a failed commit this tells what became of it.
    ///
    /// # Errors
    /// It cannot be read.
    fn load(&mut self) -> Result<Content, RegistryError>;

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
    let content = store.load()?;
    begin_with(store, content, heard)
}

fn begin_with(
    store: &mut dyn Store,
    content: Content,
    heard: Option<u32>,
) -> Result<(Epoch, Vec<Record>), RegistryError> {
    let Content { records, newer, epoch, heard: known, is_complete, .. } = content;
    if !newer.is_empty() {
        warn!(
            "a newer allocator has led this cluster. This one keeps what it does not know, without effect: {newer}"
        );
    }
    let last = epoch.map_or(0, |epoch| epoch.number);
    let is_complete = is_complete && heard.is_none();
    let least = if epoch.is_none() { before_first() } else { 0 };
    let known = known.max(heard.unwrap_or(0)).max(least);
    let epoch = Epoch::after(epoch, &records, known, is_complete);
    let epoch = epoch.ok_or(RegistryError::LastEpoch { last })?;
    store.begin_epoch(epoch)?;
    Ok((epoch, records))
}

/// A registry whose epoch has begun.
pub(crate) struct Begun {
    pub(crate) store: Box<dyn Store>,
    pub(crate) epoch: Epoch,
    pub(crate) records: Vec<Record>,
}

impl Begun {
    /// As [`begin`], for an allocator with this key. Without the cluster's, it changes nothing.
    pub(crate) fn new(store: impl Store + 'static, key: &OwnKey) -> Result<Self, RegistryError> {
        let mut store = Box::new(store);
        let content = store.load()?;
        key.check(&content.records)?;
        let (epoch, records) = begin_with(&mut *store, content, None)?;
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
    /// A newer allocator wrote it.
    #[error(
        "registry {path} has records of format {found} that each leader must know, this allocator knows up to {FORMAT}; use the newer allocator"
    )]
    Newer {
        /// The file.
        path: PathBuf,
        /// The format that it must know.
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
        matches!(self, Self::Damaged { .. } | Self::Unreadable { .. } | Self::Newer { .. })
    }
}
