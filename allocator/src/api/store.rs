//! The store: input files, results and checkpoints of jobs, each under its hash. They are in the allocator's state
//! directory, or in a bucket. Standbys copy the input files of a directory, and nothing else.
//!
//! | what may fail | what follows |
//! |---|---|
//! | the sender, the allocator or the store, during an upload | the upload fails, and nothing has the file's name |
//! | the client, before it submits the job | the file is removed after an hour |
//! | the allocator, before a record names what a node has sent | the next leader orders it again, and has the file |
//! | the leader, after the upload of an input file | the standbys have the file: the upload has waited for them |
//! | a standby, or its connection | uploads wait for it once, for a bounded time; it copies the rest when it is back |
//! | the leader, with files that no standby has | tasks wait for them; it returns them when it is back, or nodes do |
//! | the store is full or away | results wait on their nodes, and `headroom status` says so |
//! | a file is damaged | its reader gets an error; a node sends a result again, and a task takes an older checkpoint |
//! | a node, during a download | it downloads again; a file has its name only when it is whole |

pub(crate) mod collector;
mod index;
mod read;
pub(crate) mod service;
pub(crate) mod standby;
mod sweep;
mod write;

pub(crate) use read::ChunkStream;
pub(crate) use sweep::registry_name;

use crate::{
    config::{Config, ConfigError},
    driver::Driver,
    state::{bucket::Bucket, peers::Peers},
};
use headroom_allocator_core::time::millis;
use headroom_server::store::{self as files, ObjectId, StoreError};
use index::{Class, Index};
use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant, SystemTime},
};
use tokio::{sync::watch, task::spawn_blocking, time::timeout};
use tonic::Status;

/// How long a call waits for the first listing of a bucket.
const LISTING_TIMEOUT: Duration = Duration::from_secs(10);

const MISSING: &str = "the allocator does not have an input file of this job; submit the job again";

/// The leader's files. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct FileStore {
    driver: Driver,
    peers: Peers,
    /// With a bucket, files are here only on their way to it.
    dir: PathBuf,
    bucket: Option<Arc<Bucket>>,
    /// For how long results are kept.
    kept_ms: u64,
    /// Other allocators have directories too.
    is_one_of_several: bool,
    opened: Instant,
    index: Arc<Mutex<Index>>,
    is_listed: watch::Sender<bool>,
    /// Why the last call to the bucket has failed.
    bucket_problem: watch::Sender<Option<String>>,
    purging: Arc<tokio::sync::Mutex<()>>,
    tails: read::TailCache,
    /// What standbys were last asked to return.
    missing: watch::Sender<BTreeMap<ObjectId, Class>>,
    /// The sequence number of the newest input file.
    newest: watch::Sender<u64>,
    /// By standby: the sequence number up to which it has all input files.
    copied: watch::Sender<BTreeMap<String, u64>>,
}

/// Where an allocator with this state directory keeps them.
pub(crate) fn dir(state_dir: &Path) -> PathBuf {
    state_dir.join(crate::state::registry::STORE_DIR)
}

fn to_status(error: StoreError) -> Status {
    match error {
        StoreError::Write { .. } => Status::resource_exhausted(error.to_string()),
        StoreError::Read(_) | StoreError::Direct(_) => Status::unavailable(error.to_string()),
        StoreError::Call(status) => *status,
        StoreError::Id(_) | StoreError::Checksum => Status::invalid_argument(error.to_string()),
    }
}

impl FileStore {
    pub(crate) fn open(
        driver: &Driver,
        peers: &Peers,
        config: &Config,
    ) -> Result<Self, ConfigError> {
        let (dir, bucket) = (dir(&config.state_dir), Bucket::of(config)?.map(Arc::new));
        let mut index = Index::new(config.store_user_mib.saturating_mul(1 << 20));
        // The first sweep tells results from inputs.
        files::scan(&dir).into_iter().for_each(|file| _ = index.insert(file, Class::Input));
        Ok(Self {
            driver: driver.clone(),
            peers: peers.clone(),
            dir,
            kept_ms: millis(config.store_retention),
            is_one_of_several: config.registry.is_some(),
            opened: Instant::now(),
            newest: watch::Sender::new(index.sequence()),
            index: Arc::new(Mutex::new(index)),
            is_listed: watch::Sender::new(false),
            bucket,
            bucket_problem: watch::Sender::default(),
            purging: Arc::default(),
            tails: read::TailCache::default(),
            missing: watch::Sender::default(),
            copied: watch::Sender::default(),
        })
    }

    fn index(&self) -> MutexGuard<'_, Index> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns when the index knows all files.
    async fn listed(&self) -> Result<(), Status> {
        let mut is_listed = self.is_listed.subscribe();
        match timeout(LISTING_TIMEOUT, is_listed.wait_for(|is_listed| *is_listed)).await {
            Ok(_) => Ok(()),
            Err(_) => Err(Status::unavailable(
                self.warning().unwrap_or_else(|| "the store is not ready".to_owned()),
            )),
        }
    }

    /// Makes a call to the bucket, and notes whether it works. `None`: the store has none.
    async fn with_bucket<T: Send + 'static>(
        &self,
        call: impl FnOnce(&Bucket) -> io::Result<T> + Send + 'static,
    ) -> Result<Option<T>, Status> {
        let Some(bucket) = self.bucket.clone() else { return Ok(None) };
        let result =
            spawn_blocking(move || call(&bucket)).await.map_err(io::Error::other).flatten();
        result
            .inspect(|_| _ = self.bucket_problem.send_replace(None))
            .map(Some)
            .map_err(|error| self.bucket_failed(&error))
    }

    fn bucket_failed(&self, error: &dyn std::fmt::Display) -> Status {
        let url = self.bucket.as_ref().map(|bucket| bucket.url.to_string()).unwrap_or_default();
        let problem = format!("cannot use the store {url}: {error}");
        if self.bucket_problem.send_replace(Some(problem.clone())).is_none() {
            tracing::warn!("{problem}");
        }
        Status::unavailable(problem)
    }

    /// What operators should know.
    pub(crate) fn warning(&self) -> Option<String> {
        let is_full =
            || self.bucket.is_none() && self.dir.exists() && self.free_bytes(Class::Result) == 0;
        let full = || {
            "the allocator's disk is too full for the store, so results stay on their nodes"
                .to_owned()
        };
        self.bucket_problem.borrow().clone().or_else(|| is_full().then(full))
    }

    /// What the disk has for files of this class. Results leave more, so that jobs can still be submitted.
    fn free_bytes(&self, class: Class) -> u64 {
        const KEPT_FOR_REGISTRY: u64 = 256 << 20;
        const KEPT_FOR_INPUTS: u64 = 1 << 30;
        let disk = nix::sys::statvfs::statvfs(&self.dir);
        let free = disk.map_or(0, |it| it.blocks_available() * it.fragment_size());
        free.saturating_sub(
            KEPT_FOR_REGISTRY + if class == Class::Result { KEPT_FOR_INPUTS } else { 0 },
        )
    }

    /// Whether it has the file, which then stays for a while.
    fn touch(&self, id: &ObjectId) -> bool {
        let mut index = self.index();
        let is_there = files::touch(&self.dir, id).is_ok() || self.bucket.is_some();
        is_there && index.touch(id, SystemTime::now())
    }

    fn standbys(&self) -> Vec<String> {
        self.peers.standbys().iter().flatten().map(ToString::to_string).collect()
    }
}
