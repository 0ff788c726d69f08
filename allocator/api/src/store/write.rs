//! Adds files to the store.

use super::{
    FileStore,
    busy::BusyFile,
    index::Medium,
    quota::{Class, Demand, NoSpace, Purpose},
    to_status,
};
use headroom_allocator_service::state::bucket::{BucketUpload, PART_BYTES};
use headroom_proto::v1::{PutFileRequest, PutFileResponse};
use headroom_server::{
    s3::URL_LIFETIME,
    store::{
        self as files, Hasher, MARKER_FILE, ObjectId, PartialFile, STALL_TIMEOUT, StoreError,
        StoredObject,
    },
    transfer::{Chunks, put_parts},
};
use std::{
    collections::BTreeMap,
    fs, io,
    path::Path,
    pin::pin,
    sync::atomic::Ordering,
    time::{Duration, Instant, SystemTime},
};
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::{Stream, StreamExt as _};
use tonic::{Status, Streaming};
use tracing::warn;

/// An upload waits for a standby for so long, and a second more for each [`COPY_BYTES_PER_SECOND`].
const COPY_TIMEOUT: Duration = Duration::from_secs(10);
const COPY_BYTES_PER_SECOND: u64 = 5 << 20;
/// A file up to this size goes to the bucket from the allocator's memory. That is one request on an open connection,
/// while a sender would have to connect, and the allocator to check what it has stored.
const SMALL_FILE_BYTES: u64 = 64 << 10;

/// Whose file is sent, and what for.
#[derive(Clone, Debug)]
pub(super) struct Owner {
    pub(super) key: String,
    /// For warnings. A standby knows only the key.
    pub(super) name: Option<String>,
    pub(super) purpose: Purpose,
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
    demand: Demand<'a>,
    medium: Medium,
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.store.index().quota.release(self.demand);
    }
}

/// The bytes of an upload, before they are stored.
enum Content {
    Memory(Vec<u8>),
    File(Box<PartialFile>),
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
    /// `direct`: the sender can take the file to a bucket.
    pub(super) async fn reserve<'a>(
        &'a self,
        owner: &'a Owner,
        bytes: u64,
        direct: bool,
    ) -> Result<Reservation<'a>, Status> {
        let medium = self.listed().await?;
        let needs_disk = medium == Medium::Directory || (!direct && bytes > SMALL_FILE_BYTES);
        if needs_disk {
            files::create_dir(&self.dir).map_err(|error| self.write_failed(error))?;
        }
        // Files without a name come back from a standby or a backup. They were accepted before.
        let shares_disk = medium == Medium::Directory && owner.name.is_some();
        let demand = Demand {
            owner_key: &owner.key,
            purpose: owner.purpose,
            bytes,
            needs_disk,
            shares_disk,
        };
        let mut reserved = self.try_reserve(demand);
        if let Err(lack) = reserved {
            self.make_space(demand, lack).await?;
            reserved = self.try_reserve(demand);
        }
        let Err(lack) = reserved else {
            return Ok(Reservation { store: self, owner, demand, medium });
        };
        if matches!(lack, NoSpace::ResultBytes { .. } | NoSpace::ResultFiles)
            && let Some(user) = &owner.name
        {
            self.note_refusal(user, bytes);
        }
        Err(match lack {
            NoSpace::File { .. } if owner.purpose != Purpose::Input => {
                Status::out_of_range(lack.to_string())
            }
            _ => Status::resource_exhausted(lack.to_string()),
        })
    }

    fn try_reserve(&self, demand: Demand<'_>) -> Result<(), NoSpace> {
        let free_bytes = self.free_bytes(demand.purpose);
        self.index().quota.reserve(demand, free_bytes)
    }

    async fn make_space(&self, demand: Demand<'_>, lack: NoSpace) -> Result<(), Status> {
        if matches!(lack, NoSpace::File { .. }) {
            return Ok(());
        }
        // A user is refused for good, while nodes try again, with thousands of files.
        let named = match demand.purpose.class() {
            Class::Input => self.sweep(Instant::now()).await?,
            Class::Result => self.sweep_unless_recent().await?,
        };
        if matches!(lack, NoSpace::Inputs | NoSpace::Disk(_) | NoSpace::Share { .. }) {
            self.purge().await?;
            let free_bytes = self.free_bytes(demand.purpose);
            self.index().evict(demand, free_bytes, &named);
            self.purge().await?;
        }
        Ok(())
    }

    /// Whether the store has the file already, which then stays for a while.
    pub async fn has(&self, id: &ObjectId) -> Result<bool, Status> {
        let own = self.listed().await?;
        Ok(self.touch(id).is_some_and(|medium| medium.is_safe(own)))
    }

    /// Waits for the turn to store a file. `None`: the store has it.
    async fn begin_write(&self, owner: &Owner, id: &ObjectId) -> Result<Option<BusyFile>, Status> {
        let own = self.listed().await?;
        if let Some(ticket) = &owner.ticket {
            self.index().tickets.get_mut(ticket).ok_or_else(superseded)?.1.insert(id.clone());
        }
        Ok(self.busy.write(id, || self.touch(id).is_some_and(|medium| medium.is_safe(own))).await)
    }

    /// Stores the bytes that pass through the allocator. `expected`: the ID that the sender has announced.
    pub(super) async fn put(
        &self,
        reservation: Reservation<'_>,
        expected: Option<ObjectId>,
        chunks: impl Stream<Item = Result<impl AsRef<[u8]>, Status>>,
    ) -> Result<ObjectId, Status> {
        let (id, content) = self.receive(&reservation, expected, chunks).await?;
        if let Some(file) = self.begin_write(reservation.owner, &id).await? {
            self.commit(reservation, file, content).await?;
        }
        Ok(id)
    }

    async fn receive(
        &self,
        reservation: &Reservation<'_>,
        expected: Option<ObjectId>,
        chunks: impl Stream<Item = Result<impl AsRef<[u8]>, Status>>,
    ) -> Result<(ObjectId, Content), Status> {
        let failed = |error| self.write_failed(error);
        let size = reservation.demand.bytes;
        let mut content = if reservation.demand.needs_disk {
            Content::File(Box::new(PartialFile::create(&self.dir).await.map_err(failed)?))
        } else {
            Content::Memory(Vec::new())
        };
        let mut chunks = pin!(chunks);
        let mut hasher = Hasher::default();
        let stalled = |_| Status::deadline_exceeded("the upload has stalled");
        while hasher.bytes <= size
            && let Some(chunk) = timeout(STALL_TIMEOUT, chunks.next()).await.map_err(stalled)?
        {
            let chunk = chunk?;
            hasher.update(chunk.as_ref());
            match &mut content {
                Content::Memory(bytes) => bytes.extend_from_slice(chunk.as_ref()),
                Content::File(file) => file.write(chunk.as_ref()).await.map_err(failed)?,
            }
        }
        let id = reservation.owner.id(&hasher.sha256())?;
        if hasher.bytes != size || expected.is_some_and(|expected| expected != id) {
            return Err(to_status(StoreError::Checksum));
        }
        Ok((id, content))
    }

    async fn commit(
        &self,
        reservation: Reservation<'_>,
        file: BusyFile,
        content: Content,
    ) -> Result<(), Status> {
        let failed = |error| self.write_failed(error);
        let id = file.id.clone();
        match content {
            Content::Memory(bytes) => {
                let id = id.clone();
                self.with_bucket(move |bucket| bucket.write(id, &bytes)).await?;
            }
            Content::File(mut partial) if reservation.medium == Medium::Bucket => {
                let path = partial.flushed_path().await.map_err(failed)?;
                self.send_to_bucket(&id, path, reservation.demand.bytes).await.map_err(failed)?;
            }
            Content::File(partial) => {
                partial.commit(&id).await.map_err(failed)?;
                if !self.dir.join(MARKER_FILE).exists() {
                    self.mark_directory();
                }
            }
        }
        self.enter(reservation, file).await?;
        self.index().set_checked(&id, Instant::now());
        Ok(())
    }

    async fn enter(&self, reservation: Reservation<'_>, file: BusyFile) -> Result<(), Status> {
        let Reservation { demand, medium, .. } = reservation;
        if !medium.is_safe(self.listed().await?) {
            return Err(Status::unavailable(
                "another cluster has taken the store during the upload",
            ));
        }
        let class = demand.purpose.class();
        let stored =
            StoredObject { id: file.id.clone(), bytes: demand.bytes, used: SystemTime::now() };
        let sequence = self.index().insert(stored, class, medium);
        drop(reservation);
        drop(file);
        if class == Class::Input && medium == Medium::Directory {
            self.newest.send_modify(|newest| *newest = sequence.max(*newest));
            self.wait_for_standbys(sequence, demand.bytes).await;
        }
        Ok(())
    }

    /// Has `send` take a file to the URLs that it gets, and return their ETags.
    async fn put_in_bucket<F: Future<Output = Result<Vec<String>, StoreError>>>(
        &self,
        id: &ObjectId,
        size: u64,
        send: impl FnOnce(Vec<String>) -> F,
    ) -> Result<(), StoreError> {
        let id = id.clone();
        let upload = self
            .with_bucket(move |bucket| bucket.begin_upload(&id, size))
            .await
            .map_err(Box::new)?;
        let mut unfinished = Unfinished(self, Some(upload.clone()));
        let etags = send(upload.urls.clone()).await?;
        self.with_bucket(move |bucket| bucket.finish_upload(&upload, &etags))
            .await
            .map_err(Box::new)?;
        unfinished.1 = None;
        Ok(())
    }

    async fn send_to_bucket(
        &self,
        id: &ObjectId,
        path: &Path,
        size: u64,
    ) -> Result<(), StoreError> {
        let send = |urls: Vec<String>| async move {
            let _permit = self.bucket_requests.acquire().await;
            let open = || Ok(Chunks::of_file(id.sha256(), fs::File::open(path)?));
            put_parts(open, size, &urls, PART_BYTES).await
        };
        self.put_in_bucket(id, size, send).await
    }

    /// After a failure, the file stays in the directory.
    pub(super) async fn move_to_bucket(self, id: ObjectId, size: u64) {
        let has_left = || self.index().medium(&id) != Some(Medium::Directory);
        let Some(_file) = self.busy.write(&id, has_left).await else { return };
        let path = id.path_in(&self.dir);
        // An empty file would be sent without a read, and so without a check.
        let sent = if size == 0 && id.sha256() != Hasher::default().sha256() {
            Err(StoreError::Checksum)
        } else {
            self.send_to_bucket(&id, &path, size).await
        };
        match sent {
            Ok(()) if self.medium() != Some(Medium::Bucket) => return,
            Ok(()) => {}
            // The bucket may have a good copy, which the next listing shows.
            Err(StoreError::Checksum) => self.suspects_losses.store(true, Ordering::Relaxed),
            Err(StoreError::Read(error)) if error.kind() == io::ErrorKind::NotFound => {
                self.suspects_losses.store(true, Ordering::Relaxed);
            }
            Err(error) => {
                self.write_failed(error);
                return;
            }
        }
        self.index().set_in_bucket(&id);
        let _ = fs::remove_file(path);
    }

    /// One call of `PutFile` or its like. Returns the last answer.
    pub(super) async fn put_file(
        &self,
        owner: &Owner,
        header: PutFileRequest,
        mut requests: Streaming<PutFileRequest>,
        answers: &mpsc::Sender<Result<PutFileResponse, Status>>,
    ) -> Result<PutFileResponse, Status> {
        let size = header.size_bytes;
        if header.sha256.is_empty() {
            return self
                .reserve(owner, size, header.direct)
                .await
                .map(|_| PutFileResponse::default());
        }
        let id = owner.id(&header.sha256)?;
        let done = PutFileResponse { uri: id.uri(), ..PutFileResponse::default() };
        let Some(file) = self.begin_write(owner, &id).await? else { return Ok(done) };
        let reservation = self.reserve(owner, size, header.direct).await?;
        let invite = |urls| {
            answers.send(Ok(PutFileResponse { uri: String::new(), urls, part_bytes: PART_BYTES }))
        };
        if reservation.demand.needs_disk || size <= SMALL_FILE_BYTES {
            let _ = invite(Vec::new()).await;
            let chunks = requests.map(|it| it.map(|it| it.data));
            let (_, content) = self.receive(&reservation, Some(id), chunks).await?;
            self.commit(reservation, file, content).await?;
            return Ok(done);
        }
        let send = |urls| async move {
            let _ = invite(urls).await;
            let last = timeout(URL_LIFETIME, requests.message()).await.unwrap_or(Ok(None));
            let unfinished = || Box::new(Status::aborted("the upload was not finished"));
            Ok(last.map_err(Box::new)?.ok_or_else(unfinished)?.etags)
        };
        self.put_in_bucket(&id, size, send).await.map_err(to_status)?;
        self.enter(reservation, file).await?;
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
