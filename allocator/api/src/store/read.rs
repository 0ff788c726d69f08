//! Reads files of the store, and finds those that are damaged or lost.

use super::{FileStore, index::Medium, to_status};
use headroom_proto::v1::{self, InputChunk};
use headroom_server::{
    store::{ObjectId, STALL_TIMEOUT, StoreError},
    timestamps::stamp,
    transfer::{Chunks, MAX_QUEUED_CHUNKS},
};
use prost::Message as _;
use std::{
    collections::VecDeque,
    fs::File,
    io,
    sync::{Arc, Mutex, PoisonError},
    time::Instant,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// `job logs` reads the output of many tasks from the same few files.
const MAX_CACHED_TAILS: usize = 8;
const PARTS_PER_MESSAGE: usize = 1_000;

pub(crate) type ChunkStream = ReceiverStream<Result<InputChunk, Status>>;

/// The files of output that were read last.
#[derive(Clone, Debug, Default)]
pub(super) struct TailCache(Arc<Mutex<VecDeque<CachedTails>>>);

type CachedTails = (ObjectId, Arc<v1::OutputTails>);

fn stream_of(chunks: Vec<InputChunk>) -> ChunkStream {
    let (sender, stream) = mpsc::channel(chunks.len().max(1));
    chunks.into_iter().for_each(|chunk| _ = sender.try_send(Ok(chunk)));
    ReceiverStream::new(stream)
}

pub(super) fn stream_of_parts(parts: &[v1::InputPart]) -> ChunkStream {
    let message = |parts: &[_]| InputChunk { parts: parts.to_vec(), ..InputChunk::default() };
    stream_of(parts.chunks(PARTS_PER_MESSAGE).map(message).collect())
}

impl FileStore {
    /// `None`: the file is not in the bucket.
    fn url(&self, id: &ObjectId) -> Option<String> {
        let bucket = self.bucket.as_ref()?;
        let medium = self.index().medium(id)?;
        (medium == Medium::Bucket).then(|| bucket.get_url(id))
    }

    async fn chunks(&self, id: &ObjectId) -> Result<Chunks, Status> {
        self.listed().await?;
        if !self.index().contains(id) {
            return Err(Status::not_found("the store does not have the file"));
        }
        // In this order, a file that is moving to the bucket is found.
        let file = File::open(id.path_in(&self.dir));
        if let Some(url) = self.url(id) {
            return Ok(Chunks::of_url(id, url));
        }
        match file {
            Ok(file) => Ok(Chunks::of_file(id.sha256(), file)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Err(self.note_lost(id).await),
            Err(error) => Err(self.failed(Medium::Directory, &error)),
        }
    }

    /// Whether the file should be in the bucket, and is not.
    async fn bucket_lacks(&self, id: &ObjectId) -> Result<bool, Status> {
        if self.index().medium(id) != Some(Medium::Bucket) {
            return Ok(false);
        }
        let id = id.clone();
        self.with_bucket(move |bucket| bucket.lacks(id)).await
    }

    async fn next(&self, id: &ObjectId, chunks: &mut Chunks) -> Result<Option<Vec<u8>>, Status> {
        match chunks.next().await {
            Ok(chunk) => Ok(chunk),
            Err(StoreError::Checksum) => Err(self.note_damaged(id).await),
            Err(StoreError::Read(error)) if error.kind() == io::ErrorKind::NotFound => {
                Err(self.note_lost(id).await)
            }
            Err(StoreError::Read(error))
                if error.kind() == io::ErrorKind::PermissionDenied
                    && self.bucket_lacks(id).await? =>
            {
                Err(self.note_lost(id).await)
            }
            Err(error) => {
                let medium = self.index().medium(id).unwrap_or(Medium::Bucket);
                Err(self.failed(medium, &error))
            }
        }
    }

    /// `direct`: the caller can take a URL.
    pub(crate) async fn send(&self, id: &ObjectId, direct: bool) -> Result<ChunkStream, Status> {
        self.stream(id, direct, true).await
    }

    /// As [`Self::send`], to a node, which checks the hash of its copy.
    pub async fn send_input(&self, id: &ObjectId, direct: bool) -> Result<ChunkStream, Status> {
        let needs_check = self.index().needs_check(id, Instant::now());
        self.stream(id, direct, needs_check).await
    }

    async fn stream(
        &self,
        id: &ObjectId,
        direct: bool,
        needs_check: bool,
    ) -> Result<ChunkStream, Status> {
        self.listed().await?;
        if direct && let Some(url) = self.url(id) {
            return Ok(stream_of(vec![InputChunk { url, ..InputChunk::default() }]));
        }
        let (store, mut chunks, id) = (self.clone(), self.chunks(id).await?, id.clone());
        if !needs_check {
            chunks = chunks.unchecked();
        }
        let (sender, stream) = mpsc::channel(MAX_QUEUED_CHUNKS);
        tokio::spawn(async move {
            while let Some(next) = store.next(&id, &mut chunks).await.transpose() {
                let has_failed = next.is_err();
                let next = next.map(|data| InputChunk { data, ..InputChunk::default() });
                if sender.send_timeout(next, STALL_TIMEOUT).await.is_err() || has_failed {
                    return;
                }
            }
            if needs_check {
                store.index().set_checked(&id, Instant::now());
            }
        });
        Ok(ReceiverStream::new(stream))
    }

    pub(super) async fn read_whole(&self, id: &ObjectId) -> Result<Vec<u8>, Status> {
        let mut chunks = self.chunks(id).await?;
        let mut bytes = Vec::new();
        while let Some(data) = self.next(id, &mut chunks).await? {
            bytes.extend(data);
        }
        Ok(bytes)
    }

    async fn tails(&self, id: &ObjectId) -> Result<Arc<v1::OutputTails>, Status> {
        let cache = || self.tails.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, tails)) = cache().iter().find(|(cached, _)| cached == id) {
            return Ok(Arc::clone(tails));
        }
        let bytes = self.read_whole(id).await?;
        let tails = Arc::new(
            v1::OutputTails::decode(&*bytes)
                .map_err(|error| Status::data_loss(error.to_string()))?,
        );
        let mut cache = cache();
        cache.truncate(MAX_CACHED_TAILS - 1);
        cache.push_front((id.clone(), Arc::clone(&tails)));
        Ok(tails)
    }

    /// Answers as the task's node would. `id`: of the file with its output; `None`: it wrote nothing.
    pub(crate) async fn read_output(
        &self,
        id: Option<&str>,
        request: &v1::ReadFile,
    ) -> Result<v1::FileChunk, Status> {
        let tails = match id {
            Some(id) => self.tails(&id.parse().map_err(to_status)?).await?,
            None => Arc::default(),
        };
        let mut tails = tails.tails.iter();
        let tail =
            tails.find(|it| it.container_id == request.container_id && it.stream == request.file);
        Ok(read_tail(tail.unwrap_or(&v1::OutputTail::default()), request))
    }
}

fn read_tail(tail: &v1::OutputTail, request: &v1::ReadFile) -> v1::FileChunk {
    let (start, max_bytes) = (request.offset.max(tail.offset), request.max_bytes.max(1) as usize);
    let at = usize::try_from(start - tail.offset).unwrap_or(usize::MAX);
    let rest = tail.data.get(at..).unwrap_or_default();
    let piece = &rest[..rest.len().min(max_bytes)];
    let (data, used) = match request.timestamps && !piece.is_empty() {
        false => (piece.to_vec(), piece.len()),
        true => {
            let find = |offset| {
                let until =
                    tail.times.range(offset + 1..).next().map_or(u64::MAX, |(from, _)| *from);
                (tail.times.range(..=offset).next_back().map(|(_, unix_ms)| *unix_ms), until)
            };
            stamp(find, (start, piece), at == 0 || tail.data[at - 1] == b'\n', max_bytes)
        }
    };
    let container_id = request.container_id.clone();
    let gap_bytes = if at == tail.data.len() { tail.unwritten_bytes } else { 0 };
    v1::FileChunk {
        ended: data.is_empty(),
        data,
        next_offset: start + used as u64 + gap_bytes,
        skipped_bytes: start - request.offset,
        unwritten_bytes: tail.unwritten_bytes,
        container_id,
        ..v1::FileChunk::default()
    }
}
