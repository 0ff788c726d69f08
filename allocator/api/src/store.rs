//! The store: input files, images, results and checkpoints of jobs, each under its hash. They are in the allocator's
//! state directory, or in a bucket. Standbys copy the input files and images of a directory, and nothing else.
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
//! | the wall clock jumps | nothing: how long a file has been unused is measured on the monotonic clock |
//! | the setting `store` is wrong, or the registry is a copy | see [`ownership`] |
//! | a node, during a download | it downloads again; a file has its name only when it is whole |

mod busy;
pub(crate) mod collector;
mod health;
mod images;
mod index;
mod largest_holder;
mod maintenance;
mod missing;
mod opener;
mod ownership;
mod purge;
mod quota;
mod read;
pub(crate) mod service;
pub mod standby;
mod sweep;
mod ticket;
mod write;

pub(crate) use health::{Health, StoreMetrics};
pub use opener::Opener;
pub(crate) use read::ChunkStream;

use headroom_allocator_service::{
    config::{Config, ConfigError},
    driver::Driver,
    state::{bucket::Bucket, peers::Peers},
};
use headroom_server::{
    s3::MAX_REQUESTS,
    store::{self as files, ObjectId, StoreError},
};
use index::{Index, Medium};
use ownership::Access;
use quota::{Class, Purpose};
use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError, atomic::AtomicBool},
    time::{Duration, Instant, SystemTime},
};
use tokio::{
    sync::{Mutex as AsyncMutex, Semaphore, watch},
    task::spawn_blocking,
    time::timeout,
};
use tonic::Status;

/// How long a call waits for the first listing of a bucket.
const LISTING_TIMEOUT: Duration = Duration::from_secs(10);

const MISSING: &str = "the allocator does not have an input file of this job; submit the job again";

/// The leader's files. Clones share them.
#[derive(Clone, Debug)]
pub struct FileStore {
    driver: Driver,
    peers: Peers,
    /// If the cluster owns a bucket, files are here only on their way to it.
    dir: PathBuf,
    bucket: Option<Arc<Bucket>>,
    /// Each request blocks a thread, and a server that hangs must not take all of them.
    bucket_requests: Arc<Semaphore>,
    /// Other allocators have directories too.
    is_one_of_several: bool,
    opened: Instant,
    index: Arc<Mutex<Index>>,
    busy: busy::BusyFiles,
    /// How many queues of executors name each input file.
    pinned: Arc<Mutex<BTreeMap<ObjectId, usize>>>,
    /// By ticket.
    ticket_owners: Arc<Mutex<BTreeMap<Vec<u8>, write::Owner>>>,
    access: watch::Sender<Access>,
    /// Why the bucket or the directory has failed, until a probe succeeds.
    problem: watch::Sender<Option<String>>,
    /// By user: the last upload that exceeded that user's bound.
    refusals: Arc<Mutex<BTreeMap<String, health::RefusedUpload>>>,
    /// A file has vanished since the last listing, so others may have too.
    suspects_losses: Arc<AtomicBool>,
    /// Held while files are deleted or listed, so that no listing brings a deleted file back.
    purging: Arc<AsyncMutex<()>>,
    /// Held while the bucket's `owner` is read or rewritten.
    renewing: Arc<AsyncMutex<()>>,
    last_sweep: Arc<AsyncMutex<Option<sweep::Sweep>>>,
    /// Held while the engine is told of missing files, so that it gets the newest set last.
    reporting: Arc<AsyncMutex<()>>,
    tails: read::TailCache,
    manifests: images::ManifestCache,
    /// What standbys were last asked to return.
    wanted_back: watch::Sender<BTreeMap<ObjectId, Class>>,
    /// The sequence number of the newest input file.
    newest: watch::Sender<u64>,
    /// By standby: the sequence number up to which it has all input files.
    copied: watch::Sender<BTreeMap<String, u64>>,
}

/// Where an allocator with this state directory keeps them.
pub fn dir(state_dir: &Path) -> PathBuf {
    state_dir.join(headroom_allocator_service::state::registry::STORE_DIR)
}

fn to_status(error: StoreError) -> Status {
    match error {
        StoreError::Write { .. } => Status::resource_exhausted(error.to_string()),
        StoreError::Read(_) | StoreError::Direct(_) => Status::unavailable(error.to_string()),
        StoreError::Call(status) => *status,
        StoreError::Id(_) | StoreError::Checksum => Status::invalid_argument(error.to_string()),
    }
}

fn lock<T>(value: &Mutex<T>) -> MutexGuard<'_, T> {
    value.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn blocking<T: Send + 'static>(
    call: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    spawn_blocking(call).await?
}

impl FileStore {
    /// Calls wait until [`Self::maintain`] has opened the store.
    pub fn new(driver: &Driver, peers: &Peers, config: &Config) -> Result<Self, ConfigError> {
        let index = Index::new(config.store_user_mib.saturating_mul(1 << 20));
        Ok(Self {
            driver: driver.clone(),
            peers: peers.clone(),
            dir: dir(&config.state_dir),
            bucket: Bucket::of(config)?.map(Arc::new),
            bucket_requests: Arc::new(Semaphore::new(MAX_REQUESTS)),
            is_one_of_several: config.registry.is_some(),
            opened: Instant::now(),
            newest: watch::Sender::new(index.sequence()),
            index: Arc::new(Mutex::new(index)),
            busy: busy::BusyFiles::default(),
            pinned: Arc::default(),
            ticket_owners: Arc::default(),
            access: watch::Sender::new(Access::Opening),
            problem: watch::Sender::default(),
            refusals: Arc::default(),
            suspects_losses: Arc::default(),
            purging: Arc::default(),
            renewing: Arc::default(),
            last_sweep: Arc::default(),
            reporting: Arc::default(),
            tails: read::TailCache::default(),
            manifests: images::ManifestCache::default(),
            wanted_back: watch::Sender::default(),
            copied: watch::Sender::default(),
        })
    }

    fn index(&self) -> MutexGuard<'_, Index> {
        lock(&self.index)
    }

    /// Where new files go. `None`: the store is not open.
    fn medium(&self) -> Option<Medium> {
        match *self.access.borrow() {
            Access::Opening | Access::Refused(_) => None,
            Access::Directory | Access::Guest(_) => Some(Medium::Directory),
            Access::Owner(_) => Some(Medium::Bucket),
        }
    }

    /// Waits until the index knows all files. Returns where new ones go.
    async fn listed(&self) -> Result<Medium, Status> {
        let mut access = self.access.subscribe();
        let _ = timeout(LISTING_TIMEOUT, access.wait_for(|it| *it != Access::Opening)).await;
        self.medium().ok_or_else(|| {
            Status::unavailable(
                self.warning().unwrap_or_else(|| "the store is not ready".to_owned()),
            )
        })
    }

    /// Makes a call to the bucket, and notes its failure.
    async fn with_bucket<T: Send + 'static>(
        &self,
        call: impl FnOnce(&Bucket) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Status> {
        let bucket =
            self.bucket.clone().ok_or_else(|| Status::internal("the store has no bucket"))?;
        let permit = Arc::clone(&self.bucket_requests).acquire_owned().await;
        let result = blocking(move || {
            let _permit = permit;
            call(&bucket)
        });
        result.await.map_err(|error| self.failed(Medium::Bucket, &error))
    }

    /// What the disk has for such files. Results and images leave the most, so that jobs can still be submitted and
    /// save their work.
    fn free_bytes(&self, purpose: Purpose) -> u64 {
        const KEPT_FOR_REGISTRY: u64 = 256 << 20;
        let kept_for_others = match purpose {
            Purpose::Input => 0,
            Purpose::Checkpoint => 512 << 20,
            Purpose::Result => 1 << 30,
            Purpose::Image => 2 << 30,
        };
        let disk = nix::sys::statvfs::statvfs(&self.dir);
        let free = disk.map_or(0, |it| it.blocks_available() * it.fragment_size());
        free.saturating_sub(KEPT_FOR_REGISTRY + kept_for_others)
    }

    /// Where it has the file, which then stays for a while.
    fn touch(&self, id: &ObjectId) -> Option<Medium> {
        if !self.index().touch(id, SystemTime::now()) {
            return None;
        }
        let is_on_disk = files::touch(&self.dir, id).is_ok();
        self.index().medium(id).filter(|medium| is_on_disk || *medium == Medium::Bucket)
    }

    fn standbys(&self) -> Vec<String> {
        self.peers.standbys().iter().flatten().map(ToString::to_string).collect()
    }
}
