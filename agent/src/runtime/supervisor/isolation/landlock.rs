//! Closes the node's Unix sockets with Landlock (landlock(7)). A read-only mount leaves socket files open, and
//! abstract sockets belong to the network namespace, which the task shares. It also forbids writes outside of the task's
//! own directories, because a later mount of the node is writable until init has noticed it. And it
//! forbids reading what has appeared since the task's start.

use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{OFlag, open};
use nix::sys::stat::{Mode, fstat};

/// From linux/landlock.h.
const CREATE_RULESET_VERSION: u32 = 1;
const RULE_PATH_BENEATH: u32 = 1;
/// `WRITE_FILE` and `TRUNCATE`.
const ACCESS_FS_CHANGE_FILE: u64 = 1 << 1 | 1 << 14;
/// From `REMOVE_DIR` to `MAKE_SYM`.
const ACCESS_FS_CHANGE_DIR: u64 = 0x1ff << 4;
const ACCESS_FS_READ_FILE: u64 = 1 << 2;
const ACCESS_FS_REFER: u64 = 1 << 13;
const ACCESS_FS_RESOLVE_UNIX: u64 = 1 << 16;
const SCOPE_ABSTRACT_UNIX_SOCKET: u64 = 1;
/// The first version that knows all these changes.
const ABI_WRITES: i64 = 3;
/// The first version that can close abstract sockets.
pub const LANDLOCK_ABI_ABSTRACT_SOCKETS: i64 = 6;
/// The first version that can close socket files.
pub const LANDLOCK_ABI_SOCKET_FILES: i64 = 9;

/// `struct landlock_path_beneath_attr`.
#[repr(C, packed)]
struct PathBeneath {
    allowed_access: u64,
    parent_fd: i32,
}

/// The kernel's version of Landlock; 0 without it.
#[must_use]
pub fn landlock_abi() -> i64 {
    let (call, no_ruleset) = (libc::SYS_landlock_create_ruleset, std::ptr::null::<u64>());
    // SAFETY: with this flag the kernel reads no memory.
    unsafe { libc::syscall(call, no_ruleset, 0_usize, CREATE_RULESET_VERSION) }.max(0)
}

/// Leaves this process and its children their own sockets, and those below `socket_dirs`, which are all `writable`.
/// `readable`: all else that they may read. `None`: everything.
pub(super) fn restrict(
    socket_dirs: &[PathBuf],
    writable: &[PathBuf],
    readable: Option<&[PathBuf]>,
) -> Result<(), Errno> {
    let abi = landlock_abi();
    if abi < ABI_WRITES {
        return Ok(());
    }
    let since = |version, bits| if abi >= version { bits } else { 0 };
    let sockets = since(LANDLOCK_ABI_SOCKET_FILES, ACCESS_FS_RESOLVE_UNIX);
    let reads = readable.map_or(0, |_| ACCESS_FS_READ_FILE);
    let files = ACCESS_FS_CHANGE_FILE | ACCESS_FS_CHANGE_DIR | ACCESS_FS_REFER | sockets | reads;
    // `struct landlock_ruleset_attr`: rights on files, rights on ports, scopes.
    let handled = [files, 0, since(LANDLOCK_ABI_ABSTRACT_SOCKETS, SCOPE_ABSTRACT_UNIX_SOCKET)];
    // SAFETY: the kernel reads as many bytes as it is told.
    let ruleset = Errno::result(unsafe {
        libc::syscall(libc::SYS_landlock_create_ruleset, handled.as_ptr(), size_of_val(&handled), 0)
    })?;
    // SAFETY: the kernel has just created this descriptor.
    let ruleset = unsafe { OwnedFd::from_raw_fd(ruleset as i32) };
    // Any ruleset about files forbids renames between directories unless it allows them.
    allow(&ruleset, Path::new("/"), ACCESS_FS_REFER)?;
    for path in writable {
        let sockets = if socket_dirs.contains(path) { sockets } else { 0 };
        allow(&ruleset, path, ACCESS_FS_CHANGE_FILE | ACCESS_FS_CHANGE_DIR | sockets | reads)?;
    }
    readable.into_iter().flatten().try_for_each(|path| allow(&ruleset, path, reads))?;
    // SAFETY: takes numbers only.
    let done = unsafe { libc::syscall(libc::SYS_landlock_restrict_self, ruleset.as_raw_fd(), 0) };
    Errno::result(done).map(drop)
}

fn allow(ruleset: &OwnedFd, path: &Path, access: u64) -> Result<(), Errno> {
    // What can't be opened stays closed.
    let Ok(parent) = open(path, OFlag::O_PATH | OFlag::O_CLOEXEC, Mode::empty()) else {
        return Ok(());
    };
    let is_dir = fstat(&parent)?.st_mode & libc::S_IFMT == libc::S_IFDIR;
    let allowed_access = if is_dir { access } else { access & !ACCESS_FS_CHANGE_DIR };
    let rule = PathBeneath { allowed_access, parent_fd: parent.as_raw_fd() };
    let (call, ruleset) = (libc::SYS_landlock_add_rule, ruleset.as_raw_fd());
    // SAFETY: the kernel reads one rule of the named kind.
    let done = unsafe { libc::syscall(call, ruleset, RULE_PATH_BENEATH, &raw const rule, 0) };
    Errno::result(done).map(drop)
}
