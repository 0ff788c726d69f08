//! Closes file descriptors that a process has inherited and must not pass on.

use std::fs;
use std::io;

/// The first descriptor after standard input, output and error.
const FIRST: u32 = 3;

/// Closes every descriptor but standard input, output and error.
///
/// # Safety
/// Nothing that owns one of them may be used or dropped afterwards.
pub unsafe fn close_all() {
    // SAFETY: the caller guarantees it.
    if unsafe { close_range(0) }.is_err() {
        for fd in open_fds() {
            // SAFETY: nothing in this process owns a descriptor yet, by this function's contract.
            unsafe { libc::close(fd) };
        }
    }
}

/// Marks every descriptor to be closed when this process executes another program.
pub fn close_on_exec() {
    // SAFETY: with this flag nothing is closed.
    if unsafe { close_range(libc::CLOSE_RANGE_CLOEXEC as libc::c_uint) }.is_err() {
        for fd in open_fds() {
            // SAFETY: sets a flag on a descriptor number; a closed one is only an error.
            unsafe { libc::fcntl(fd, libc::F_SETFD, libc::FD_CLOEXEC) };
        }
    }
}

/// Whether [`close_on_exec`] needs no list of the descriptors.
pub fn has_close_range() -> bool {
    let flags = libc::CLOSE_RANGE_CLOEXEC;
    // SAFETY: with this flag nothing is closed, and no descriptor has this number.
    unsafe { libc::syscall(libc::SYS_close_range, u32::MAX, u32::MAX, flags) == 0 }
}

/// Needs Linux 5.9, or 5.11 with a flag.
///
/// # Safety
/// Without a flag, as for [`close_all`].
unsafe fn close_range(flags: libc::c_uint) -> io::Result<()> {
    // SAFETY: takes numbers only; callers say why no owned descriptor is closed under its owner.
    let done = unsafe { libc::syscall(libc::SYS_close_range, FIRST, u32::MAX, flags) };
    if done < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

fn open_fds() -> Vec<i32> {
    let Ok(entries) = fs::read_dir("/proc/self/fd") else { return Vec::new() };
    let name = |entry: fs::DirEntry| entry.file_name().to_str()?.parse().ok();
    entries.flatten().filter_map(name).filter(|fd| *fd >= FIRST as i32).collect()
}
