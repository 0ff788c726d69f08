//! Files with holes, and their entries in GNU tar's format.

use nix::{
    errno::Errno,
    unistd::{Whence, lseek},
};
use std::{
    fs::{File, Metadata},
    io::{self, Read},
    ops::Range,
    os::unix::fs::{FileExt as _, MetadataExt as _},
    slice,
};
use tar::{EntryType, GnuExtSparseHeader, GnuSparseHeader, Header};

/// The unit of tar, and of `st_blocks`.
pub(super) const BLOCK_BYTES: u64 = 512;
const PAGE_BYTES: usize = 4_096;
const SCAN_BYTES: usize = 32 * PAGE_BYTES;
/// A file with fewer bytes in its holes counts as an ordinary one.
const MIN_HOLE_BYTES: u64 = 64 << 10;
/// With more, the data alone would be too large for the store.
pub(super) const MAX_EXTENTS: usize = 4 << 20;

/// Bytes of a file that are no hole.
pub(super) type Extent = Range<u64>;

/// A file's size without its holes.
pub(super) fn data_bytes(metadata: &Metadata) -> u64 {
    let allocated = metadata.blocks().saturating_mul(BLOCK_BYTES);
    let is_sparse = metadata.len().saturating_sub(allocated) >= MIN_HOLE_BYTES;
    if is_sparse { allocated } else { metadata.len() }
}

/// The first extent between `offset` and `end`, as the file system reports it.
pub(super) fn next_data(file: &File, offset: u64, end: u64) -> io::Result<Option<Extent>> {
    let seek = |from: u64, whence| lseek(file, from.cast_signed(), whence).map(i64::unsigned_abs);
    let found = seek(offset, Whence::SeekData)
        .and_then(|start| Ok(start..seek(start, Whence::SeekHole)?.min(end)));
    let extent = match found {
        Err(Errno::ENXIO) => return Ok(None),
        Err(Errno::EINVAL | Errno::EOPNOTSUPP) => offset..end,
        found => found?,
    };
    Ok(if extent.is_empty() { None } else { Some(extent) })
}

/// The pages that are not all zeros. The file system's own answer depends on the page cache for preallocated space,
/// so it would not give the same archive twice.
pub(super) fn nonzero_extents(file: &File, bytes: u64) -> io::Result<Vec<Extent>> {
    let mut extents: Vec<Extent> = Vec::new();
    let mut buffer = vec![0; SCAN_BYTES];
    let mut offset = 0;
    while let Some(data) = next_data(file, offset, bytes)? {
        offset = data.start - data.start % PAGE_BYTES as u64;
        let pages = offset..data.end.next_multiple_of(PAGE_BYTES as u64).min(bytes);
        let mut reader = ExtentReader::new(file, slice::from_ref(&pages));
        while offset < pages.end {
            let chunk = &mut buffer[..(pages.end - offset).min(SCAN_BYTES as u64) as usize];
            reader.read_exact(chunk)?;
            for page in chunk.chunks(PAGE_BYTES) {
                let end = offset + page.len() as u64;
                if page != &[0; PAGE_BYTES][..page.len()] {
                    match extents.last_mut() {
                        Some(last) if last.end == offset => last.end = end,
                        _ => extents.push(offset..end),
                    }
                }
                offset = end;
            }
            if extents.len() > MAX_EXTENTS {
                return Err(io::Error::other(format!("it has more than {MAX_EXTENTS} holes")));
            }
        }
    }
    Ok(extents)
}

/// Makes `header` that of a sparse file of this size. Returns the extension blocks, which go before its data.
///
/// The header itself has only an extent at offset 0, because Python's tarfile ignores such an extent elsewhere.
pub(super) fn describe(header: &mut Header, extents: &[Extent], bytes: u64) -> Vec<u8> {
    let set = |slot: &mut GnuSparseHeader, extent: &Extent| {
        slot.set_offset(extent.start);
        slot.set_length(extent.end - extent.start);
    };
    header.set_entry_type(EntryType::GNUSparse);
    header.set_size(extents.iter().map(|extent| extent.end - extent.start).sum());
    let end = bytes..bytes;
    let mut rest = extents.iter().chain([&end]).peekable();
    if let Some(gnu) = header.as_gnu_mut() {
        gnu.set_real_size(bytes);
        gnu.set_is_extended(true);
        // GNU tar stops at the first slot that is blank.
        gnu.sparse.iter_mut().for_each(|slot| set(slot, &(0..0)));
        if let Some(first) = rest.next_if(|extent| extent.start == 0) {
            let [.., last_slot] = &mut gnu.sparse;
            set(last_slot, first);
        }
    }
    let mut blocks = Vec::new();
    while rest.peek().is_some() {
        let mut block = GnuExtSparseHeader::new();
        for (slot, extent) in block.sparse.iter_mut().zip(&mut rest) {
            set(slot, extent);
        }
        block.set_is_extended(rest.peek().is_some());
        blocks.extend_from_slice(block.as_bytes());
    }
    blocks
}

/// Reads extents one after the other. A header has announced their size, so a file that has shrunk ends in zeros.
pub(super) struct ExtentReader<'a> {
    file: &'a File,
    current: Extent,
    later: slice::Iter<'a, Extent>,
}

impl<'a> ExtentReader<'a> {
    pub(super) fn new(file: &'a File, extents: &'a [Extent]) -> Self {
        Self { file, current: 0..0, later: extents.iter() }
    }
}

impl Read for ExtentReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            let Some(next) = self.later.next() else { return Ok(0) };
            self.current = next.clone();
        }
        let wanted = (self.current.end - self.current.start).min(buffer.len() as u64) as usize;
        let mut length = self.file.read_at(&mut buffer[..wanted], self.current.start)?;
        if length == 0 {
            buffer[..wanted].fill(0);
            length = wanted;
        }
        self.current.start += length as u64;
        Ok(length)
    }
}
