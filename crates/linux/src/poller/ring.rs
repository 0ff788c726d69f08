//! An io_uring with one poll request for each source, and the timers.

use super::sleep_on;
use crate::clock::now;
use headroom_types::time::Time;
use io_uring::{IoUring, opcode, squeue::Entry, types};
use nix::poll::{PollFd, PollFlags};
use std::{
    collections::BTreeSet,
    io,
    os::fd::{AsFd as _, AsRawFd as _, BorrowedFd},
    time::Duration,
};

/// Size of the submission queue. It is submitted whenever it is full.
const ENTRIES: u32 = 16;
/// Marks the user data of a timer, whose other bits are its deadline. That of a poll is its source's index.
const TIMER: u64 = 1 << 63;
/// Ends a wait if the ring loses its timer.
const TIMER_MARGIN: Duration = Duration::from_secs(1);

pub(super) struct Ring {
    ring: IoUring,
    /// The user data of requests that have not completed. A timer that is no longer needed just expires.
    pending: BTreeSet<u64>,
    /// Read by the kernel when a timer is submitted.
    timeout: Box<types::Timespec>,
}

impl Ring {
    pub(super) fn new() -> io::Result<Self> {
        let ring = IoUring::new(ENTRIES)?;
        if !(ring.params().is_feature_nodrop() && ring.params().is_feature_submit_stable()) {
            return Err(io::Error::new(io::ErrorKind::Unsupported, "it needs Linux 5.5"));
        }
        // A seccomp filter may allow a ring, but not its use.
        ring.submit()?;
        Ok(Self { ring, pending: BTreeSet::new(), timeout: Box::default() })
    }

    /// Waits for one of `fds` or the deadline, and returns the `indices` of those that are ready. After an
    /// error the ring must not be used again.
    pub(super) fn wait(
        &mut self,
        indices: &[usize],
        fds: &[PollFd<'_>],
        deadline: Time,
    ) -> io::Result<Vec<usize>> {
        for (index, fd) in indices.iter().zip(fds) {
            if !self.pending.contains(&(*index as u64)) {
                let events = u32::from(fd.events().bits().cast_unsigned());
                let poll = opcode::PollAdd::new(types::Fd(fd.as_fd().as_raw_fd()), events);
                self.push(poll.build(), *index as u64)?;
            }
        }
        let (timer, left) = (TIMER | deadline.as_nanos(), deadline.since(now()));
        if self.pending.range(TIMER..=timer).next().is_none() {
            *self.timeout = left.into();
            self.push(opcode::Timeout::new(&raw const *self.timeout).build(), timer)?;
        }
        self.submit()?;
        // Before Linux 6.15 a thread that sleeps in io_uring_enter counts as waiting for I/O: an idle node
        // would show iowait and I/O pressure. So it sleeps on the ring's descriptor.
        // SAFETY: the ring owns the descriptor, and outlives this call.
        let ring = unsafe { BorrowedFd::borrow_raw(self.ring.as_raw_fd()) };
        sleep_on(&mut [PollFd::new(ring, PollFlags::POLLIN)], left + TIMER_MARGIN)?;
        let mut ready = Vec::new();
        for completion in self.ring.completion() {
            let (request, result) = (completion.user_data(), completion.result());
            self.pending.remove(&request);
            if result < 0 && result != -libc::ETIME {
                return Err(io::Error::from_raw_os_error(-result));
            }
            ready.extend((request < TIMER).then_some(request as usize));
        }
        Ok(ready)
    }

    fn push(&mut self, request: Entry, user_data: u64) -> io::Result<()> {
        if self.ring.submission().is_full() {
            self.submit()?;
        }
        // SAFETY: a poll refers to no memory. A timer refers to `self.timeout`, which the kernel copies at
        // the submission. That follows before the value changes, or never if the ring fails.
        unsafe { self.ring.submission().push(&request.user_data(user_data)) }
            .map_err(io::Error::other)?;
        self.pending.insert(user_data);
        Ok(())
    }

    fn submit(&mut self) -> io::Result<()> {
        let queued = self.ring.submission().len();
        if queued > 0 && self.ring.submit()? < queued {
            return Err(io::Error::other("the kernel took only some requests"));
        }
        Ok(())
    }
}
