//! Sends files to the store and gets them from it, in bounded memory, and checks them by their hashes.
//!
//! If the store is an S3 server, the allocator answers with signed URLs, and the data does not pass through it. A
//! process that cannot reach that server goes through the allocator instead.

use crate::s3;
use crate::store::{
    CHUNK_BYTES, Hasher, ObjectId, PartialFile, STALL_TIMEOUT, StoreError, check_space, write_error,
};
use headroom_proto::v1::{
    GetInputRequest, InputChunk, InputPart, PutFileRequest, inputs_client::InputsClient,
};
use std::{
    io::{self, BufReader, BufWriter, Read, Write},
    path::Path,
    sync::{Mutex, PoisonError},
    thread,
    time::{Duration, Instant},
};
use tokio::{runtime::Handle, sync::mpsc, time::timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming, transport::Channel};

/// Chunks that wait for their reader.
pub const MAX_QUEUED_CHUNKS: usize = 4;
/// After a failure, this process leaves the S3 server alone for so long.
const DIRECT_PAUSE: Duration = Duration::from_secs(600);

static DIRECT_FAILED_AT: Mutex<Option<Instant>> = Mutex::new(None);

/// Runs a transfer, whose argument says whether to ask for URLs. If the S3 server fails, it runs once more without them.
///
/// # Errors
/// Those of its last run.
pub async fn with_fallback<T, F: Future<Output = Result<T, StoreError>>>(
    transfer: impl Fn(bool) -> F,
) -> Result<T, StoreError> {
    let failed_at = || DIRECT_FAILED_AT.lock().unwrap_or_else(PoisonError::into_inner);
    if failed_at().is_none_or(|at| at.elapsed() > DIRECT_PAUSE) {
        match transfer(true).await {
            Err(StoreError::Direct(_)) => *failed_at() = Some(Instant::now()),
            done => return done,
        }
    }
    transfer(false).await
}

fn stalled<T>(_: T) -> StoreError {
    Box::new(Status::unavailable("the transfer has stalled")).into()
}

struct ChunkWriter(mpsc::Sender<io::Result<Vec<u8>>>);

impl Write for ChunkWriter {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let chunk = &data[..data.len().min(CHUNK_BYTES)];
        self.0.blocking_send(Ok(chunk.to_vec())).map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(chunk.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

enum Source {
    /// With the data of its first message.
    Call(Box<Streaming<InputChunk>>, Option<Vec<u8>>),
    Thread(mpsc::Receiver<io::Result<Vec<u8>>>),
}

/// The content of a file. If that has another hash than expected, it ends with an error.
pub struct Chunks {
    source: Source,
    hasher: Hasher,
    /// `None`: only the receiver checks it.
    sha256: Option<String>,
    /// If it is known, the error comes in place of the last chunk, so that no receiver gets a whole file.
    size: Option<u64>,
    is_direct: bool,
}

/// What the store has under an ID.
pub enum Content {
    File(Box<Chunks>),
    /// See `InputChunk.parts`.
    Parts(Vec<InputPart>),
}

impl Chunks {
    fn new(source: Source, sha256: &str, size: Option<u64>) -> Self {
        Self {
            source,
            hasher: Hasher::default(),
            sha256: Some(sha256.to_owned()),
            size,
            is_direct: false,
        }
    }

    /// What `produce` writes, on a thread of its own.
    pub fn of(
        (sha256, size): (&str, Option<u64>),
        produce: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
    ) -> Self {
        let (sender, chunks) = mpsc::channel(MAX_QUEUED_CHUNKS);
        let errors = sender.clone();
        let spawned = thread::Builder::new().name("headroom-transfer".into()).spawn(move || {
            let mut writer = BufWriter::with_capacity(CHUNK_BYTES, ChunkWriter(sender.clone()));
            if let Err(error) = produce(&mut writer).and_then(|()| writer.flush()) {
                let _ = sender.blocking_send(Err(error));
            }
        });
        let _ = spawned.map_err(|error| errors.try_send(Err(error)));
        Self::new(Source::Thread(chunks), sha256, size)
    }

    /// The content of an open file, which must have this hash.
    #[must_use]
    pub fn of_file(sha256: &str, file: std::fs::File) -> Self {
        let size = file.metadata().ok().map(|metadata| metadata.len());
        let mut file = BufReader::with_capacity(CHUNK_BYTES, file);
        Self::of((sha256, size), move |to| io::copy(&mut file, to).map(drop))
    }

    #[must_use]
    pub fn of_url(id: &ObjectId, url: String) -> Self {
        Self::of((id.sha256(), None), move |to| s3::get(&url, to))
    }

    /// For a receiver that checks the hash, which takes most of a transfer's CPU time.
    #[must_use]
    pub fn unchecked(self) -> Self {
        Self { sha256: None, ..self }
    }

    /// # Errors
    /// The source fails or stalls, or the content is another one.
    pub async fn next(&mut self) -> Result<Option<Vec<u8>>, StoreError> {
        let checked = self.receive().await.and_then(|chunk| {
            let Some(expected) = &self.sha256 else { return Ok(chunk) };
            chunk.iter().for_each(|data| self.hasher.update(data));
            let is_last =
                chunk.is_none() || self.size.is_some_and(|size| self.hasher.bytes >= size);
            if is_last && self.hasher.sha256() != *expected {
                Err(StoreError::Checksum)
            } else {
                Ok(chunk)
            }
        });
        checked.map_err(
            |error| if self.is_direct { StoreError::Direct(error.to_string()) } else { error },
        )
    }

    async fn receive(&mut self) -> Result<Option<Vec<u8>>, StoreError> {
        match &mut self.source {
            Source::Call(_, first @ Some(_)) => Ok(first.take()),
            Source::Call(call, None) => {
                let message = timeout(STALL_TIMEOUT, call.message()).await.map_err(stalled)?;
                Ok(message.map_err(Box::new)?.map(|chunk| chunk.data))
            }
            Source::Thread(chunks) => {
                let chunk = timeout(STALL_TIMEOUT, chunks.recv()).await.map_err(stalled)?;
                chunk.transpose().map_err(StoreError::Read)
            }
        }
    }

    /// Calls `read` where it may block. What that leaves unread is checked too.
    ///
    /// # Errors
    /// As [`Self::next`]. The inner one is that of `read`.
    pub async fn read_with<T: Send + 'static>(
        self,
        read: impl FnOnce(&mut dyn Read) -> io::Result<T> + Send + 'static,
    ) -> Result<io::Result<T>, StoreError> {
        let read_all = |reader: &mut dyn Read| {
            let result = read(reader);
            // Damage may show as any error of `read`.
            if result.as_ref().err().is_none_or(|error| error.kind() != io::ErrorKind::StorageFull)
            {
                let _ = io::copy(reader, &mut io::sink());
            }
            result
        };
        self.read_until_error(read_all).await
    }

    async fn read_until_error<T: Send + 'static>(
        self,
        read: impl FnOnce(&mut dyn Read) -> io::Result<T> + Send + 'static,
    ) -> Result<io::Result<T>, StoreError> {
        let mut reader = ChunkReader {
            chunks: self,
            runtime: Handle::current(),
            rest: io::Cursor::default(),
            error: None,
        };
        let read = tokio::task::spawn_blocking(move || {
            let result = read(&mut reader);
            reader.error.map_or(Ok(result), Err)
        });
        read.await.map_err(|error| StoreError::Read(error.into()))?
    }

    /// Stores it in `dir`, unless the disk would have less than `spare_bytes` free.
    ///
    /// # Errors
    /// As [`Self::next`], or the disk is full.
    pub async fn save(
        mut self,
        id: &ObjectId,
        dir: &Path,
        spare_bytes: u64,
    ) -> Result<(), StoreError> {
        let mut file = PartialFile::create(dir).await?;
        while let Some(data) = self.next().await? {
            if spare_bytes > 0 {
                check_space(dir, data.len() as u64, spare_bytes).map_err(write_error(dir))?;
            }
            file.write(&data).await?;
        }
        file.commit(id).await
    }
}

struct ChunkReader {
    chunks: Chunks,
    runtime: Handle,
    rest: io::Cursor<Vec<u8>>,
    error: Option<StoreError>,
}

impl Read for ChunkReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.error.is_none() && self.rest.position() == self.rest.get_ref().len() as u64 {
            match self.runtime.block_on(self.chunks.next()) {
                Ok(Some(data)) => self.rest = io::Cursor::new(data),
                Ok(None) => return Ok(0),
                Err(error) => self.error = Some(error),
            }
        }
        match &self.error {
            Some(error) => Err(io::Error::other(error.to_string())),
            None => self.rest.read(buffer),
        }
    }
}

impl Content {
    /// The answer to a call that asks for the file `id`.
    ///
    /// # Errors
    /// The call fails.
    pub async fn of(
        id: &ObjectId,
        call: impl Future<Output = Result<tonic::Response<Streaming<InputChunk>>, Status>>,
    ) -> Result<Self, StoreError> {
        let mut call =
            timeout(STALL_TIMEOUT, call).await.map_err(stalled)?.map_err(Box::new)?.into_inner();
        let mut next = async || {
            Ok::<_, StoreError>(
                timeout(STALL_TIMEOUT, call.message()).await.map_err(stalled)?.map_err(Box::new)?,
            )
        };
        let InputChunk { data, url, mut parts } = next().await?.unwrap_or_default();
        if !parts.is_empty() {
            while let Some(more) = next().await? {
                parts.extend(more.parts);
            }
            return Ok(Self::Parts(parts));
        }
        Ok(Self::File(Box::new(match url.is_empty() {
            true => Chunks::new(Source::Call(Box::new(call), Some(data)), id.sha256(), None),
            false => Chunks { is_direct: true, ..Chunks::of_url(id, url) },
        })))
    }

    /// Asks the leading allocator, as a node or a standby. `direct`: as in [`with_fallback`].
    ///
    /// # Errors
    /// The store lacks it, or the connection breaks.
    pub async fn get(channel: Channel, id: &ObjectId, direct: bool) -> Result<Self, StoreError> {
        let request = GetInputRequest { id: id.to_string(), direct };
        Self::of(id, InputsClient::new(channel).get_input(request)).await
    }

    /// # Errors
    /// It has parts.
    pub fn file(self) -> Result<Chunks, StoreError> {
        if let Self::File(chunks) = self { Ok(*chunks) } else { Err(StoreError::Checksum) }
    }
}

/// Sends each `part_bytes` of a file to one of `urls`, and returns their ETags. A part is too large to keep in memory,
/// so to repeat one, the file is opened again and read up to there.
///
/// # Errors
/// As [`Chunks::next`], or [`StoreError::Direct`] if it is the server that fails.
pub async fn put_parts(
    open: impl Fn() -> io::Result<Chunks>,
    size: u64,
    urls: &[String],
    part_bytes: u64,
) -> Result<Vec<String>, StoreError> {
    let mut etags = Vec::new();
    let mut retries = 0;
    loop {
        // A file may have grown since its size was announced.
        let chunks = Chunks { size: Some(size), ..open().map_err(StoreError::Read)? };
        let unsent = urls[etags.len()..].to_vec();
        let mut offset = part_bytes.saturating_mul(etags.len() as u64).min(size);
        let sent = chunks.read_until_error(move |reader| {
            io::copy(&mut (&mut *reader).take(offset), &mut io::sink())?;
            let mut sent = Vec::new();
            for url in unsent {
                let bytes = part_bytes.min(size - offset);
                match s3::put(reader, bytes, &url) {
                    Ok(etag) => sent.push(etag),
                    Err(error) => return Ok((sent, Some(error))),
                }
                offset += bytes;
            }
            Ok((sent, None))
        });
        let (sent, error) = sent.await?.map_err(StoreError::Read)?;
        if !sent.is_empty() {
            retries = 0;
        }
        etags.extend(sent);
        let Some(error) = error else { return Ok(etags) };
        let pause = s3::retry_pause(&error, retries);
        tokio::time::sleep(pause.ok_or_else(|| StoreError::Direct(error.to_string()))?).await;
        retries += 1;
    }
}

/// Who sends a file. Each has a method of its own.
#[derive(Clone, Copy, Debug)]
pub enum Sender {
    User,
    Node,
    Standby,
}

/// Stores the file that `header` describes, unless the store has it, and returns its URI. `open` is called for each try.
/// Without a hash in `header` it only asks for space, and the URI is empty.
///
/// # Errors
/// The store refuses it, the file has changed, or the connection breaks.
pub async fn put(
    client: &InputsClient<Channel>,
    (sender, header): (Sender, &PutFileRequest),
    open: impl Fn() -> io::Result<Chunks>,
) -> Result<String, StoreError> {
    with_fallback(|direct| {
        put_once(client.clone(), sender, PutFileRequest { direct, ..header.clone() }, &open)
    })
    .await
}

async fn put_once(
    mut client: InputsClient<Channel>,
    sender: Sender,
    header: PutFileRequest,
    open: &impl Fn() -> io::Result<Chunks>,
) -> Result<String, StoreError> {
    let (requests, stream) = mpsc::channel(MAX_QUEUED_CHUNKS);
    let (size, is_question, stream) =
        (header.size_bytes, header.sha256.is_empty(), ReceiverStream::new(stream));
    let _ = requests.try_send(header);
    let call = match sender {
        Sender::User => client.put_file(stream).await,
        Sender::Node => client.put_result(stream).await,
        Sender::Standby => client.return_file(stream).await,
    };
    let mut answers = call.map_err(Box::new)?.into_inner();
    let first = answers.message().await.map_err(Box::new)?.unwrap_or_default();
    if is_question || !first.uri.is_empty() {
        return Ok(first.uri);
    }
    // The answer says why the allocator has stopped reading.
    if first.urls.is_empty() {
        let mut chunks = open().map_err(StoreError::Read)?.unchecked();
        while let Some(data) = chunks.next().await?
            && requests.send(PutFileRequest { data, ..PutFileRequest::default() }).await.is_ok()
        {
        }
    } else {
        let etags = put_parts(open, size, &first.urls, first.part_bytes).await?;
        let _ = requests.send(PutFileRequest { etags, ..PutFileRequest::default() }).await;
    }
    drop(requests);
    match answers.message().await {
        Ok(Some(last)) if !last.uri.is_empty() => Ok(last.uri),
        Ok(_) => Err(stalled(())),
        // The header was accepted, so it is the content that is wrong.
        Err(status) if status.code() == Code::InvalidArgument => Err(StoreError::Checksum),
        Err(status) => Err(Box::new(status).into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{scan, sha256};

    #[tokio::test]
    async fn only_the_right_content_gets_its_name() {
        let dir = tempfile::tempdir().unwrap();
        let id = ObjectId::new("ann", &sha256(&b"right"[..]).unwrap()).unwrap();
        for (content, files) in [("wrong", 0), ("righ", 0), ("right", 1)] {
            let chunks =
                Chunks::of((id.sha256(), None), move |to| to.write_all(content.as_bytes()));
            assert_eq!(chunks.save(&id, dir.path(), 0).await.is_ok(), files == 1);
            assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), files);
        }
        assert_eq!(scan(dir.path()).into_iter().map(|it| it.id).collect::<Vec<_>>(), [id]);
    }

    #[tokio::test]
    async fn the_last_chunk_of_a_changed_file_is_held_back() {
        let mut chunks =
            Chunks::of((&sha256(&b"right"[..]).unwrap(), Some(5)), |to| to.write_all(b"wrong"));
        assert!(matches!(chunks.next().await, Err(StoreError::Checksum)));
    }
}
