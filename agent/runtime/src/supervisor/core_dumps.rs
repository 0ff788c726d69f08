//! Keeps the core dumps of a task from the node's crash handler, which runs as a service of the owner (core(5)).

use nix::{
    errno::Errno,
    fcntl::{OFlag, open},
    sys::{
        resource::{Resource, getrlimit, setrlimit},
        stat::Mode,
    },
    unistd::write,
};
use std::fs;

/// With this limit, the kernel starts no handler. It ignores all others.
const NO_HANDLER_BYTES: u64 = 1;

/// Whether dumps go to a program or a socket. A file can only be written where the task may write.
pub(super) fn has_handler() -> bool {
    let pattern = fs::read("/proc/sys/kernel/core_pattern").unwrap_or_default();
    matches!(pattern.first(), Some(b'|' | b'@'))
}

/// Does not allocate. The hard limit stays, because many job scripts run `ulimit -c unlimited` and would fail. Their dumps
/// reach the handler, but contain no memory.
pub(super) fn avoid_handler() -> Result<(), Errno> {
    let filter =
        open("/proc/self/coredump_filter", OFlag::O_WRONLY | OFlag::O_CLOEXEC, Mode::empty());
    let _ = filter.and_then(|filter| write(filter, b"0"));
    let (_, hard) = getrlimit(Resource::RLIMIT_CORE)?;
    match setrlimit(Resource::RLIMIT_CORE, NO_HANDLER_BYTES, hard.max(NO_HANDLER_BYTES)) {
        // The hard limit is 0, and this process may not raise it.
        Err(Errno::EPERM) => Ok(()),
        set => set,
    }
}
