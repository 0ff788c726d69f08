//! Decompresses and checks a layer while it arrives, within the limits of its image.

mod sparse;
mod tree;

pub use tree::OPAQUE;

use super::{
    error::ImageError,
    manifest::{Layer, check_hash},
};
use flate2::bufread::MultiGzDecoder;
use headroom_agent_core::disk_space::Space;
use headroom_server::store::{Hasher, check_space};
use nix::sys::statvfs::statvfs;
use std::{
    io::{self, BufReader, Cursor, Read, Write},
    path::Path,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};
use tree::{Omission, Tree};

const BUFFER_BYTES: usize = 256 << 10;
const GZIP: &[u8] = &[0x1f, 0x8b];
const ZSTD: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];
/// Each entry counts as whole blocks, and at least as one. So the limit on bytes bounds their number too.
const BLOCK_BYTES: u64 = 4 << 10;
/// The free space is read once for so many bytes.
const CHECK_BYTES: u64 = 4 << 20;
/// An archive is padded to whole records, which are far smaller.
const MAX_PADDING_BYTES: u64 = 16 << 20;

/// The counters and limits that the layers of one pull share.
#[derive(Debug, Default)]
pub struct Progress {
    max_bytes: u64,
    floor: Space,
    done_bytes: AtomicU64,
    total_bytes: AtomicU64,
    unpacked_bytes: AtomicU64,
    devices: AtomicU64,
    setuid_files: AtomicU64,
    is_cancelled: AtomicBool,
}

impl Progress {
    /// `floor`: what has to stay free on the disk.
    pub fn new(max_bytes: u64, floor: Space) -> Self {
        Self { max_bytes, floor, ..Self::default() }
    }

    pub(super) fn with_same_limits(&self) -> Self {
        Self::new(self.max_bytes, self.floor)
    }

    /// What has arrived, and what will have.
    pub fn bytes(&self) -> (u64, u64) {
        (self.done_bytes.load(Relaxed), self.total_bytes.load(Relaxed))
    }

    /// What was left out, for the task's owner. Debian's images have setuid files, so these cannot be an error.
    pub fn notice(&self) -> Option<String> {
        let [devices, setuid_files] =
            [&self.devices, &self.setuid_files].map(|count| count.load(Relaxed));
        let notice = format!(
            "images run without devices (it has {devices}) and setuid bits (it has {setuid_files})"
        );
        (devices + setuid_files > 0).then_some(notice)
    }

    pub(super) fn begin(&self, total_bytes: u64, cached_bytes: u64) -> Result<(), ImageError> {
        self.total_bytes.store(total_bytes, Relaxed);
        self.unpacked_bytes.store(cached_bytes, Relaxed);
        self.check_size(total_bytes.saturating_add(cached_bytes))
    }

    /// The store has its own limits.
    pub(super) fn begin_copy(&self, total_bytes: u64) {
        self.total_bytes.store(total_bytes, Relaxed);
    }

    pub(super) fn advance(&self, bytes: u64) {
        self.done_bytes.fetch_add(bytes, Relaxed);
    }

    pub(super) fn cancel(&self) {
        self.is_cancelled.store(true, Relaxed);
    }

    const fn check_size(&self, bytes: u64) -> Result<(), ImageError> {
        if bytes > self.max_bytes { Err(ImageError::TooLarge(self.max_bytes)) } else { Ok(()) }
    }

    /// Call this before so much is written below `dir`.
    pub(super) fn reserve(&self, bytes: u64, dir: &Path) -> Result<(), ImageError> {
        self.check_size(bytes)?;
        let before = self.unpacked_bytes.fetch_add(bytes, Relaxed);
        let after = before.saturating_add(bytes);
        self.check_size(after)?;
        if before.div_ceil(CHECK_BYTES) != after.div_ceil(CHECK_BYTES) {
            check_space(dir, bytes.saturating_add(CHECK_BYTES), self.floor.bytes)?;
            if statvfs(dir)?.files_available() < self.floor.inodes {
                let problem = "it would leave too few inodes free on the node's disk";
                return Err(io::Error::new(io::ErrorKind::StorageFull, problem).into());
            }
        }
        Ok(())
    }
}

/// Counts what arrives. A decoder would report a broken connection as damaged data, so this keeps the error.
struct Download<'a, R> {
    source: R,
    progress: &'a Progress,
    error: Option<String>,
}

impl<R: Read> Read for Download<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = match self.error.is_some() || self.progress.is_cancelled.load(Relaxed) {
            true => Err(io::ErrorKind::ConnectionAborted.into()),
            false => self.source.read(buffer),
        };
        match &read {
            Ok(length) => self.progress.advance(*length as u64),
            Err(error) => _ = self.error.get_or_insert_with(|| error.to_string()),
        }
        read
    }
}

struct Hashing<R>(R, Option<Hasher>);

impl<R: Read> Read for Hashing<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.0.read(buffer)?;
        self.1.iter_mut().for_each(|hasher| hasher.update(&buffer[..length]));
        Ok(length)
    }
}

pub(super) fn is_compressed(start: &[u8]) -> bool {
    start.starts_with(GZIP) || start.starts_with(ZSTD)
}

/// By its first bytes, because media types are often wrong.
pub(super) fn decompress<'a>(mut data: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let mut start = Vec::new();
    data.by_ref().take(ZSTD.len() as u64).read_to_end(&mut start)?;
    let data = BufReader::with_capacity(BUFFER_BYTES, Cursor::new(start.clone()).chain(data));
    Ok(match &*start {
        ZSTD => Box::new(zstd::Decoder::with_buffer(data)?),
        start if start.starts_with(GZIP) => Box::new(MultiGzDecoder::new(data)),
        _ => Box::new(data),
    })
}

/// Copies a layer as it is. The inner error is that of `to`.
pub(super) fn copy(
    source: impl Read,
    layer: &Layer,
    to: &mut dyn Write,
    progress: &Progress,
) -> Result<io::Result<()>, ImageError> {
    let download = Download { source: source.take(layer.bytes), progress, error: None };
    let mut packed = Hashing(download, Some(Hasher::default()));
    let copied = io::copy(&mut BufReader::with_capacity(BUFFER_BYTES, &mut packed), to);
    match (packed, copied) {
        (Hashing(Download { error: Some(problem), .. }, _), _) => {
            Err(ImageError::Interrupted(problem))
        }
        (Hashing(_, Some(hasher)), Ok(_)) => check_hash(&layer.sha256, hasher.sha256()).map(Ok),
        (_, copied) => Ok(copied.map(drop)),
    }
}

/// Unpacks a layer into the empty directory `root`. Returns the space that it takes.
pub(super) fn unpack(
    source: impl Read,
    layer: &Layer,
    root: &Path,
    progress: &Progress,
) -> Result<u64, ImageError> {
    let is_legacy = layer.legacy_path.is_some();
    let download = Download { source: source.take(layer.bytes), progress, error: None };
    let mut packed = Hashing(download, (!is_legacy).then(Hasher::default));
    let unpacked = decompress(&mut packed).map_err(ImageError::from).and_then(|data| {
        let mut data = Hashing(data, is_legacy.then(Hasher::default));
        let bytes = extract(BufReader::with_capacity(BUFFER_BYTES, &mut data), root, progress)?;
        io::copy(&mut data.by_ref().take(MAX_PADDING_BYTES), &mut io::sink())?;
        data.1.map_or(Ok(()), |hasher| check_hash(&layer.sha256, hasher.sha256())).map(|()| bytes)
    });
    // A wrong digest explains an archive that cannot be read.
    if unpacked
        .as_ref()
        .err()
        .is_none_or(|error| matches!(error, ImageError::Io(_)) && error.cause().is_none())
    {
        if let Err(error) = io::copy(&mut packed, &mut io::sink()) {
            return Err(ImageError::Interrupted(
                packed.0.error.unwrap_or_else(|| error.to_string()),
            ));
        }
        packed.1.map_or(Ok(()), |hasher| check_hash(&layer.sha256, hasher.sha256()))?;
    }
    unpacked
}

fn extract(data: impl Read, root: &Path, progress: &Progress) -> Result<u64, ImageError> {
    let (mut tree, mut sum_bytes) = (Tree::open(root)?, 0);
    // `umoci insert` leaves out the padding behind the last file. The digest shows whether more is missing.
    for entry in tar::Archive::new(data.chain(io::repeat(0).take(1_024))).entries()? {
        let mut entry = entry?;
        let bytes = entry.size().div_ceil(BLOCK_BYTES).max(1).saturating_mul(BLOCK_BYTES);
        progress.reserve(bytes, root)?;
        sum_bytes += bytes;
        match tree.add(&mut entry)? {
            Some(Omission::Device) => _ = progress.devices.fetch_add(1, Relaxed),
            Some(Omission::SetuidBit) => _ = progress.setuid_files.fetch_add(1, Relaxed),
            None => {}
        }
    }
    tree.finish();
    Ok(sum_bytes)
}
