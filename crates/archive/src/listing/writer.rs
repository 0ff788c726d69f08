//! Writes a listing in the format of GNU tar.

use super::{Content, Entry, FileState, Listing, PackError, Purpose};
use crate::{
    modified::{MIN_HEADER_S, Modified},
    sparse::{self, BLOCK_BYTES, ExtentReader},
};
use std::{
    collections::{HashMap, HashSet},
    fs::{File, Metadata},
    io::{self, BufReader, Read as _, Write},
    os::unix::{ffi::OsStrExt as _, fs::MetadataExt as _},
    path::Path,
};
use tar::{Builder, EntryType, Header};

const BUFFER_BYTES: u64 = 128 << 10;
/// An entry's header, and the extended one with its time.
const HEADER_BYTES: u64 = 3 * BLOCK_BYTES;

impl Listing {
    /// About the size of the archive, without reading a file.
    pub fn estimated_bytes(&self) -> u64 {
        let mut seen = HashSet::new();
        let all = self.entries.values().map(|entry| &entry.metadata);
        all.filter(|it| it.is_file() && seen.insert(FileState::of(it)))
            .map(|file| sparse::data_bytes(file) + HEADER_BYTES)
            .fold(0, u64::saturating_add)
    }

    /// Writes the archive.
    ///
    /// # Errors
    /// A file cannot be read, or `to` fails. For the store, each file must also be as it was listed.
    pub fn pack(&self, to: impl Write) -> io::Result<()> {
        let mut archive = Builder::new(to);
        let mut first_names = HashMap::new();
        for (path, entry) in self.entries.iter().filter(|(path, _)| *path != Path::new("")) {
            self.append(&mut archive, path, entry, &mut first_names).map_err(|error| {
                if error.get_ref().is_some_and(|inner| inner.is::<PackError>()) {
                    return error;
                }
                io::Error::new(error.kind(), format!("{}: {error}", path.display()))
            })?;
        }
        archive.into_inner()?.flush()
    }

    fn append<'a>(
        &self,
        archive: &mut Builder<impl Write>,
        path: &'a Path,
        entry: &Entry,
        first_names: &mut HashMap<FileState, &'a Path>,
    ) -> io::Result<()> {
        let mut header = self.header(&entry.metadata);
        let state = FileState::of(&entry.metadata);
        if let Some(first_name) = first_names.get(&state) {
            header.set_entry_type(EntryType::Link);
            // Python's tarfile gives the file the time of each of its names.
            Modified::of_file(&entry.metadata).append_to(archive)?;
            return append_link(archive, &mut header, path, first_name);
        }
        let mut append_unchanged = |file: &File| {
            entry.check_unchanged(path, file)?;
            self.append_file(archive, path, entry, file, &entry.metadata)?;
            io::Result::Ok(entry.check_unchanged(path, file)?)
        };
        match &entry.content {
            Content::Directory => {
                header.set_entry_type(EntryType::Directory);
                Modified::of_file(&entry.metadata).append_to(archive)?;
                return archive.append_data(&mut header, path, io::empty());
            }
            Content::Link(target) => {
                header.set_entry_type(EntryType::Symlink);
                Modified::of_file(&entry.metadata).append_to(archive)?;
                return append_link(archive, &mut header, path, target);
            }
            Content::CopiedFile(copy) => {
                self.append_file(archive, path, entry, copy, &entry.metadata)?;
            }
            Content::HeldFile(file) => append_unchanged(file)?,
            Content::File if self.root.is_privileged => {
                let file = self.root.open_file(&entry.source)?;
                append_unchanged(&file.ok_or_else(|| PackError::Busy(path.to_owned()))?)?;
            }
            // As `cp` does, a user's own process takes a file as it finds it.
            Content::File => {
                let Some(file) = self.root.open_file(&entry.source)? else { return Ok(()) };
                self.append_file(archive, path, entry, &file, &file.metadata()?)?;
            }
        }
        if self.purpose != Purpose::Copy {
            first_names.insert(state, path);
        }
        Ok(())
    }

    fn header(&self, metadata: &Metadata) -> Header {
        let mut header = Header::new_gnu();
        if self.purpose == Purpose::Copy {
            // Docker applies the owner.
            header.set_metadata(metadata);
        } else {
            header.set_mode(metadata.mode() & 0o777);
            header.set_uid(0);
            header.set_gid(0);
        }
        header.set_mtime(metadata.mtime().max(MIN_HEADER_S).unsigned_abs());
        header.set_size(0);
        header
    }

    fn append_file(
        &self,
        archive: &mut Builder<impl Write>,
        path: &Path,
        entry: &Entry,
        file: &File,
        metadata: &Metadata,
    ) -> io::Result<()> {
        let bytes = metadata.len();
        let mut header = self.header(metadata);
        // Without a type, Python's tarfile takes it for a directory if its long name is cut behind a slash.
        header.set_entry_type(EntryType::Regular);
        header.set_size(bytes);
        let is_sparse = self.purpose != Purpose::Copy && sparse::data_bytes(metadata) < bytes;
        if is_sparse && entry.extents.get().is_none() {
            let _ = entry.extents.set(sparse::nonzero_extents(file, bytes)?);
        }
        let whole = 0..bytes;
        let whole = std::slice::from_ref(&whole);
        let extents = entry.extents.get().map_or(whole, Vec::as_slice);
        let map = if extents == whole {
            Vec::new()
        } else {
            sparse::describe(&mut header, extents, bytes)
        };
        let data = map.as_slice().chain(ExtentReader::new(file, extents));
        let data = BufReader::with_capacity(bytes.min(BUFFER_BYTES) as usize, data);
        Modified::of_file(metadata).append_to(archive)?;
        archive.append_data(&mut header, path, data)
    }
}

impl Entry {
    pub(super) fn check_unchanged(&self, path: &Path, file: &File) -> Result<(), PackError> {
        let now = file.metadata().map_err(PackError::reading(path))?;
        if FileState::of(&now) == FileState::of(&self.metadata) {
            Ok(())
        } else {
            Err(PackError::Busy(path.to_owned()))
        }
    }
}

/// [`Builder::append_link`] alone would normalize a short target.
pub(crate) fn append_link(
    archive: &mut Builder<impl Write>,
    header: &mut Header,
    path: &Path,
    target: &Path,
) -> io::Result<()> {
    match header.set_link_name_literal(target.as_os_str().as_bytes()) {
        Ok(()) => archive.append_data(header, path, io::empty()),
        Err(_) => archive.append_link(header, path, target),
    }
}
