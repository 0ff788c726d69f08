//! Files of the store, as allocators and agents keep them: in one directory, each under its ID. A file gets that name
//! only when it is whole, checked and durable.

use headroom_proto::jobs::INPUT_SCHEME;
use ring::digest::{Context, SHA256, digest};
use std::{
    fmt,
    fs::{self, DirBuilder},
    io::{self, BufReader, Read, Write},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    str::FromStr,
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, SystemTime},
};
use thiserror::Error;
use tokio::{fs::File, io::AsyncWriteExt as _};
use tonic::Status;

pub const CHUNK_BYTES: usize = 256 << 10;
/// A transfer fails after so long without data.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// This file tells an allocator's store that has lost its files from a directory that never was the store, such as an
/// empty mount point. It has the path of the state directory, or is empty.
pub const MARKER_FILE: &str = ".store";
const OWNER_DIGITS: usize = 16;
const SHA256_DIGITS: usize = 64;
/// After so long, a temporary file is what a killed process has left.
const ABANDONED_AFTER: Duration = Duration::from_secs(600);

/// `OWNER-SHA256`, both in hexadecimal. With the owner in it, nobody learns what others have stored.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectId(String);

#[derive(Debug, Error)]
pub enum StoreError {
    #[error("{0:?} is not the ID of a file in the store")]
    Id(String),
    #[error("cannot store the file in {}: {source}", path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error("the file has changed or was damaged on its way; send it again")]
    Checksum,
    #[error("{0}")]
    Read(io::Error),
    /// A transfer that did not pass through the allocator has failed. The next ones do.
    #[error("the S3 server: {0}")]
    Direct(String),
    #[error("{}", .0.message())]
    Call(#[from] Box<Status>),
}

impl ObjectId {
    /// # Errors
    /// `sha256` is not 64 hexadecimal digits.
    pub fn new(owner: &str, sha256: &str) -> Result<Self, StoreError> {
        format!("{}-{}", Self::key_of(owner), sha256.to_ascii_lowercase()).parse()
    }

    /// An ID that is no hash of its file, but of a description of it.
    #[must_use]
    pub fn derived(owner: &str, description: &str) -> Self {
        Self(format!(
            "{}-{}",
            Self::key_of(owner),
            hex(digest(&SHA256, description.as_bytes()).as_ref())
        ))
    }

    /// What [`Self::owner_key`] is for this owner's files.
    #[must_use]
    pub fn key_of(owner: &str) -> String {
        hex(&digest(&SHA256, owner.as_bytes()).as_ref()[..OWNER_DIGITS / 2])
    }

    /// `None`: the URI has another scheme.
    #[must_use]
    pub fn of_uri(uri: &str) -> Option<Result<Self, StoreError>> {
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
    pub fn sha256(&self) -> &str {
        &self.0[OWNER_DIGITS + 1..]
    }

    #[must_use]
    pub fn path_in(&self, dir: &Path) -> PathBuf {
        dir.join(&self.0)
    }
}

impl FromStr for ObjectId {
    type Err = StoreError;

    fn from_str(text: &str) -> Result<Self, StoreError> {
        let is_hex = |text: &str, digits| {
            text.len() == digits && text.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'))
        };
        match text.split_once('-') {
            Some((owner, hash)) if is_hex(owner, OWNER_DIGITS) && is_hex(hash, SHA256_DIGITS) => {
                Ok(Self(text.to_owned()))
            }
            _ => Err(StoreError::Id(text.to_owned())),
        }
    }
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// SHA-256 of what is written to it.
#[derive(Clone)]
pub struct Hasher {
    context: Context,
    pub bytes: u64,
}

impl Default for Hasher {
    fn default() -> Self {
        Self { context: Context::new(&SHA256), bytes: 0 }
    }
}

impl Hasher {
    pub fn update(&mut self, data: &[u8]) {
        self.context.update(data);
        self.bytes += data.len() as u64;
    }

    /// In hexadecimal.
    #[must_use]
    pub fn sha256(&self) -> String {
        hex(self.context.clone().finish().as_ref())
    }
}

impl Write for Hasher {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.update(data);
        Ok(data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// In hexadecimal.
///
/// # Errors
/// `reader` fails.
pub fn sha256(reader: impl Read) -> io::Result<String> {
    let mut hasher = Hasher::default();
    io::copy(&mut BufReader::with_capacity(CHUNK_BYTES, reader), &mut hasher)?;
    Ok(hasher.sha256())
}

/// A file that is being received. It is removed unless it is committed.
pub struct PartialFile {
    dir: PathBuf,
    path: PathBuf,
    file: File,
}

impl PartialFile {
    /// # Errors
    /// The directory cannot be written.
    pub async fn create(dir: &Path) -> Result<Self, StoreError> {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let path = dir.join(format!("{}-{number}.partial", std::process::id()));
        create_dir(dir)?;
        let file = File::create(&path).await.map_err(write_error(dir))?;
        Ok(Self { dir: dir.to_owned(), path, file })
    }

    /// # Errors
    /// The disk is full.
    pub async fn write(&mut self, data: &[u8]) -> Result<(), StoreError> {
        self.file.write_all(data).await.map_err(write_error(&self.dir))
    }

    /// For code that blocks, in place of [`Self::write`].
    ///
    /// # Errors
    /// The process has too many open files.
    pub async fn writer(&self) -> Result<fs::File, StoreError> {
        Ok(self.file.try_clone().await.map_err(write_error(&self.dir))?.into_std().await)
    }

    /// Where what was written can be read, until this value is dropped.
    ///
    /// # Errors
    /// The disk is full.
    pub async fn flushed_path(&mut self) -> Result<&Path, StoreError> {
        self.file.flush().await.map_err(write_error(&self.dir))?;
        Ok(&self.path)
    }

    /// The caller has checked the content.
    ///
    /// # Errors
    /// The disk is full.
    pub async fn commit(mut self, id: &ObjectId) -> Result<(), StoreError> {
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
pub fn create_dir(dir: &Path) -> Result<(), StoreError> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(write_error(dir))
}

pub(crate) fn write_error(dir: &Path) -> impl Fn(io::Error) -> StoreError {
    |source| StoreError::Write { path: dir.to_owned(), source }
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
pub struct StoredObject {
    pub id: ObjectId,
    pub bytes: u64,
    /// As [`touch`] has set it.
    pub used: SystemTime,
}

/// The files in `dir`, the least recently used first. Removes temporary files that nobody writes.
#[must_use]
pub fn scan(dir: &Path) -> Vec<StoredObject> {
    let stored = |entry: fs::DirEntry| {
        let metadata = entry.metadata().ok()?;
        let (id, used) = (entry.file_name().to_str()?.parse().ok(), metadata.modified().ok()?);
        let is_temporary = id.is_none() && entry.file_name() != MARKER_FILE;
        if is_temporary && used.elapsed().is_ok_and(|age| age > ABANDONED_AFTER) {
            let _ = fs::remove_file(entry.path());
        }
        Some(StoredObject { id: id?, bytes: metadata.len(), used })
    };
    let mut all: Vec<_> =
        fs::read_dir(dir).into_iter().flatten().flatten().filter_map(stored).collect();
    all.sort_by_key(|input| input.used);
    all
}

/// The files in `dir`, in any order. Unlike [`scan`], it changes nothing, and never takes an error for an absent file.
///
/// # Errors
/// The directory exists, and cannot be read.
pub fn list(dir: &Path) -> io::Result<Vec<StoredObject>> {
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut all = Vec::new();
    for entry in entries {
        let entry = entry?;
        let Ok(id) = entry.file_name().to_string_lossy().parse() else { continue };
        match entry.metadata() {
            Ok(found) => all.push(StoredObject { id, bytes: found.len(), used: found.modified()? }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok(all)
}

/// Opens a file, and notes that it was used now.
///
/// # Errors
/// There is no such file.
pub fn touch(dir: &Path, id: &ObjectId) -> io::Result<fs::File> {
    let file = fs::File::open(id.path_in(dir))?;
    let _ = file.set_modified(SystemTime::now());
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_cannot_name_another_file() {
        let id = ObjectId::new("ann", &"AB".repeat(32)).unwrap();
        assert_eq!(ObjectId::of_uri(&id.uri()).unwrap().unwrap(), id);
        assert_eq!(id.owner_key(), ObjectId::key_of("ann"));
        for text in ["", "../key", &format!("{id}/.."), &id.0.replacen('-', "/", 1), &id.0[1..]] {
            assert!(text.parse::<ObjectId>().is_err(), "{text:?}");
        }
    }
}
