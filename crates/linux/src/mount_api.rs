//! The kernel's calls for mounts that are not attached yet, which `nix` lacks.

use std::os::fd::{AsFd, AsRawFd as _, FromRawFd as _, OwnedFd};
use std::path::Path;

use nix::NixPath as _;
use nix::errno::Errno;
use nix::fcntl::AT_FDCWD;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};

/// From linux/mount.h.
const OPEN_TREE_CLONE: libc::c_int = 1;
const MOVE_MOUNT_F_EMPTY_PATH: libc::c_int = 4;
const MOVE_MOUNT_T_EMPTY_PATH: libc::c_int = 0x40;
const MOUNT_ATTR_RDONLY: u64 = 1;

/// Whether the kernel has mount_setattr(2) (Linux 5.12), without which no task can be isolated.
#[must_use]
pub fn can_isolate() -> bool {
    // SAFETY: with a size of 0 the kernel fails before it reads a pointer.
    let done = unsafe { libc::syscall(libc::SYS_mount_setattr, -1, 0, 0, 0, 0) };
    Errno::result(done) != Err(Errno::ENOSYS)
}

/// A copy of the mounts at and below `path`, as a bind mount would make it.
pub fn clone_tree(path: &Path) -> Result<OwnedFd, Errno> {
    clone_tree_at(AT_FDCWD, path)
}

/// With an empty `path`, of `dir` itself.
pub fn clone_tree_at(dir: impl AsFd, path: &Path) -> Result<OwnedFd, Errno> {
    let flags = OPEN_TREE_CLONE | libc::O_CLOEXEC | libc::AT_RECURSIVE | libc::AT_EMPTY_PATH;
    // SAFETY: the kernel reads one C string.
    let fd = path.with_nix_path(|path| unsafe {
        libc::syscall(libc::SYS_open_tree, dir.as_fd().as_raw_fd(), path.as_ptr(), flags)
    })?;
    // SAFETY: the kernel has just created this descriptor.
    Errno::result(fd).map(|fd| unsafe { OwnedFd::from_raw_fd(fd as i32) })
}

/// Mounts a copy at `path`.
pub fn attach(tree: &OwnedFd, path: &Path) -> Result<(), Errno> {
    attach_at(tree, AT_FDCWD, path)
}

/// With an empty `path`, at `dir` itself.
pub fn attach_at(tree: &OwnedFd, dir: impl AsFd, path: &Path) -> Result<(), Errno> {
    let (from, dir) = (tree.as_raw_fd(), dir.as_fd().as_raw_fd());
    let flags = MOVE_MOUNT_F_EMPTY_PATH | MOVE_MOUNT_T_EMPTY_PATH;
    // SAFETY: the kernel reads two C strings.
    let done = path.with_nix_path(|to| unsafe {
        libc::syscall(libc::SYS_move_mount, from, c"".as_ptr(), dir, to.as_ptr(), flags)
    })?;
    Errno::result(done).map(drop)
}

/// Makes a mount read-only, and with `is_recursive` all below it.
pub fn set_read_only(mount: impl AsFd, is_recursive: bool) -> Result<(), Errno> {
    set_attributes(mount, [MOUNT_ATTR_RDONLY, 0, 0, 0], is_recursive)
}

/// No later mount arrives below it.
pub fn set_private(mount: impl AsFd) -> Result<(), Errno> {
    set_attributes(mount, [0, 0, libc::MS_PRIVATE, 0], true)
}

/// Moves this process into a mount namespace of its own. Mounts go on to arrive there, and none leaves.
pub fn unshare_mounts() -> Result<(), Errno> {
    const NONE: Option<&str> = None;
    unshare(CloneFlags::CLONE_NEWNS)?;
    mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_SLAVE, NONE)
}

pub fn set_writable(mount: impl AsFd) -> Result<(), Errno> {
    set_attributes(mount, [0, MOUNT_ATTR_RDONLY, 0, 0], false)
}

/// `change` is `struct mount_attr`: what to set, what to clear, the propagation and a user namespace.
fn set_attributes(mount: impl AsFd, change: [u64; 4], is_recursive: bool) -> Result<(), Errno> {
    let flags = libc::AT_EMPTY_PATH | if is_recursive { libc::AT_RECURSIVE } else { 0 };
    let (fd, size) = (mount.as_fd().as_raw_fd(), size_of_val(&change));
    // SAFETY: the kernel reads one C string and `size` bytes.
    let done = unsafe {
        libc::syscall(libc::SYS_mount_setattr, fd, c"".as_ptr(), flags, change.as_ptr(), size)
    };
    Errno::result(done).map(drop)
}
