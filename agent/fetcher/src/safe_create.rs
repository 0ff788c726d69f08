//! New files in the sandbox: an earlier archive may have brought links that lead out of it.

use headroom_linux::safe_path;
use nix::{
    errno::Errno,
    fcntl::{OFlag, openat},
    sys::stat::Mode,
    unistd::{UnlinkatFlags, unlinkat},
};
use std::{fs::File, io, os::fd::OwnedFd, path::Path};

/// Makes a file at `place`, which is below `sandbox`, with the directories above it. Whatever had its name goes: a link
/// there is not followed.
pub fn create(sandbox: &Path, place: &Path) -> io::Result<File> {
    let inside = place.strip_prefix(sandbox).map_err(|_| io::ErrorKind::InvalidInput)?;
    let name = inside.file_name().ok_or(io::ErrorKind::InvalidInput)?;
    let above = make_dirs(sandbox, inside.parent().unwrap_or(Path::new("")))?;
    match unlinkat(&above, name, UnlinkatFlags::NoRemoveDir) {
        Ok(()) | Err(Errno::ENOENT) => {}
        Err(error) => return Err(error.into()),
    }
    let flags = OFlag::O_RDWR | OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_CLOEXEC;
    // Less what the umask takes.
    Ok(openat(&above, name, flags, Mode::from_bits_truncate(0o666))?.into())
}

/// Opens the directory `inside` of the sandbox; makes it first if it is missing.
pub(super) fn make_dirs(sandbox: &Path, inside: &Path) -> io::Result<OwnedFd> {
    let sandbox = OwnedFd::from(File::open(sandbox)?);
    Ok(safe_path::open_or_make(&sandbox, inside, None)?)
}
