//! Closes the node's Unix sockets with Landlock (landlock(7)). A read-only mount leaves socket files open, and
//! abstract sockets belong to the network namespace, which the task shares. It also forbids writes outside of the task's
//! own directories, because a later mount of the node is writable until init has noticed it. And it
//! forbids reading what has appeared since the task's start.

use std::path::PathBuf;

use landlock::{
    ABI, AccessFs, BitFlags, Ruleset, RulesetAttr as _, RulesetCreatedAttr as _, RulesetError,
    Scope, path_beneath_rules,
};
use nix::errno::Errno;

/// From linux/landlock.h.
const CREATE_RULESET_VERSION: u32 = 1;
/// The first version that knows all these changes.
const ABI_WRITES: i64 = 3;
/// The first version that can close abstract sockets.
pub const LANDLOCK_ABI_ABSTRACT_SOCKETS: i64 = 6;
/// The first version that can close socket files.
pub const LANDLOCK_ABI_SOCKET_FILES: i64 = 9;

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
    if landlock_abi() < ABI_WRITES {
        return Ok(());
    }
    apply(socket_dirs, writable, readable)
        .map_err(|error| Errno::from_raw(*landlock::Errno::from(error)))
}

/// The library leaves out the rights that the kernel does not know. A path that cannot be opened stays closed.
fn apply(
    socket_dirs: &[PathBuf],
    writable: &[PathBuf],
    readable: Option<&[PathBuf]>,
) -> Result<(), RulesetError> {
    let reads = readable.map_or(BitFlags::EMPTY, |_| AccessFs::ReadFile.into());
    let writes = AccessFs::from_write(ABI::V3) | reads;
    Ruleset::default()
        .handle_access(writes | AccessFs::ResolveUnix)?
        .scope(Scope::AbstractUnixSocket)?
        .create()?
        // Whether a task may gain privileges is decided elsewhere.
        .no_new_privs(false)
        // Any ruleset about files forbids renames between directories unless it allows them.
        .add_rules(path_beneath_rules(["/"], AccessFs::Refer))?
        .add_rules(path_beneath_rules(writable, writes))?
        .add_rules(path_beneath_rules(
            socket_dirs.iter().filter(|dir| writable.contains(dir)),
            writes | AccessFs::ResolveUnix,
        ))?
        .add_rules(path_beneath_rules(readable.unwrap_or_default(), reads))?
        .restrict_self()
        .map(drop)
}
