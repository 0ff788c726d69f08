//! What this process's standard output is, as far as a task's next attempt is concerned.

use std::io;

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::sys::stat::{SFlag, fstat};
use nix::unistd::{Whence, ftruncate, lseek};

fn is_of_type(kind: SFlag) -> bool {
    fstat(io::stdout()).is_ok_and(|status| status.st_mode & SFlag::S_IFMT.bits() == kind.bits())
}

/// A terminal or `/dev/null` keeps no bytes for another program.
pub(super) fn is_device() -> bool {
    is_of_type(SFlag::S_IFCHR)
}

/// The place in a regular file where a task's output begins.
#[derive(Clone, Copy, Debug)]
pub(super) struct FileStart {
    offset: i64,
}

impl FileStart {
    /// `None`: it is no regular file, or others may append to it at any time.
    pub(super) fn here() -> Option<Self> {
        let flags = OFlag::from_bits_truncate(fcntl(io::stdout(), FcntlArg::F_GETFL).ok()?);
        if !is_of_type(SFlag::S_IFREG) || flags.contains(OFlag::O_APPEND) {
            return None;
        }
        Some(Self { offset: lseek(io::stdout(), 0, Whence::SeekCur).ok()? })
    }

    /// Removes the task's bytes, unless the file has others behind its start. Returns whether it has done so.
    pub(super) fn take_back(self, bytes: usize) -> io::Result<bool> {
        if usize::try_from(fstat(io::stdout())?.st_size - self.offset) != Ok(bytes) {
            return Ok(false);
        }
        ftruncate(io::stdout(), self.offset)?;
        lseek(io::stdout(), self.offset, Whence::SeekSet)?;
        Ok(true)
    }
}
