//! Unix sockets in directories whose path may be too long for a socket address.

use std::{
    fs::File,
    io,
    os::{fd::AsRawFd as _, unix::fs::OpenOptionsExt as _},
    path::Path,
};

/// Calls `act` with a short path to `name` in `dir`.
pub(crate) fn with_short_path<T>(
    dir: &Path,
    name: &str,
    act: impl FnOnce(&str) -> io::Result<T>,
) -> io::Result<T> {
    let dir = File::options().read(true).custom_flags(libc::O_PATH).open(dir)?;
    act(&format!("/proc/self/fd/{}/{name}", dir.as_raw_fd()))
}
