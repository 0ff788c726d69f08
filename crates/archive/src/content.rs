//! Compares the content of files.

use std::io::{self, Read};

const CHUNK_BYTES: u64 = 64 << 10;

/// # Errors
/// One of them cannot be read.
pub fn is_equal(mut first: impl Read, mut second: impl Read) -> io::Result<bool> {
    let mut of_first = Vec::new();
    let mut of_second = Vec::new();
    loop {
        of_first.clear();
        of_second.clear();
        first.by_ref().take(CHUNK_BYTES).read_to_end(&mut of_first)?;
        second.by_ref().take(CHUNK_BYTES).read_to_end(&mut of_second)?;
        if of_first.is_empty() || of_first != of_second {
            return Ok(of_first == of_second);
        }
    }
}
