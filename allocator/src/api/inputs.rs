//! Input files of jobs: the allocator stores them in its state directory, and standbys copy them.
//!
//! | what may fail | what follows |
//! |---|---|
//! | the client, the allocator or the disk, during an upload | the upload fails, and its temporary file is removed |
//! | the client, before it submits the job | the file is removed after an hour |
//! | the leader, after an upload | the standbys have the file: the upload has waited for them |
//! | a standby, or its connection | uploads wait for it once, for a bounded time; it copies the rest when it is back |
//! | the leader, before a new standby has copied all | tasks that need a missing file fail, and say so |
//! | a node, during a download | it downloads again; a file has its name only when it is whole |

mod index;
pub(crate) mod service;
pub(crate) mod standby;

use crate::{
    driver::{CallError, Driver},
    state::peers::Peers,
};
use headroom_server::inputs::{self as files, InputError, InputId, PartialFile, STALL_TIMEOUT};
use index::Index;
use nix::sys::statvfs::statvfs;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    pin::pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime},
};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use tokio_stream::{Stream, StreamExt as _};
use tonic::Status;
use tracing::warn;

/// Uploads leave so much of the disk to the registry.
const KEPT_FREE_BYTES: u64 = 256 << 20;
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);
/// An upload waits for a standby for so long, and a second more for each [`COPY_BYTES_PER_SECOND`].
const COPY_TIMEOUT: Duration = Duration::from_secs(10);
const COPY_BYTES_PER_SECOND: u64 = 5 << 20;

pub(crate) fn dir(state_dir: &Path) -> PathBuf {
    state_dir.join("inputs")
}

/// The leader's files. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct InputStore {
    driver: Driver,
    peers: Peers,
    dir: PathBuf,
    index: Arc<Mutex<Index>>,
    /// The sequence number of the newest file.
    newest: watch::Sender<u64>,
    /// By standby: the sequence number up to which it has all files.
    copied: watch::Sender<BTreeMap<String, u64>>,
}

/// Space for an upload, until it is dropped.
struct Reservation<'a> {
    store: &'a InputStore,
    owner_key: String,
    bytes: u64,
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.store.index().release(&self.owner_key, self.bytes);
    }
}

fn to_status(error: InputError) -> Status {
    match error {
        InputError::Write { .. } => Status::resource_exhausted(error.to_string()),
        error => Status::invalid_argument(error.to_string()),
    }
}

impl InputStore {
    pub(crate) fn open(driver: &Driver, peers: &Peers, state_dir: &Path) -> Self {
        let (dir, mut index) = (dir(state_dir), Index::default());
        files::scan(&dir).into_iter().for_each(|file| _ = index.insert(file));
        let (newest, copied) = (watch::Sender::new(index.sequence()), watch::Sender::default());
        let (driver, peers) = (driver.clone(), peers.clone());
        Self { driver, peers, dir, index: Arc::new(Mutex::new(index)), newest, copied }
    }

    fn index(&self) -> MutexGuard<'_, Index> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether it has the file, which then stays for an hour at least.
    pub(crate) fn touch(&self, id: &InputId) -> bool {
        let mut index = self.index();
        files::touch(&self.dir, id).is_ok() && index.touch(id, SystemTime::now())
    }

    /// Stores `size` bytes for `owner`. `expected`: the ID that the caller has announced.
    async fn put(
        &self,
        owner: &str,
        (size, expected): (u64, Option<InputId>),
        chunks: impl Stream<Item = Result<impl AsRef<[u8]>, Status>>,
    ) -> Result<InputId, Status> {
        let reservation = self.reserve(owner, size).await?;
        let mut file = PartialFile::create(&self.dir).await.map_err(to_status)?;
        let mut chunks = pin!(chunks);
        let stalled = |_| Status::deadline_exceeded("the upload has stalled");
        while file.bytes() <= size
            && let Some(chunk) = timeout(STALL_TIMEOUT, chunks.next()).await.map_err(stalled)?
        {
            file.write(chunk?.as_ref()).await.map_err(to_status)?;
        }
        if file.bytes() != size {
            return Err(to_status(InputError::Checksum));
        }
        let id = expected.map_or_else(|| InputId::new(owner, &file.sha256()), Ok);
        let id = id.map_err(to_status)?;
        file.commit(&id).await.map_err(to_status)?;
        let stored = files::StoredInput { id: id.clone(), bytes: size, used: SystemTime::now() };
        let sequence = self.index().insert(stored);
        drop(reservation);
        self.newest.send_modify(|newest| *newest = sequence.max(*newest));
        self.wait_for_standbys(sequence, size).await;
        Ok(id)
    }

    async fn reserve(&self, owner: &str, bytes: u64) -> Result<Reservation<'_>, Status> {
        let (owner_key, live) = (InputId::key_of(owner), self.named_by_jobs(true).await?);
        files::create_dir(&self.dir).map_err(to_status)?;
        let free = statvfs(&self.dir).map_or(0, |it| it.blocks_available() * it.fragment_size());
        let mut index = self.index();
        let evicted = index.reserve(&owner_key, bytes, free.saturating_sub(KEPT_FREE_BYTES), &live);
        self.remove(evicted.map_err(|full| Status::resource_exhausted(full.to_string()))?);
        Ok(Reservation { store: self, owner_key, bytes })
    }

    /// A standby that is too slow counts again once it has asked for more.
    async fn wait_for_standbys(&self, sequence: u64, bytes: u64) {
        let longest = COPY_TIMEOUT + Duration::from_secs(bytes / COPY_BYTES_PER_SECOND);
        let lacking = |copied: &BTreeMap<String, u64>| {
            let mut standbys = self.standbys();
            standbys.retain(|standby| copied.get(standby).is_none_or(|had| *had < sequence));
            standbys
        };
        let mut copied = self.copied.subscribe();
        if timeout(longest, copied.wait_for(|copied| lacking(copied).is_empty())).await.is_ok() {
            return;
        }
        self.copied.send_modify(|copied| {
            for standby in lacking(copied) {
                warn!(standby, "has not copied an input file; a failover to it would lose that");
                copied.insert(standby, u64::MAX);
            }
        });
    }

    fn standbys(&self) -> Vec<String> {
        self.peers.standbys().iter().flatten().map(ToString::to_string).collect()
    }

    async fn named_by_jobs(&self, only_live: bool) -> Result<BTreeSet<InputId>, CallError> {
        let uris = self.driver.peek_jobs(move |_, jobs| jobs.inputs(only_live)).await?;
        Ok(uris.iter().filter_map(|uri| InputId::of_uri(uri)?.ok()).collect())
    }

    /// The caller holds the index, so that nobody is told meanwhile that a file is there.
    fn remove(&self, ids: Vec<InputId>) {
        ids.into_iter().for_each(|id| _ = fs::remove_file(id.path_in(&self.dir)));
    }

    /// Removes the files of jobs that are gone, until the allocator stops.
    pub(crate) async fn sweep(self) {
        while let Ok(named) = self.named_by_jobs(false).await {
            {
                let mut index = self.index();
                self.remove(index.expire(&named, SystemTime::now()));
            }
            sleep(SWEEP_INTERVAL).await;
        }
    }
}
