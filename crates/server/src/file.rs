//! Reads pieces of files, as both daemons serve them.

use std::{
    fs::File,
    io::{self, Read as _, Seek as _, SeekFrom},
};

/// At most `length` bytes from `offset` on.
///
/// # Errors
/// The file can't be read.
pub fn read_at(mut file: &File, offset: u64, length: u64) -> io::Result<Vec<u8>> {
    let mut data = Vec::with_capacity(usize::try_from(length).unwrap_or(0));
    file.seek(SeekFrom::Start(offset))?;
    file.take(length).read_to_end(&mut data)?;
    Ok(data)
}
