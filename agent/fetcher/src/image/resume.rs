//! Continues a download where it has broken off.

use super::error::ImageError;
use std::{
    io::{self, ErrorKind, Read},
    thread::sleep,
    time::Duration,
};

/// Before each repetition of a try that has brought nothing.
pub(super) const RETRY_PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(2)];
/// Of one file, however much each has brought.
const MAX_CONNECTIONS: usize = 10_000;

pub(super) struct Resuming<R, F> {
    /// Returns the rest of the file from an offset.
    open: F,
    rest: Option<R>,
    offset: u64,
    /// `None`: the file ends where a connection does so in order.
    size: Option<u64>,
    connections: usize,
    /// Since the last byte.
    failures: usize,
}

impl<R: Read, F: FnMut(u64) -> Result<R, ImageError>> Resuming<R, F> {
    pub(super) fn open(size: Option<u64>, mut open: F) -> Result<Self, ImageError> {
        let rest = Some(open(0)?);
        Ok(Self { open, rest, offset: 0, size, connections: 1, failures: 0 })
    }

    /// The outer error is final.
    fn try_read(&mut self, buffer: &mut [u8]) -> io::Result<io::Result<usize>> {
        let rest = match &mut self.rest {
            Some(rest) => rest,
            None => match (self.open)(self.offset) {
                Ok(rest) => self.rest.insert(rest),
                Err(ImageError::Interrupted(problem)) => return Ok(Err(io::Error::other(problem))),
                Err(error) => return Err(io::Error::other(error.to_string())),
            },
        };
        Ok(match rest.read(buffer) {
            Ok(0) if self.size.is_some() => Err(ErrorKind::UnexpectedEof.into()),
            read => read,
        })
    }
}

impl<R: Read, F: FnMut(u64) -> Result<R, ImageError>> Read for Resuming<R, F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if buffer.is_empty() || self.size.is_some_and(|size| self.offset >= size) {
            return Ok(0);
        }
        loop {
            let error = match self.try_read(buffer)? {
                Ok(length) => {
                    self.offset += length as u64;
                    self.failures = 0;
                    return Ok(length);
                }
                Err(error) => error,
            };
            self.rest = None;
            self.connections += 1;
            if self.failures > RETRY_PAUSES.len() || self.connections > MAX_CONNECTIONS {
                return Err(error);
            }
            // A connection that has brought something is replaced at once.
            if let Some(earlier) = self.failures.checked_sub(1) {
                sleep(RETRY_PAUSES[earlier]);
            }
            self.failures += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(size: usize, bytes_per_connection: usize) -> io::Result<Vec<u8>> {
        let file: Vec<_> = (0..size).map(|at| at as u8).collect();
        let open = |offset| Ok(file[offset as usize..].take(bytes_per_connection as u64));
        let mut read = Vec::new();
        Resuming::open(Some(size as u64), open).expect("a connection").read_to_end(&mut read)?;
        assert_eq!(read, file);
        Ok(read)
    }

    #[test]
    fn a_download_goes_on_for_a_bounded_number_of_connections() {
        assert!(read(1_000, 7).is_ok() && read(MAX_CONNECTIONS, 1).is_ok());
        assert!(read(MAX_CONNECTIONS + 1, 1).is_err());
    }
}
