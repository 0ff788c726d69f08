//! Copies the entries of a node's archive into another one, below a directory.
//!
//! This reads the blocks itself, because the `tar` crate hands out a sparse file only with its holes filled.

use super::{
    listing::append_link,
    modified::PAX_KEY,
    sparse::{BLOCK_BYTES, MAX_EXTENTS},
};
use std::{
    ffi::OsStr,
    io::{self, Read, Write},
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
};
use tar::{Builder, EntryType, GnuExtSparseHeader, GnuHeader, Header, PaxExtensions};

const MAX_NAME_BYTES: u64 = 64 << 10;

pub fn append_below(
    archive: &mut Builder<impl Write>,
    directory: &Path,
    mut part: impl Read,
) -> io::Result<()> {
    let mut long_path = None;
    let mut long_target = None;
    loop {
        let mut header = Header::new_old();
        part.read_exact(header.as_mut_bytes())?;
        if *header.as_bytes() == [0; BLOCK_BYTES as usize] {
            return Ok(());
        }
        let map = read_sparse_map(&header, &mut part)?;
        let bytes = header.entry_size()?;
        let mut data = part.by_ref().take(bytes);
        match header.entry_type() {
            EntryType::GNULongName => long_path = Some(read_name(&mut data)?),
            EntryType::GNULongLink => long_target = Some(read_name(&mut data)?),
            EntryType::XHeader => copy_time(archive, &mut data)?,
            EntryType::XGlobalHeader => return Err(malformed()),
            kind => {
                let path = directory.join(long_path.take().unwrap_or(header.path()?.into_owned()));
                match long_target.take().or(header.link_name()?.map(PathBuf::from)) {
                    Some(target) if kind.is_hard_link() => {
                        append_link(archive, &mut header, &path, &directory.join(target))?;
                    }
                    Some(target) => append_link(archive, &mut header, &path, &target)?,
                    None => {
                        archive.append_data(&mut header, path, map.as_slice().chain(&mut data))?
                    }
                }
            }
        }
        if data.limit() > 0 {
            return Err(malformed());
        }
        let padding = bytes.next_multiple_of(BLOCK_BYTES) - bytes;
        part.read_exact(&mut [0; BLOCK_BYTES as usize][..padding as usize])?;
    }
}

fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "a result is not a whole archive")
}

/// Copies an extended header that has only a time. Other records could name a path outside of the directory.
fn copy_time(archive: &mut Builder<impl Write>, data: impl Read) -> io::Result<()> {
    let mut records = Vec::new();
    data.take(BLOCK_BYTES).read_to_end(&mut records)?;
    match PaxExtensions::new(&records).collect::<io::Result<Vec<_>>>()?.as_slice() {
        [time] if time.key() == Ok(PAX_KEY) => {
            archive.append_pax_extensions([(PAX_KEY, time.value_bytes())])
        }
        _ => Err(malformed()),
    }
}

fn read_name(data: impl Read) -> io::Result<PathBuf> {
    let mut name = Vec::new();
    data.take(MAX_NAME_BYTES).read_to_end(&mut name)?;
    Ok(OsStr::from_bytes(name.strip_suffix(b"\0").unwrap_or(&name)).into())
}

/// The extension blocks between the header of a sparse file and its data.
fn read_sparse_map(header: &Header, part: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut blocks = Vec::new();
    let mut extents = 0;
    let mut has_more =
        header.entry_type().is_gnu_sparse() && header.as_gnu().is_some_and(GnuHeader::is_extended);
    while has_more {
        if extents > MAX_EXTENTS {
            return Err(malformed());
        }
        let mut block = GnuExtSparseHeader::new();
        part.read_exact(block.as_mut_bytes())?;
        blocks.extend_from_slice(block.as_bytes());
        extents += block.sparse.len();
        has_more = block.is_extended();
    }
    Ok(blocks)
}
