//! Waits for a deadline, for another thread, or for events of the kernel: in one io_uring, or with `ppoll`
//! where the kernel refuses that.

mod ring;

use crate::clock::now;
use headroom_types::time::Time;
use nix::{
    errno::Errno,
    poll::{PollFd, PollFlags, ppoll},
    sys::eventfd::{EfdFlags, EventFd},
};
use ring::Ring;
use std::{
    fs::File,
    io,
    os::{
        fd::{AsFd as _, OwnedFd},
        unix::fs::FileExt as _,
    },
    sync::Arc,
    task::{Wake, Waker},
    time::Duration,
};
use tracing::warn;

/// The index of the waker's eventfd among the sources.
const WAKER: usize = 0;

/// A descriptor on which the kernel signals events.
#[derive(Debug)]
pub enum Source {
    /// An eventfd in non-blocking mode.
    Counter(File),
    /// A PSI trigger, or a cgroup file that notifies of changes, such as `memory.events`.
    Notifier(File),
}

impl Source {
    /// A new eventfd.
    pub fn new_counter() -> io::Result<File> {
        let counter = EventFd::from_flags(EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK)?;
        Ok(OwnedFd::from(counter).into())
    }

    fn poll_fd(&self) -> PollFd<'_> {
        match self {
            Self::Counter(file) => PollFd::new(file.as_fd(), PollFlags::POLLIN),
            // Such files are always readable.
            Self::Notifier(file) => PollFd::new(file.as_fd(), PollFlags::POLLPRI),
        }
    }

    /// Makes the descriptor wait for the next event. Returns false if its cgroup is gone.
    fn reset(&self) -> bool {
        let read = match self {
            Self::Counter(file) => io::Read::read(&mut &*file, &mut [0; 8]),
            Self::Notifier(file) => file.read_at(&mut [0; 512], 0),
        };
        !read.is_err_and(|error| error.raw_os_error() == Some(libc::ENODEV))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Watched,
    Fired,
    Gone,
}

struct EventFdWaker(File);

impl Wake for EventFdWaker {
    fn wake(self: Arc<Self>) {
        // It fails only if the counter is full, and then the poller wakes anyway.
        let _ = io::Write::write(&mut &self.0, &1_u64.to_ne_bytes());
    }
}

/// See the module. A source that has fired is silent until [`Self::rearm`], so the caller bounds the rate
/// of wake-ups.
pub struct Poller {
    ring: Option<Ring>,
    sources: Vec<(Source, State)>,
    waker: Waker,
}

impl Poller {
    /// A poller without sources.
    ///
    /// # Errors
    /// The process has no descriptors left.
    pub fn new() -> io::Result<Self> {
        let ring = Ring::new().inspect_err(|error| {
            warn!("the kernel refuses io_uring, so the meter waits with ppoll: {error}");
        });
        Self::with_ring(ring.ok())
    }

    fn with_ring(ring: Option<Ring>) -> io::Result<Self> {
        let counter = Source::new_counter()?;
        let waker = Waker::from(Arc::new(EventFdWaker(counter.try_clone()?)));
        Ok(Self { ring, sources: vec![(Source::Counter(counter), State::Watched)], waker })
    }

    /// Lets any thread end the current or the next [`Self::wait`].
    #[must_use]
    pub const fn waker(&self) -> &Waker {
        &self.waker
    }

    /// Watches a source for as long as the poller exists.
    pub fn add(&mut self, source: Source) {
        source.reset();
        self.sources.push((source, State::Watched));
    }

    /// Watches the sources that have fired again. Their events in between may be lost.
    pub fn rearm(&mut self) {
        for (source, state) in self.sources.iter_mut().filter(|(_, state)| *state == State::Fired) {
            *state = if source.reset() { State::Watched } else { State::Gone };
        }
    }

    /// Sleeps until `deadline` at the latest. Returns whether a source has fired.
    pub fn wait(&mut self, deadline: Time) -> bool {
        let watched = self.sources.iter().enumerate();
        let watched = watched.filter(|(_, (_, state))| *state == State::Watched);
        let (indices, mut fds): (Vec<_>, Vec<_>) =
            watched.map(|(index, (source, _))| (index, source.poll_fd())).unzip();
        let fired = match self.ring.as_mut().map(|ring| ring.wait(&indices, &fds, deadline)) {
            Some(Ok(fired)) => fired,
            Some(Err(error)) => {
                warn!("io_uring failed, so the meter waits with ppoll from now on: {error}");
                self.ring = None;
                Vec::new()
            }
            None => {
                if sleep_on(&mut fds, deadline.since(now())).is_err() {
                    std::thread::sleep(deadline.since(now()).min(RETRY_DELAY));
                }
                let ready = indices.iter().zip(&fds).filter(|(_, fd)| fd.any() != Some(false));
                ready.map(|(index, _)| *index).collect()
            }
        };
        for index in &fired {
            match self.sources.get_mut(*index) {
                Some((source, _)) if *index == WAKER => _ = source.reset(),
                Some((_, state)) => *state = State::Fired,
                None => {}
            }
        }
        fired.iter().any(|index| *index != WAKER)
    }
}

/// After `ppoll` has failed, for lack of memory.
const RETRY_DELAY: Duration = Duration::from_millis(10);

fn sleep_on(fds: &mut [PollFd<'_>], timeout: Duration) -> io::Result<()> {
    match ppoll(fds, Some(timeout.into()), None) {
        Ok(_) | Err(Errno::EINTR) => Ok(()),
        Err(errno) => Err(errno.into()),
    }
}

/// Checks that this process may wait in an io_uring.
///
/// # Errors
/// `kernel.io_uring_disabled` or a seccomp filter forbids it, or the kernel is too old.
pub fn check_io_uring() -> io::Result<()> {
    Ring::new().map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{io::Write as _, thread};

    const SOON: Duration = Duration::from_millis(20);
    const NEVER: Duration = Duration::from_secs(3_600);

    fn pollers() -> Vec<Poller> {
        let ring = Ring::new().inspect_err(|error| println!("io_uring is not tested: {error}"));
        let rings = [None].into_iter().chain(ring.ok().map(Some));
        rings.map(|ring| Poller::with_ring(ring).unwrap()).collect()
    }

    #[test]
    fn a_waker_and_an_earlier_deadline_end_a_long_wait() {
        for mut poller in pollers() {
            let has_ring = poller.ring.is_some();
            for _ in 0..3 {
                let waker = poller.waker().clone();
                let waking = thread::spawn(move || waker.wake());
                assert!(!poller.wait(now() + NEVER));
                waking.join().unwrap();
                let deadline = now() + SOON;
                assert!(!poller.wait(deadline));
                assert!(now() >= deadline, "it woke without a cause");
            }
            assert_eq!(poller.ring.is_some(), has_ring);
        }
    }

    #[test]
    fn a_source_fires_once_until_it_is_rearmed() {
        for mut poller in pollers() {
            let mut counter = Source::new_counter().unwrap();
            poller.add(Source::Counter(counter.try_clone().unwrap()));
            for _ in 0..3 {
                counter.write_all(&1_u64.to_ne_bytes()).unwrap();
                assert!(poller.wait(now() + NEVER));
                counter.write_all(&1_u64.to_ne_bytes()).unwrap();
                assert!(!poller.wait(now() + SOON));
                poller.rearm();
                assert!(!poller.wait(now() + SOON));
            }
        }
    }
}
