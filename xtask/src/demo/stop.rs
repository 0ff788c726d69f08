//! Ctrl-C: each wait checks for it and ends with an error, so that the demo removes all it started.

use anyhow::bail;
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};
use std::{
    sync::atomic::{AtomicBool, Ordering},
    thread::sleep,
    time::{Duration, Instant},
};

static ASKED: AtomicBool = AtomicBool::new(false);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

extern "C" fn note(_: i32) {
    ASKED.store(true, Ordering::Relaxed);
}

/// From now on Ctrl-C and SIGTERM set a flag instead of ending this process.
pub(crate) fn listen() -> anyhow::Result<()> {
    let action = SigAction::new(SigHandler::Handler(note), SaFlags::SA_RESTART, SigSet::empty());
    for signal in [Signal::SIGINT, Signal::SIGTERM] {
        // SAFETY: the handler stores to an atomic and nothing else.
        unsafe { sigaction(signal, &action) }?;
    }
    Ok(())
}

/// An error after Ctrl-C.
pub(crate) fn check() -> anyhow::Result<()> {
    if ASKED.load(Ordering::Relaxed) {
        bail!("stopped; everything that was started has been removed");
    }
    Ok(())
}

/// Polls until `done` returns something; an error on Ctrl-C, or after `timeout`.
pub(crate) fn wait<T>(
    what: &str,
    timeout: Duration,
    mut done: impl FnMut() -> anyhow::Result<Option<T>>,
) -> anyhow::Result<T> {
    wait_through(what, timeout, || match done()? {
        None => check().map(|()| None),
        found => Ok(found),
    })
}

/// Sleeps; an error on Ctrl-C.
pub(crate) fn pause(time: Duration) -> anyhow::Result<()> {
    let until = Instant::now() + time;
    wait("a pause", time * 2 + POLL_INTERVAL, || Ok((Instant::now() >= until).then_some(())))
}

/// Like [`wait`], for cleaning up: Ctrl-C does not end it.
pub(crate) fn wait_through<T>(
    what: &str,
    timeout: Duration,
    mut done: impl FnMut() -> anyhow::Result<Option<T>>,
) -> anyhow::Result<T> {
    let deadline = Instant::now() + timeout;
    loop {
        if let Some(found) = done()? {
            return Ok(found);
        }
        if Instant::now() > deadline {
            bail!("waited {} s in vain for {what}", timeout.as_secs());
        }
        sleep(POLL_INTERVAL);
    }
}
