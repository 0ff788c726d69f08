//! The registry of several allocators: one ZooKeeper node a record.
//!
//! | node | content |
//! |---|---|
//! | `/log_replicas/headroom` | what the registry says of itself, changed by every write |
//! | `/log_replicas/headroom/records/KIND/NAME` | a record |
//! | `/log_replicas/headroom/batch/N` | a part of a batch that is too large for one write |
//!
//! A batch is one write, which is refused if this allocator no longer leads. The number of writes
//! tells whether a write without an answer was done.

mod batch;
mod change;
mod meta;
mod nodes;
mod pace;

pub use change::record_path;
pub use meta::demanded_key;

use crate::{Failure, Session};
use batch::Batch;
use change::{Change, operations};
use meta::Meta;
use pace::Pace;
use serde::Serialize;
use std::{collections::BTreeSet, time::Duration};
use thiserror::Error;

/// Mesos' clients take every child of the cluster's path for a master, except this one. Mesos keeps
/// the replicas of its registry there.
pub const REPLICAS: &str = "/log_replicas";
/// The registry's own node.
pub const ROOT: &str = "/log_replicas/headroom";
/// Half of what a request may have: as a node, a part of a batch repeats its values with backslashes.
pub const MAX_PART_BYTES: usize = 256 << 10;
/// Pause before a request is repeated.
const RETRY: Duration = Duration::from_millis(20);

/// The registry, for the allocator that leads.
#[derive(Debug)]
pub struct Registry<S> {
    session: S,
    format: u64,
    part_bytes: usize,
    pace: Pace,
    /// None: the registry is new.
    meta: Option<Meta>,
    /// The paths of all nodes.
    nodes: BTreeSet<String>,
}

/// What an allocator needs to lead.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Demand {
    /// The fingerprint of the key that it must prove. None: any may lead.
    pub key: Option<String>,
}

/// Everything in a registry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Content {
    /// The cluster's id. None: the registry is new.
    pub cluster: Option<String>,
    /// The newest epoch, and since which one the registry is complete. None: the registry is new.
    pub epoch: Option<(u32, u32)>,
    /// The format of its records.
    pub format: u64,
    /// Keys and values of all records.
    pub records: Vec<(String, Vec<u8>)>,
}

/// The reason why a registry cannot be read or written.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum StoreError<E> {
    /// A request has failed.
    #[error(transparent)]
    Request(#[from] Failure<E>),
    /// ZooKeeper refuses nodes of this size.
    #[error("record {key:?} has {bytes} bytes, more than an ensemble can store")]
    TooLarge {
        /// The record's key.
        key: String,
        /// The record's size.
        bytes: usize,
    },
    /// A copy to this registry has begun, and never ended.
    #[error("a copy was interrupted")]
    Unfinished,
    /// No allocator wrote this.
    #[error("{0}")]
    Damaged(String),
    /// A later release has written the registry.
    #[error("format {0} is unknown")]
    Newer(u64),
    /// Something else uses the path.
    #[error("{path} has {found:?}, which no Headroom wrote")]
    Foreign {
        /// The node.
        path: &'static str,
        /// The unknown child.
        found: String,
    },
}

impl<S: Session> Registry<S> {
    /// `format` is the one that this allocator writes. A write has at most `part_bytes` ([`MAX_PART_BYTES`]), or one
    /// record.
    pub fn new(session: S, format: u64, part_bytes: usize) -> Self {
        let (meta, nodes, pace) = Default::default();
        Self { session, format, part_bytes, pace, meta, nodes }
    }

    /// Finds the registry.
    ///
    /// # Errors
    /// It cannot be read, or is not ours.
    pub async fn open(&mut self) -> Result<(), StoreError<S::Error>> {
        self.meta = self.stored_meta().await?;
        if self.meta.as_ref().is_some_and(|meta| meta.epoch == 0) {
            return Err(StoreError::Unfinished);
        }
        self.nodes = self.list().await?;
        Ok(())
    }

    /// The id of its cluster. None: the registry is new.
    pub fn cluster(&self) -> Option<&str> {
        self.meta.as_ref().map(|meta| &*meta.cluster)
    }

    /// The fingerprint of the key that an allocator must prove to lead. None: any may lead.
    pub fn key(&self) -> Option<&str> {
        self.meta.as_ref().and_then(|meta| meta.key.as_deref())
    }

    /// Reads everything. Call [`Self::open`] before.
    ///
    /// # Errors
    /// It cannot be read, or this allocator no longer leads.
    pub async fn load(&mut self) -> Result<Content, StoreError<S::Error>> {
        let Some(meta) = self.meta.clone() else {
            return Ok(Content { format: self.format, ..Content::default() });
        };
        if meta.parts > 0 {
            let batch = Batch::read(meta.parts, self.read_all(batch::NODES).await?);
            self.carry_out(batch.map_err(StoreError::Damaged)?).await?;
        }
        let mut records = Vec::new();
        for (path, value) in self.read_all(change::RECORDS).await? {
            let key = change::key(&path);
            let key = key.ok_or_else(|| StoreError::Damaged(format!("{path} is no record")))?;
            records.push((key, value));
        }
        let epoch = Some((meta.epoch, meta.complete_since));
        Ok(Content { cluster: Some(meta.cluster), epoch, format: meta.format, records })
    }

    /// Begins an epoch: its number, and since which one the registry is complete.
    ///
    /// # Errors
    /// It was not begun, or its outcome is uncertain.
    pub async fn begin_epoch(
        &mut self,
        cluster: String,
        epoch: (u32, u32),
    ) -> Result<(), StoreError<S::Error>> {
        self.send(Meta::next(self.meta.as_ref(), cluster, epoch, self.format), &[]).await
    }

    /// Makes all of these records durable, or none. A record without a value is removed. `demand`: what
    /// the next leader needs because of them. None: what it needed before.
    ///
    /// # Errors
    /// The commit failed, or its outcome is uncertain: [`Self::load`] says which.
    pub async fn commit(
        &mut self,
        records: impl IntoIterator<Item = (String, Option<Vec<u8>>)>,
        demand: Option<Demand>,
    ) -> Result<(), StoreError<S::Error>> {
        let mut next = self.begun()?.clone();
        if let Some(Demand { key }) = demand {
            next.key = key;
        }
        self.write(next, changes_of(records)?).await
    }

    /// As [`Self::commit`], and gives the registry this allocator's format in the same step.
    ///
    /// # Errors
    /// The commit failed, or its outcome is uncertain: [`Self::load`] says which.
    pub async fn migrate(
        &mut self,
        records: impl IntoIterator<Item = (String, Option<Vec<u8>>)>,
    ) -> Result<(), StoreError<S::Error>> {
        let next = Meta { format: self.format, ..self.begun()?.clone() };
        self.write(next, changes_of(records)?).await
    }

    /// Replaces all records, and begins an epoch. Until the last part of a large batch is stored, the
    /// old ones count.
    ///
    /// # Errors
    /// The new content is not durable.
    pub async fn replace(
        &mut self,
        cluster: String,
        epoch: (u32, u32),
        demand: Demand,
        records: impl IntoIterator<Item = (String, Vec<u8>)>,
    ) -> Result<(), StoreError<S::Error>> {
        let new = changes_of(records.into_iter().map(|(key, value)| (key, Some(value))))?;
        let next = Meta { key: demand.key, ..Meta::next(None, cluster, epoch, self.format) };
        self.nodes = self.list().await?;
        if self.meta.is_none() {
            self.meta = Some(Meta { epoch: 0, ..next.clone() });
        }
        let stay: BTreeSet<_> = new.iter().map(|change| &change.path).collect();
        let old = change::records(&self.nodes).filter(|path| !stay.contains(path));
        let mut changes: Vec<_> =
            old.map(|path| Change { path: path.clone(), value: None }).collect();
        changes.extend(new);
        self.write(next, changes).await
    }

    /// Commits a batch of any size, and `next` with it.
    async fn write(
        &mut self,
        next: Meta,
        changes: Vec<Change>,
    ) -> Result<(), StoreError<S::Error>> {
        let batch = Batch::new(changes, self.part_bytes);
        if let [only] = &*batch.parts {
            return self.send(next, only).await;
        }
        let count = batch.parts.len();
        for (number, part) in batch.staged() {
            // With the last part, the batch is committed.
            let is_last = number + 1 == count;
            let meta =
                if is_last { Meta { parts: count, ..next.clone() } } else { self.begun()?.clone() };
            self.send(meta, &[part]).await?;
        }
        self.carry_out(batch).await
    }

    /// Enters a committed batch in the records.
    async fn carry_out(&mut self, batch: Batch) -> Result<(), StoreError<S::Error>> {
        let count = batch.parts.len();
        for (number, changes) in batch.into_entering() {
            let parts = if number + 1 == count { 0 } else { count };
            self.send(Meta { parts, ..self.begun()?.clone() }, &changes).await?;
        }
        Ok(())
    }

    /// What the registry says of itself, once an epoch has begun.
    fn begun(&self) -> Result<&Meta, Failure<S::Error>> {
        self.meta.as_ref().ok_or(Failure::Deposed)
    }

    /// Makes all of these changes, or none. `meta` counts from then on, with the next write count.
    async fn send(&mut self, meta: Meta, changes: &[Change]) -> Result<(), StoreError<S::Error>> {
        let writes = self.meta.as_ref().map_or(0, |meta| meta.writes) + 1;
        let meta = Meta { writes, ..meta };
        let own = Change { path: ROOT.to_owned(), value: Some(json(&meta)) };
        let operations = operations(&self.nodes, changes.iter().chain([&own]));
        let wait = self.pace.next(self.session.now());
        if !wait.is_zero() {
            self.session.pause(wait).await;
        }
        while let Err(failure) = self.session.write(&operations).await {
            if !matches!(failure, Failure::Unanswered(_)) {
                return Err(failure.into());
            }
            // It was done or not.
            if self.stored_meta().await?.is_some_and(|stored| stored.writes == meta.writes) {
                break;
            }
        }
        operations.into_iter().for_each(|done| change::note(&mut self.nodes, done));
        self.meta = Some(meta);
        Ok(())
    }

    /// The content of [`ROOT`] after all requests that were sent before.
    async fn stored_meta(&self) -> Result<Option<Meta>, StoreError<S::Error>> {
        loop {
            let read = match self.session.write(&[]).await {
                Ok(()) => self.session.content(ROOT).await,
                Err(failure) => Err(failure),
            };
            match read {
                Ok(content) => return Meta::read(&content, self.format).map(Some),
                Err(Failure::Missing) => return Ok(None),
                Err(Failure::Unanswered(_)) => self.session.pause(RETRY).await,
                Err(failure) => return Err(failure.into()),
            }
        }
    }
}

fn changes_of<E>(
    records: impl IntoIterator<Item = (String, Option<Vec<u8>>)>,
) -> Result<Vec<Change>, StoreError<E>> {
    records.into_iter().map(|(key, value)| Change::of(key, value)).collect()
}

fn json(value: &impl Serialize) -> String {
    // Cannot fail: all keys are texts.
    serde_json::to_string(value).unwrap_or_default()
}
