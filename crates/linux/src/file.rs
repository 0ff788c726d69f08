//! Operations on open files.

use nix::{
    errno::Errno,
    sys::signal::{SigHandler, Signal, signal},
};
use std::{
    fs::File,
    io,
    os::fd::{AsFd, AsRawFd, FromRawFd as _, OwnedFd},
};
use tokio::io::{Interest, unix::AsyncFd};

/// Registers a descriptor with the current runtime, to wait until it is readable.
pub fn watch_readable<T: AsFd + AsRawFd + 'static>(owner: T) -> io::Result<AsyncFd<T>> {
    // SAFETY: the `AsyncFd` holds an owner of the descriptor, which stays open as long as it is registered.
    Ok(unsafe { AsyncFd::register_with_interest(owner, Interest::READABLE) }?)
}

/// Makes `copy` share the blocks of `file`. Returns whether the file system can do that.
pub fn reflink(file: &File, copy: &File) -> bool {
    // SAFETY: takes numbers only.
    unsafe { libc::ioctl(copy.as_raw_fd(), libc::FICLONE, file.as_raw_fd()) == 0 }
}

/// Starts to write a file's dirty pages to the disk, and does not wait for that.
pub fn start_writeback(file: &impl AsRawFd) {
    // SAFETY: takes numbers only.
    unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WRITE) };
}

/// The kernel grants no read lease on a file that is open for writing (fcntl(2)). Call [`ignore_lease_breaks`] first.
pub fn is_open_for_writing(file: &File) -> bool {
    let lease = |kind: libc::c_int| {
        // SAFETY: takes numbers only.
        Errno::result(unsafe { libc::fcntl(file.as_raw_fd(), libc::F_SETLEASE, kind) })
    };
    lease(libc::F_RDLCK).and_then(|_| lease(libc::F_UNLCK)) == Err(Errno::EAGAIN)
}

/// Otherwise SIGIO kills this process when another one opens a file on which it has a lease.
pub fn ignore_lease_breaks() -> Result<(), Errno> {
    // SAFETY: no handler is installed.
    unsafe { signal(Signal::SIGIO, SigHandler::SigIgn) }.map(drop)
}

/// The kernel's `struct file_handle` for a cgroup: its ID, of the type `FILEID_KERNFS`.
#[repr(C)]
struct CgroupHandle {
    bytes: u32,
    kind: i32,
    cgroup_id: u64,
}

/// `mount`: the root of the v2 tree.
pub fn open_cgroup(mount: &File, cgroup_id: u64) -> Option<OwnedFd> {
    let handle = CgroupHandle { bytes: size_of::<u64>() as u32, kind: 0xfe, cgroup_id };
    let flags = libc::O_PATH | libc::O_CLOEXEC;
    // SAFETY: the handle has the stated length, and a new descriptor belongs to nobody else.
    unsafe {
        let fd =
            libc::syscall(libc::SYS_open_by_handle_at, mount.as_raw_fd(), &raw const handle, flags);
        (fd >= 0).then(|| OwnedFd::from_raw_fd(fd as i32))
    }
}
