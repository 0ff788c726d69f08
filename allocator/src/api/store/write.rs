//! Adds files to the store.

use super::{
    FileStore,
    index::{Class, NoSpace},
    to_status,
};
use crate::state::bucket::{BucketUpload, PART_BYTES};
use headroom_proto::v1::{PutFileRequest, PutFileResponse};
use headroom_server::{
    s3::URL_LIFETIME,
    store::{
        self as files, Hasher, ObjectId, PartialFile, STALL_TIMEOUT, StoreError, StoredObject,
    },
    transfer::Chunks,
};
use std::{
    collections::BTreeMap,
    fs,
    pin::pin,
    time::{Duration, Instant, SystemTime},
};
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::{Stream, StreamExt as _};
use tonic::{Status, Streaming};
use tracing::warn;

/// An upload waits for a standby for so long, and a second more for each [`COPY_BYTES_PER_SECOND`].
const COPY_TIMEOUT: Duration = Duration::from_secs(10);
const COPY_BYTES_PER_SECOND: u64 = 5 << 20;

/// Whose file is sent, and what for.
#[derive(Clone, Debug)]
pub(super) struct Owner {
    pub(super) key: String,
    pub(super) class: Class,
    /// That of the order, if a node sends it.
    pub(super) ticket: Option<Vec<u8>>,
}

impl Owner {
    pub(super) fn id(&self, sha256: &str) -> Result<ObjectId, Status> {
        format!("{}-{}", self.key, sha256.to_ascii_lowercase()).parse().map_err(to_status)
    }
}

/// Space for an upload, until it is dropped.
pub(super) struct Reservation<'a> {
    store: &'a FileStore,
    owner: &'a Owner,
    bytes: u64,
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.store.index().release((&self.owner.key, self.owner.class), self.bytes);
    }
}

/// Aborts an upload to the bucket that has not finished.
struct Unfinished<'a>(&'a FileStore, Option<BucketUpload>);

impl Drop for Unfinished<'_> {
    fn drop(&mut self) {
        if let Some((bucket, upload)) = self.0.bucket.clone().zip(self.1.take()) {
            std::thread::spawn(move || bucket.abort_upload(&upload));
        }
    }
}

pub(super) fn superseded() -> Status {
    Status::permission_denied("nobody waits for this upload any more")
}

impl FileStore {
    /// `is_direct`: the file takes no space on this disk.
    pub(super) async fn reserve<'a>(
        &'a self,
        owner: &'a Owner,
        bytes: u64,
        is_direct: bool,
    ) -> Result<Reservation<'a>, Status> {
        self.listed().await?;
        files::create_dir(&self.dir).map_err(to_status)?;
        let key = (owner.key.as_str(), owner.class);
        let free = || if is_direct { u64::MAX } else { self.free_bytes(owner.class) };
        let mut reserved = self.index().reserve(key, bytes, free());
        if reserved.is_err_and(|full| !matches!(full, NoSpace::File { .. })) {
            let named = self.sweep().await?;
            self.purge().await?;
            // The files of a bucket leave this disk as full as it is.
            if self.bucket.is_none() || reserved == Err(NoSpace::Inputs) {
                self.index().evict(key, (bytes, free()), &named, SystemTime::now());
                self.purge().await?;
            }
            reserved = self.index().reserve(key, bytes, free());
        }
        match reserved {
            Ok(()) => Ok(Reservation { store: self, owner, bytes }),
            Err(full @ NoSpace::File { .. }) if owner.class == Class::Result => {
                Err(Status::out_of_range(full.to_string()))
            }
            Err(full) => Err(Status::resource_exhausted(full.to_string())),
        }
    }

    /// Whether the store has the file already. If not, it can be stored afterwards.
    pub(super) async fn has(&self, owner: &Owner, id: &ObjectId) -> Result<bool, Status> {
        self.listed().await?;
        if let Some(ticket) = &owner.ticket {
            self.index().tickets.get_mut(ticket).ok_or_else(superseded)?.1.insert(id.clone());
        }
        if self.touch(id) {
            return Ok(true);
        }
        if self.index().doomed.contains(id) {
            self.purge().await?;
        }
        Ok(false)
    }

    /// Stores the bytes that pass through the allocator. `expected`: the ID that the sender has announced.
    pub(super) async fn put(
        &self,
        reservation: Reservation<'_>,
        expected: Option<ObjectId>,
        chunks: impl Stream<Item = Result<impl AsRef<[u8]>, Status>>,
    ) -> Result<ObjectId, Status> {
        let Reservation { owner, bytes: size, .. } = reservation;
        let (mut chunks, mut hasher) = (pin!(chunks), Hasher::default());
        let mut file = PartialFile::create(&self.dir).await.map_err(to_status)?;
        let stalled = |_| Status::deadline_exceeded("the upload has stalled");
        while hasher.bytes <= size
            && let Some(chunk) = timeout(STALL_TIMEOUT, chunks.next()).await.map_err(stalled)?
        {
            let chunk = chunk?;
            hasher.update(chunk.as_ref());
            file.write(chunk.as_ref()).await.map_err(to_status)?;
        }
        let id = owner.id(&hasher.sha256())?;
        if hasher.bytes != size || expected.is_some_and(|expected| expected != id) {
            return Err(to_status(StoreError::Checksum));
        }
        if self.has(owner, &id).await? {
            return Ok(id);
        }
        file.commit(&id).await.map_err(to_status)?;
        if let Err(status) = self.move_to_bucket(&id, size).await {
            let _ = fs::remove_file(id.path_in(&self.dir));
            return Err(status);
        }
        self.enter(reservation, &id).await;
        self.index().set_checked(&id, Instant::now());
        Ok(id)
    }

    async fn enter(&self, reservation: Reservation<'_>, id: &ObjectId) {
        let (class, bytes) = (reservation.owner.class, reservation.bytes);
        let sequence = self
            .index()
            .insert(StoredObject { id: id.clone(), bytes, used: SystemTime::now() }, class);
        drop(reservation);
        if class == Class::Input && self.bucket.is_none() {
            self.newest.send_modify(|newest| *newest = sequence.max(*newest));
            self.wait_for_standbys(sequence, bytes).await;
        }
    }

    /// Has `send` take a file to the URLs that it gets, and return their ETags.
    async fn put_in_bucket<F: Future<Output = Result<Vec<String>, Status>>>(
        &self,
        (id, size): (&ObjectId, u64),
        send: impl FnOnce(Vec<String>) -> F,
    ) -> Result<(), Status> {
        let id = id.clone();
        let Some(upload) = self.with_bucket(move |bucket| bucket.begin_upload(&id, size)).await?
        else {
            return Ok(());
        };
        let mut unfinished = Unfinished(self, Some(upload.clone()));
        let etags = send(upload.urls.clone()).await?;
        self.with_bucket(move |bucket| bucket.finish_upload(&upload, &etags)).await?;
        unfinished.1 = None;
        Ok(())
    }

    /// Does nothing if the store is the directory.
    pub(super) async fn move_to_bucket(&self, id: &ObjectId, size: u64) -> Result<(), Status> {
        let path = id.path_in(&self.dir);
        let send = async |urls| {
            // An upload of the same file has moved it.
            let file =
                fs::File::open(&path).map_err(|error| Status::unavailable(error.to_string()))?;
            Chunks::of_file(id.sha256(), file).put(size, urls, PART_BYTES).await.map_err(|error| {
                match error {
                    StoreError::Direct(problem) => self.bucket_failed(&problem),
                    error => to_status(error),
                }
            })
        };
        self.put_in_bucket((id, size), send).await?;
        self.bucket.iter().for_each(|_| _ = fs::remove_file(&path));
        Ok(())
    }

    /// One call of `PutFile` or its like. Returns the last answer.
    pub(super) async fn put_file(
        &self,
        (owner, header): (&Owner, PutFileRequest),
        mut requests: Streaming<PutFileRequest>,
        answers: &mpsc::Sender<Result<PutFileResponse, Status>>,
    ) -> Result<PutFileResponse, Status> {
        let (size, is_direct) = (header.size_bytes, header.direct && self.bucket.is_some());
        if header.sha256.is_empty() {
            return self.reserve(owner, size, is_direct).await.map(|_| PutFileResponse::default());
        }
        let id = owner.id(&header.sha256)?;
        let done = PutFileResponse { uri: id.uri(), ..PutFileResponse::default() };
        if self.has(owner, &id).await? {
            return Ok(done);
        }
        let reservation = self.reserve(owner, size, is_direct).await?;
        let invite = async |urls| {
            _ = answers
                .send(Ok(PutFileResponse { uri: String::new(), urls, part_bytes: PART_BYTES }))
                .await
        };
        if !is_direct {
            invite(Vec::new()).await;
            return self
                .put(reservation, Some(id), requests.map(|it| it.map(|it| it.data)))
                .await
                .map(|_| done);
        }
        let send = async |urls| {
            invite(urls).await;
            let last = timeout(URL_LIFETIME, requests.message()).await.unwrap_or(Ok(None))?;
            last.map(|last| last.etags)
                .ok_or_else(|| Status::aborted("the upload was not finished"))
        };
        self.put_in_bucket((&id, size), send).await?;
        self.enter(reservation, &id).await;
        Ok(done)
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
}
