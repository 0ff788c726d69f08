//! Files with holes in a POSIX archive, as GNU tar and bsdtar write them. The `tar` crate knows only GNU's older format.

use crate::image::error::ImageError;
use std::{
    ffi::OsStr,
    fs::File,
    io::{self, BufRead, BufReader, Read, Seek as _, SeekFrom},
    os::unix::ffi::OsStrExt as _,
    path::PathBuf,
};
use tar::{Entry, EntryType};

const PREFIX: &[u8] = b"GNU.sparse.";
const BLOCK_BYTES: u64 = 512;
const MAX_EXTENTS: u64 = 1 << 20;
const MAX_LINE_BYTES: u64 = 21;

/// An entry in format 1.0. Its data begins with a map of its extents.
pub(super) struct SparseFile {
    pub(super) path: PathBuf,
    bytes: u64,
}

impl SparseFile {
    /// `None`: the entry is an ordinary one.
    pub(super) fn of(entry: &mut Entry<'_, impl Read>) -> Result<Option<Self>, ImageError> {
        if entry.header().entry_type() != EntryType::Regular {
            return Ok(None);
        }
        let Some(extensions) = entry.pax_extensions()? else { return Ok(None) };
        let records = extensions.flatten().filter_map(|record| {
            Some((record.key_bytes().strip_prefix(PREFIX)?, record.value_bytes()))
        });
        let records: Vec<_> = records.collect();
        if records.is_empty() {
            return Ok(None);
        }
        let value = |key: &str| records.iter().find(|it| it.0 == key.as_bytes()).map(|it| it.1);
        let bytes = value("realsize").and_then(|text| str::from_utf8(text).ok()?.parse().ok());
        match (value("major"), value("name"), bytes) {
            (Some(b"1"), Some(name), Some(bytes)) => {
                Ok(Some(Self { path: OsStr::from_bytes(name).into(), bytes }))
            }
            _ => Err(ImageError::Entry {
                path: entry.path()?.into_owned(),
                problem: "is a sparse file in a format before 1.0",
            }),
        }
    }

    pub(super) fn write(&self, data: impl Read, mut file: &File) -> Result<(), ImageError> {
        let damaged = || ImageError::Entry {
            path: self.path.clone(),
            problem: "has a damaged map of its holes",
        };
        let mut data = BufReader::new(data);
        for (offset, bytes) in read_map(&mut data).ok_or_else(damaged)? {
            file.seek(SeekFrom::Start(offset))?;
            let is_inside = offset.checked_add(bytes).is_some_and(|end| end <= self.bytes);
            if !is_inside || io::copy(&mut data.by_ref().take(bytes), &mut file)? != bytes {
                return Err(damaged());
            }
        }
        Ok(file.set_len(self.bytes)?)
    }
}

/// The number of extents, and offset and length of each: one number on each line, padded to a whole block.
fn read_map(data: &mut impl BufRead) -> Option<Vec<(u64, u64)>> {
    let mut map_bytes = 0;
    let mut number = || {
        let mut line = String::new();
        map_bytes += data.by_ref().take(MAX_LINE_BYTES).read_line(&mut line).ok()? as u64;
        line.strip_suffix('\n')?.parse::<u64>().ok()
    };
    let count = number().filter(|count| *count <= MAX_EXTENTS)?;
    let extents = (0..count).map(|_| number().zip(number())).collect::<Option<_>>()?;
    let padding = map_bytes.next_multiple_of(BLOCK_BYTES) - map_bytes;
    io::copy(&mut data.take(padding), &mut io::sink()).ok().map(|_| extents)
}
