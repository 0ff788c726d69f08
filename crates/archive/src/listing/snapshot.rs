//! Keeps the files of a running task as they were listed, for as long as their upload takes.
//!
//! Files that are open for writing are copied, and so are the newest others while that is cheap. The rest stay open:
//! the task can replace them, and if it changes one, the upload fails. Copies have no names, so no crash leaves one.

use super::{Content, FileState, Listing, PackError};
use crate::sparse::{self, ExtentReader};
use headroom_agent_core::disk_space::MIN_FREE_BYTES;
use headroom_linux::file::{is_open_for_writing, reflink};
use headroom_server::store::{check_space, sha256};
use std::{
    cmp::Reverse,
    collections::{BTreeSet, HashSet},
    fs::{File, Metadata},
    hash::{DefaultHasher, Hash as _, Hasher as _},
    io::{self, Read as _, Seek as _, SeekFrom},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

/// More could not be copied while the task is frozen. Reflinks do not count.
const MAX_OPEN_COPY_BYTES: u64 = 2 << 30;
/// Closed files are copied only up to this size of all copies, which may also go below the disk's floor.
const SMALL_COPY_BYTES: u64 = 64 << 20;
const MAX_CLOSED_COPIES: usize = 256;

#[derive(Clone, Debug)]
pub struct CopyLimits {
    /// On the sandbox's file system, and out of the task's reach.
    pub directory: PathBuf,
    /// With less free space, the node would kill lent tasks.
    pub floor_bytes: u64,
}

impl Listing {
    /// A number that changes with the files, and is not 0. Writes through `mmap` may not show in a file's times, so
    /// closing a file changes it too.
    pub fn version(&self, open_files: usize) -> u64 {
        let mut hasher = DefaultHasher::new();
        open_files.hash(&mut hasher);
        for (path, entry) in &self.entries {
            (path, FileState::of(&entry.metadata), changed(&entry.metadata)).hash(&mut hasher);
        }
        hasher.finish().max(1)
    }

    /// What has changed last, and how long ago.
    pub fn last_change(&self) -> Option<(&Path, Duration)> {
        let (path, entry) = self.entries.iter().max_by_key(|(_, it)| changed(&it.metadata))?;
        let time = SystemTime::UNIX_EPOCH + changed(&entry.metadata);
        Some((path, time.elapsed().unwrap_or_default()))
    }

    /// The files that are open for writing now. The process must ignore SIGIO.
    pub fn open_files(&self) -> BTreeSet<PathBuf> {
        let mut open = BTreeSet::new();
        for (path, entry) in self.entries.iter().filter(|(_, entry)| entry.metadata.is_file()) {
            if let Ok(Some(file)) = self.root.open_file(&entry.source)
                && is_open_for_writing(&file)
            {
                open.insert(path.clone());
            }
        }
        open
    }

    /// Copies or opens each file. `open`: its [`Self::open_files`].
    pub fn hold(&mut self, open: &BTreeSet<PathBuf>, limits: &CopyLimits) -> Result<(), PackError> {
        let mut seen = HashSet::new();
        let mut files = Vec::from_iter(self.entries.iter_mut());
        // Only a file's first name is read.
        files.retain(|(_, it)| it.metadata.is_file() && seen.insert(FileState::of(&it.metadata)));
        files.sort_by_key(|(path, it)| Reverse((open.contains(*path), changed(&it.metadata))));
        let mut copier = Copier { limits, copied_bytes: 0 };
        for (position, (path, entry)) in files.into_iter().enumerate() {
            let file = self.root.open_file(&entry.source).map_err(PackError::reading(path))?;
            let file = file.ok_or_else(|| PackError::Busy(path.clone()))?;
            entry.check_unchanged(path, &file)?;
            let copy = if open.contains(path) {
                let copy = copier.copy(&file, &entry.metadata, MAX_OPEN_COPY_BYTES);
                Some(copy.map_err(|error| PackError::Copy(path.clone(), error))?)
            } else if position < open.len() + MAX_CLOSED_COPIES {
                copier.copy(&file, &entry.metadata, SMALL_COPY_BYTES).ok()
            } else {
                None
            };
            entry.content = copy.map_or(Content::HeldFile(file), Content::CopiedFile);
        }
        Ok(())
    }

    /// Fails unless these files still equal their copies. Their times cannot prove that for a task that has run.
    pub fn compare_copies(&self, paths: &BTreeSet<PathBuf>) -> Result<(), PackError> {
        for (path, entry) in paths.iter().filter_map(|path| self.entries.get_key_value(path)) {
            let Content::CopiedFile(copy) = &entry.content else { continue };
            let digest = |file: &File| {
                let extents = sparse::nonzero_extents(file, entry.metadata.len())?;
                io::Result::Ok((sha256(ExtentReader::new(file, &extents))?, extents))
            };
            let is_equal = self.root.open_file(&entry.source).and_then(|file| match file {
                Some(file) => Ok(digest(&file)? == digest(copy)?),
                None => Ok(false),
            });
            if !is_equal.map_err(PackError::reading(path))? {
                return Err(PackError::Busy(path.clone()));
            }
        }
        Ok(())
    }
}

struct Copier<'a> {
    limits: &'a CopyLimits,
    copied_bytes: u64,
}

impl Copier<'_> {
    /// `max_bytes`: for all copies together.
    fn copy(&mut self, mut file: &File, metadata: &Metadata, max_bytes: u64) -> io::Result<File> {
        let mut copy = tempfile::tempfile_in(&self.limits.directory)?;
        if reflink(file, &copy) {
            return Ok(copy);
        }
        let bytes = sparse::data_bytes(metadata);
        let total_bytes = self.copied_bytes.saturating_add(bytes);
        if total_bytes > max_bytes {
            let mib = max_bytes >> 20;
            return Err(io::Error::other(format!("the open files have more than {mib} MiB")));
        }
        let floor_bytes = if total_bytes > SMALL_COPY_BYTES { self.limits.floor_bytes } else { 0 };
        check_space(&self.limits.directory, bytes, floor_bytes.max(MIN_FREE_BYTES))?;
        self.copied_bytes = total_bytes;
        copy.set_len(metadata.len())?;
        let mut offset = 0;
        while let Some(extent) = sparse::next_data(file, offset, metadata.len())? {
            file.seek(SeekFrom::Start(extent.start))?;
            copy.seek(SeekFrom::Start(extent.start))?;
            io::copy(&mut file.take(extent.end - extent.start), &mut copy)?;
            offset = extent.end;
        }
        Ok(copy)
    }
}

/// Since 1970. No task can set it.
fn changed(metadata: &Metadata) -> Duration {
    Duration::new(metadata.ctime().unsigned_abs(), metadata.ctime_nsec() as u32)
}
