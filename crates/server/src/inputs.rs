//! Input files of jobs, as allocators and agents keep them: in one directory, each under its ID. A file gets that
//! name only when it is whole, checked and durable.

use headroom_proto::{
    jobs::{INPUT_SCHEME, MAX_INPUT_BYTES},
    v1::{GetInputRequest, inputs_client::InputsClient},
};
use ring::digest::{Context, SHA256, digest};
use std::{
    fmt,
    fs::{self, DirBuilder},
    io::{self, Read},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    str::FromStr,
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, SystemTime},
};
use thiserror::Error;
use tokio::{fs::File, io::AsyncWriteExt as _, time::timeout};
use tonic::{Status, transport::Channel};

pub const CHUNK_BYTES: usize = 256 << 10;
/// A transfer fails after so long without data.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(60);
const OWNER_DIGITS: usize = 16;
const SHA256_DIGITS: usize = 64;
/// After so long, a temporary file is what a killed process has left.
const ABANDONED_AFTER: Duration = Duration::from_secs(600);

/// `OWNER-SHA256`, both in hexadecimal. With the owner in it, nobody learns what others have stored.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InputId(String);

#[derive(Debug, Error)]
pub enum InputError {
    #[error("{0:?} is not the ID of an input file")]
    Id(String),
    #[error("cannot store the input file in {}: {source}", path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error("the input file has changed or was damaged on its way; send it again")]
    Checksum,
    #[error("{}", .0.message())]
    Call(#[from] Box<Status>),
}

impl InputId {
    /// # Errors
    /// `sha256` is not 64 hexadecimal digits.
    pub fn new(owner: &str, sha256: &str) -> Result<Self, InputError> {
        format!("{}-{}", Self::key_of(owner), sha256.to_ascii_lowercase()).parse()
    }

    /// What [`Self::owner_key`] is for this owner's files.
    #[must_use]
    pub fn key_of(owner: &str) -> String {
        hex(&digest(&SHA256, owner.as_bytes()).as_ref()[..OWNER_DIGITS / 2])
    }

    /// `None`: the URI has another scheme.
    #[must_use]
    pub fn of_uri(uri: &str) -> Option<Result<Self, InputError>> {
        uri.strip_prefix(INPUT_SCHEME).map(str::parse)
    }

    #[must_use]
    pub fn uri(&self) -> String {
        format!("{INPUT_SCHEME}{self}")
    }

    #[must_use]
    pub fn owner_key(&self) -> &str {
        &self.0[..OWNER_DIGITS]
    }

    #[must_use]
    pub fn path_in(&self, dir: &Path) -> PathBuf {
        dir.join(&self.0)
    }
}

impl FromStr for InputId {
    type Err = InputError;

    fn from_str(text: &str) -> Result<Self, InputError> {
        let is_hex = |text: &str, digits| {
            text.len() == digits && text.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'))
        };
        match text.split_once('-') {
            Some((owner, hash)) if is_hex(owner, OWNER_DIGITS) && is_hex(hash, SHA256_DIGITS) => {
                Ok(Self(text.to_owned()))
            }
            _ => Err(InputError::Id(text.to_owned())),
        }
    }
}

impl fmt::Display for InputId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// In hexadecimal.
///
/// # Errors
/// `reader` fails.
pub fn sha256(mut reader: impl Read) -> io::Result<String> {
    let (mut hash, mut buffer) = (Context::new(&SHA256), vec![0; CHUNK_BYTES]);
    loop {
        match reader.read(&mut buffer)? {
            0 => return Ok(hex(hash.finish().as_ref())),
            length => hash.update(&buffer[..length]),
        }
    }
}

/// A file that is being received. It is removed unless it is committed.
pub struct PartialFile {
    dir: PathBuf,
    path: PathBuf,
    file: File,
    hash: Context,
    bytes: u64,
}

impl PartialFile {
    /// # Errors
    /// The directory cannot be written.
    pub async fn create(dir: &Path) -> Result<Self, InputError> {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let path = dir.join(format!("{}-{number}.partial", std::process::id()));
        create_dir(dir)?;
        let file = File::create(&path).await.map_err(write_error(dir))?;
        Ok(Self { dir: dir.to_owned(), path, file, hash: Context::new(&SHA256), bytes: 0 })
    }

    /// # Errors
    /// The disk is full.
    pub async fn write(&mut self, data: &[u8]) -> Result<(), InputError> {
        self.hash.update(data);
        self.bytes += data.len() as u64;
        self.file.write_all(data).await.map_err(write_error(&self.dir))
    }

    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    #[must_use]
    pub fn sha256(&self) -> String {
        hex(self.hash.clone().finish().as_ref())
    }

    /// # Errors
    /// The content is not what `id` says, or the disk is full.
    pub async fn commit(mut self, id: &InputId) -> Result<(), InputError> {
        if !id.0.ends_with(&self.sha256()) {
            return Err(InputError::Checksum);
        }
        let committed = async {
            self.file.flush().await?;
            self.file.sync_all().await?;
            tokio::fs::rename(&self.path, id.path_in(&self.dir)).await?;
            File::open(&self.dir).await?.sync_all().await
        };
        committed.await.map_err(write_error(&self.dir))
    }
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

/// Only the daemon's own user can enter it.
///
/// # Errors
/// Its parent cannot be written.
pub fn create_dir(dir: &Path) -> Result<(), InputError> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(write_error(dir))
}

fn write_error(dir: &Path) -> impl Fn(io::Error) -> InputError {
    |source| InputError::Write { path: dir.to_owned(), source }
}

/// Copies a file from the leading allocator into `dir`.
///
/// # Errors
/// The allocator lacks it, the connection breaks, or the disk is full.
pub async fn download(channel: Channel, id: &InputId, dir: &Path) -> Result<(), InputError> {
    download_leaving(channel, id, dir, 0).await
}

/// As [`download`], but stops before the disk has less than `spare_bytes` free. The size is not known in advance.
///
/// # Errors
/// As [`download`].
pub async fn download_leaving(
    channel: Channel,
    id: &InputId,
    dir: &Path,
    spare_bytes: u64,
) -> Result<(), InputError> {
    let stalled = |_| Box::new(Status::unavailable("the allocator has stopped sending it"));
    let (mut client, request) = (InputsClient::new(channel), GetInputRequest { id: id.0.clone() });
    let answer = timeout(STALL_TIMEOUT, client.get_input(request)).await.map_err(stalled)?;
    let mut chunks = answer.map_err(Box::new)?.into_inner();
    let mut file = PartialFile::create(dir).await?;
    while file.bytes() <= MAX_INPUT_BYTES
        && let Some(chunk) =
            timeout(STALL_TIMEOUT, chunks.message()).await.map_err(stalled)?.map_err(Box::new)?
    {
        if spare_bytes > 0 {
            check_space(dir, chunk.data.len() as u64, spare_bytes).map_err(write_error(dir))?;
        }
        file.write(&chunk.data).await?;
    }
    file.commit(id).await
}

/// # Errors
/// With `bytes` more, the file system of `dir` would have less than `spare_bytes` free.
pub fn check_space(dir: &Path, bytes: u64, spare_bytes: u64) -> io::Result<()> {
    let Ok(found) = nix::sys::statvfs::statvfs(dir) else { return Ok(()) };
    let free_bytes = found.blocks_available().saturating_mul(found.fragment_size());
    if free_bytes >= bytes.saturating_add(spare_bytes) {
        return Ok(());
    }
    let spare_mib = spare_bytes >> 20;
    let problem = format!("it would leave less than {spare_mib} MiB free on the node's disk");
    Err(io::Error::new(io::ErrorKind::StorageFull, problem))
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredInput {
    pub id: InputId,
    pub bytes: u64,
    /// As [`touch`] has set it.
    pub used: SystemTime,
}

/// The files in `dir`, the least recently used first. Removes temporary files that nobody writes.
#[must_use]
pub fn scan(dir: &Path) -> Vec<StoredInput> {
    let stored = |entry: fs::DirEntry| {
        let metadata = entry.metadata().ok()?;
        let (id, used) = (entry.file_name().to_str()?.parse().ok(), metadata.modified().ok()?);
        if id.is_none() && used.elapsed().is_ok_and(|age| age > ABANDONED_AFTER) {
            let _ = fs::remove_file(entry.path());
        }
        Some(StoredInput { id: id?, bytes: metadata.len(), used })
    };
    let mut all: Vec<_> =
        fs::read_dir(dir).into_iter().flatten().flatten().filter_map(stored).collect();
    all.sort_by_key(|input| input.used);
    all
}

/// Opens a file, and notes that it was used now.
///
/// # Errors
/// There is no such file.
pub fn touch(dir: &Path, id: &InputId) -> io::Result<fs::File> {
    let file = fs::File::open(id.path_in(dir))?;
    let _ = file.set_modified(SystemTime::now());
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_cannot_name_another_file() {
        let id = InputId::new("ann", &"AB".repeat(32)).unwrap();
        assert_eq!(InputId::of_uri(&id.uri()).unwrap().unwrap(), id);
        assert_eq!(id.owner_key(), InputId::key_of("ann"));
        for text in ["", "../key", &format!("{id}/.."), &id.0.replacen('-', "/", 1), &id.0[1..]] {
            assert!(text.parse::<InputId>().is_err(), "{text:?}");
        }
    }

    #[tokio::test]
    async fn only_the_right_content_gets_its_name() {
        let dir = tempfile::tempdir().unwrap();
        let id = InputId::new("ann", &sha256(&b"right"[..]).unwrap()).unwrap();
        for (content, files) in [("wrong", 0), ("right", 1)] {
            let mut file = PartialFile::create(dir.path()).await.unwrap();
            file.write(content.as_bytes()).await.unwrap();
            assert_eq!(file.commit(&id).await.is_ok(), files == 1);
            assert_eq!(fs::read_dir(dir.path()).unwrap().count(), files);
        }
        assert_eq!(scan(dir.path()).into_iter().map(|it| it.id).collect::<Vec<_>>(), [id]);
    }
}
