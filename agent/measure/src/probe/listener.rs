//! Waits for events of the kernel programs, on threads that end together.

use std::{
    io,
    os::fd::{AsFd as _, BorrowedFd},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use nix::{
    errno::Errno,
    poll::{PollFd, PollFlags, PollTimeout, poll},
    sys::eventfd::{EfdFlags, EventFd},
};

/// Ends all threads that wait with its listener, when it is dropped.
pub(crate) struct Stop(Arc<Listener>);

/// What such a thread needs.
pub(crate) struct Listener {
    stop: EventFd,
    handled: AtomicU64,
}

impl Stop {
    pub(crate) fn new() -> io::Result<Self> {
        let stop = EventFd::from_flags(EfdFlags::EFD_CLOEXEC)?;
        Ok(Self(Arc::new(Listener { stop, handled: AtomicU64::new(0) })))
    }

    pub(crate) fn listener(&self) -> Arc<Listener> {
        Arc::clone(&self.0)
    }

    /// How many events were handled.
    #[cfg(test)]
    pub(crate) fn handled(&self) -> u64 {
        self.0.handled.load(Ordering::Relaxed)
    }
}

impl Drop for Stop {
    fn drop(&mut self) {
        // It fails only if the counter is full, and then the threads have seen it.
        let _ = self.0.stop.write(1);
    }
}

impl Listener {
    /// Waits for an event in a buffer. Returns false when the thread shall end.
    pub(crate) fn wait(&self, buffer: BorrowedFd<'_>) -> bool {
        let on = |fd| PollFd::new(fd, PollFlags::POLLIN);
        let mut fds = [on(buffer), on(self.stop.as_fd())];
        loop {
            match poll(&mut fds, PollTimeout::NONE) {
                Err(Errno::EINTR) => {}
                polled => return polled.is_ok() && fds[1].any() != Some(true),
            }
        }
    }

    pub(crate) fn count(&self) {
        self.handled.fetch_add(1, Ordering::Relaxed);
    }
}
