//! Joins the results of a job's tasks to one tar archive, each below its directory.

use headroom_agent_core::disk_space::MIN_FREE_BYTES;
use headroom_archive::append_below;
use headroom_proto::v1::InputPart;
use headroom_server::{
    store::{CHUNK_BYTES, ObjectId, PartialFile, StoreError, check_space},
    transfer::{Content, with_fallback},
};
use std::{
    collections::VecDeque,
    fs::File,
    io::{self, BufReader, BufWriter, Read, Seek as _, Write as _},
    path::{Path, PathBuf},
};
use tar::{Builder, EntryType, Header};
use tempfile::SpooledTempFile;
use tokio::task::{JoinHandle, spawn_blocking};
use tonic::transport::Channel;

/// So many parts are downloaded at once. They wait for their turn in memory if they are small, and else on the disk.
const MAX_PARALLEL_PARTS: usize = 32;

type Joined = Builder<BufWriter<File>>;

/// It stops when it is dropped.
struct Download {
    directory: PathBuf,
    content: JoinHandle<Result<Option<SpooledTempFile>, StoreError>>,
}

impl Drop for Download {
    fn drop(&mut self) {
        self.content.abort();
    }
}

pub(super) async fn join(
    channel: Channel,
    parts: Vec<InputPart>,
    id: &ObjectId,
    cache: &Path,
) -> Result<(), StoreError> {
    let unwritable = |source| StoreError::Write { path: cache.to_owned(), source };
    let file = PartialFile::create(cache).await?;
    let mut joined = Builder::new(BufWriter::with_capacity(CHUNK_BYTES, file.writer().await?));
    let mut parts = parts.into_iter();
    let mut running = VecDeque::new();
    loop {
        for part in parts.by_ref().take(MAX_PARALLEL_PARTS - running.len()) {
            let content = tokio::spawn(download(channel.clone(), part.id, cache.to_owned()));
            running.push_back(Download { directory: part.directory.into(), content });
        }
        let Some(mut next) = running.pop_front() else { break };
        let content = (&mut next.content).await.map_err(|error| unwritable(error.into()))??;
        let directory = next.directory.clone();
        let cache = cache.to_owned();
        let added =
            spawn_blocking(move || add(&mut joined, &directory, content, &cache).map(|()| joined));
        joined = added.await.map_err(io::Error::from).flatten().map_err(unwritable)?;
    }
    joined.into_inner().and_then(|mut writer| writer.flush()).map_err(unwritable)?;
    file.commit(id).await
}

/// `None`: the part is only its directory.
async fn download(
    channel: Channel,
    id: String,
    cache: PathBuf,
) -> Result<Option<SpooledTempFile>, StoreError> {
    if id.is_empty() {
        return Ok(None);
    }
    let id: &ObjectId = &id.parse()?;
    let spooled = with_fallback(|direct| {
        let channel = channel.clone();
        let cache = cache.clone();
        async move {
            let chunks = Content::get(channel, id, direct).await?.file()?;
            chunks.read_with(move |from| spool(from, &cache)).await
        }
    })
    .await?;
    spooled.map(Some).map_err(|source| StoreError::Write { path: cache, source })
}

fn spool(from: &mut dyn Read, cache: &Path) -> io::Result<SpooledTempFile> {
    let chunk_bytes = CHUNK_BYTES as u64;
    let mut file = tempfile::spooled_tempfile_in(CHUNK_BYTES, cache);
    while io::copy(&mut (&mut *from).take(chunk_bytes), &mut file)? == chunk_bytes {
        check_space(cache, chunk_bytes, MIN_FREE_BYTES)?;
    }
    Ok(file)
}

fn add(
    joined: &mut Joined,
    directory: &Path,
    content: Option<SpooledTempFile>,
    cache: &Path,
) -> io::Result<()> {
    let Some(mut content) = content else {
        let mut header = Header::new_gnu();
        header.set_entry_type(EntryType::Directory);
        header.set_mode(0o755);
        header.set_size(0);
        return joined.append_data(&mut header, directory, io::empty());
    };
    check_space(cache, content.stream_position()?, MIN_FREE_BYTES)?;
    content.rewind()?;
    append_below(joined, directory, BufReader::new(content))
}
