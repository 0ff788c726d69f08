//! The registry on a ZooKeeper ensemble, for the thread that writes records. `headroom-zookeeper` says
//! how they are stored.

mod cluster;

use super::{Changes, Content, OwnKey, RegistryError, Snapshot, Store, own_key::demanded};
use crate::state::{ensemble_acls::Audience, lease::Lease, registry::candidacy::Candidacy};
use cluster::Note;
use headroom_allocator_core::{
    epoch::Epoch,
    record::{FORMAT, Record},
};
use headroom_client::discovery::EnsembleUrl;
use headroom_zookeeper::{
    Failure,
    registry::{Demand, MAX_PART_BYTES, ROOT, Registry, StoreError},
};
use std::path::{Path, PathBuf};
use tokio::runtime::Handle;
use zookeeper_client::Error;

/// The registry, while this allocator leads.
pub struct Ensemble {
    runtime: Handle,
    url: EnsembleUrl,
    lease: Lease,
    note: Note,
    candidacy: Candidacy,
    registry: Registry<Candidacy>,
}

impl Ensemble {
    /// `state_dir`: of the allocator that serves the cluster.
    ///
    /// # Errors
    /// The state directory can't be read.
    pub fn new(
        url: EnsembleUrl,
        state_dir: Option<&Path>,
        candidacy: Candidacy,
        lease: Lease,
    ) -> Result<Self, RegistryError> {
        let note = state_dir.map_or_else(|| Ok(Note::none()), Note::read)?;
        let registry = Registry::new(candidacy.clone(), FORMAT, MAX_PART_BYTES);
        Ok(Self { runtime: Handle::current(), url, lease, note, candidacy, registry })
    }

    /// Checks whether this allocator could lead: the registry is its cluster's, it knows the format, and
    /// has the key. Notes the cluster. Returns false if the registry is new.
    ///
    /// # Errors
    /// It could not, or the registry can't be read.
    pub async fn examine(&mut self, key: &OwnKey) -> Result<bool, RegistryError> {
        self.registry.open().await.map_err(|error| self.named(error))?;
        self.note.check(&self.url, self.registry.cluster())?;
        if !key.suffices(self.registry.key()) {
            return Err(RegistryError::OtherKey);
        }
        self.registry.cluster().map_or(Ok(()), |cluster| self.note.write(cluster))?;
        Ok(self.registry.cluster().is_some())
    }

    /// Waits for `work`, but not past the lease. The calling thread must not be the runtime's.
    fn wait<T>(
        &mut self,
        work: impl AsyncFnOnce(&mut Registry<Candidacy>) -> Result<T, StoreError<Error>>,
    ) -> Result<T, RegistryError> {
        let (registry, lease) = (&mut self.registry, &self.lease);
        let done = self.runtime.block_on(async {
            tokio::select! {
                done = work(registry) => done,
                () = lease.over() => Err(Failure::Deposed.into()),
            }
        });
        done.map_err(|error| self.named(error))
    }

    fn protect(&mut self, audience: Audience) -> Result<(), RegistryError> {
        let candidacy = self.candidacy.clone();
        self.wait(async move |_| Ok(candidacy.set_audience(audience).await?))
    }

    fn named(&self, fault: StoreError<Error>) -> RegistryError {
        let registry = self.url.clone();
        match fault {
            StoreError::Request(Failure::Deposed) => RegistryError::Deposed,
            StoreError::Request(Failure::Missing) => {
                RegistryError::Ensemble { registry, source: Error::NoNode }
            }
            StoreError::Request(Failure::Unanswered(source) | Failure::Refused(source)) => {
                RegistryError::Ensemble { registry, source }
            }
            StoreError::TooLarge { key, bytes } => RegistryError::TooLarge { key, bytes },
            StoreError::Unfinished => RegistryError::Unfinished(registry),
            StoreError::Damaged(what) => RegistryError::Damaged { path: self.path(), what },
            StoreError::Newer(found) => RegistryError::Newer { path: self.path(), found },
            StoreError::Foreign { path, found } => RegistryError::Foreign { registry, path, found },
        }
    }

    /// The cluster's next id. Without `new`, it stays the same.
    fn cluster(&self, new: Option<String>) -> String {
        let known = || self.registry.cluster().map(str::to_owned);
        new.or_else(known).unwrap_or_else(|| uuid::Uuid::new_v4().to_string())
    }

    /// The registry's path in messages.
    fn path(&self) -> PathBuf {
        PathBuf::from(format!("{}{ROOT}", self.url))
    }
}

impl Store for Ensemble {
    fn read(&mut self) -> Result<Snapshot, RegistryError> {
        self.wait(async |registry| registry.open().await)?;
        self.note.check(&self.url, self.registry.cluster())?;
        let found = self.wait(async |registry| registry.load().await)?;
        let epoch = found.epoch.map(|(number, complete_since)| Epoch { number, complete_since });
        let content = Content {
            values: found.records.into_iter().collect(),
            cluster: found.cluster,
            epoch,
            is_complete: true,
            ..Content::default()
        };
        Ok(Snapshot { path: self.path(), format: found.format, content })
    }

    fn migrate(&mut self, changes: Changes) -> Result<(), RegistryError> {
        self.wait(async move |registry| registry.migrate(changes).await)
    }

    fn begin_epoch(&mut self, epoch: Epoch) -> Result<(), RegistryError> {
        self.protect(Audience::of_cluster(self.registry.key()))?;
        let cluster = self.cluster(None);
        let (new, epoch) = (cluster.clone(), (epoch.number, epoch.complete_since));
        self.wait(async move |registry| registry.begin_epoch(new, epoch).await)?;
        self.note.write(&cluster)
    }

    fn commit(&mut self, records: &[Record]) -> Result<(), RegistryError> {
        let demand = demand(records);
        let audience = demand.as_ref().map(|demand| Audience::of_cluster(demand.key.as_deref()));
        let records: Changes =
            records.iter().map(|record| (record.key(), record.value())).collect();
        self.wait(async move |registry| registry.commit(records, demand).await)?;
        audience.map_or(Ok(()), |audience| self.protect(audience))
    }

    fn replace(&mut self, epoch: Epoch, content: &Content) -> Result<(), RegistryError> {
        let cluster = self.cluster(content.cluster.clone());
        let epoch = (epoch.number, epoch.complete_since);
        let demand = demand(&content.records).unwrap_or_default();
        self.protect(Audience::of_cluster(demand.key.as_deref()))?;
        let values = content.values.clone();
        self.wait(async move |registry| registry.replace(cluster, epoch, demand, values).await)
    }
}

/// What the next leader needs because of these records. None: they don't say.
fn demand(records: &[Record]) -> Option<Demand> {
    Some(Demand { key: records.iter().rev().find_map(demanded)?.map(str::to_owned) })
}
