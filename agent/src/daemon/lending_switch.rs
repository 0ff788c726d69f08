//! The node's own switch for lending: a file in the agent's state directory.
//!
//! It works without an allocator and survives restarts. Who may write to the directory may use it.

use crate::{meter, sys::file::watch_readable, tasks};
use headroom_agent_core::tasks::Input;
use nix::{
    errno::Errno,
    fcntl::{Flock, FlockArg},
    sys::inotify::{AddWatchFlags, InitFlags, Inotify},
};
use std::{
    fs::{self, File},
    future::pending,
    io::{self, Read as _},
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::{
    io::{Interest, unix::AsyncFd},
    sync::mpsc,
    time::{sleep, timeout},
};
use tracing::info;

/// The agent that uses a state directory has a lock on this file.
pub(crate) const LOCK_FILE: &str = "lock";
/// While this file exists, the node lends nothing.
const FILE: &str = "lending-off";
const TEXT: &str = "This node lends nothing. `headroom lending on --local` removes this file.\n";
/// Interval of polling the file while lending is off, or without inotify. A change has to be in force within
/// a second.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// With inotify, which misses what another machine does on a network file system.
const SLOW_POLL_INTERVAL: Duration = Duration::from_secs(30);

/// Sets the switch of the agent with this state directory.
///
/// # Errors
/// The directory can't be written.
pub fn set(state_dir: &Path, on: bool) -> io::Result<()> {
    let file = state_dir.join(FILE);
    if !on {
        return fs::write(file, TEXT);
    }
    match fs::remove_file(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        done => done,
    }
}

/// Whether an agent uses this state directory now.
///
/// # Errors
/// No agent has ever used it, or it can't be read.
pub fn agent_runs(state_dir: &Path) -> io::Result<bool> {
    let lock = File::open(state_dir.join(LOCK_FILE))?;
    match Flock::lock(lock, FlockArg::LockSharedNonblock) {
        Ok(_) => Ok(false),
        Err((_, Errno::EWOULDBLOCK)) => Ok(true),
        Err((_, errno)) => Err(errno.into()),
    }
}

/// Obeys the switch for ever.
pub(crate) async fn obey(
    state_dir: PathBuf,
    meter: mpsc::Sender<meter::Message>,
    tasks: mpsc::Sender<tasks::Message>,
) {
    let (file, mut is_on) = (state_dir.join(FILE), true);
    let changes = DirWatch::open(&state_dir).ok();
    loop {
        let on = !file.exists();
        // A full queue: the next look tries again.
        if on != is_on && meter.try_send(meter::Message::Lending(on)).is_ok() {
            info!(on, "the node's own switch for lending was set");
            is_on = on;
        }
        if !on {
            // Repeated, because the allocator may launch more until the next report reaches it.
            let _ = tasks.try_send(tasks::Message::Input(Input::EndLent));
        }
        match changes.as_ref().filter(|_| on && is_on) {
            Some(changes) => _ = timeout(SLOW_POLL_INTERVAL, changes.next()).await,
            None => sleep(POLL_INTERVAL).await,
        }
    }
}

struct DirWatch(AsyncFd<File>);

impl DirWatch {
    fn open(dir: &Path) -> io::Result<Self> {
        let inotify = Inotify::init(InitFlags::IN_CLOEXEC | InitFlags::IN_NONBLOCK)?;
        inotify.add_watch(dir, AddWatchFlags::IN_CREATE | AddWatchFlags::IN_MOVED_TO)?;
        watch_readable(File::from(OwnedFd::from(inotify))).map(Self)
    }

    /// Returns when a file has appeared since the last call.
    async fn next(&self) {
        let read = |mut file: &File| file.read(&mut [0; 4_096]);
        if self.0.async_io(Interest::READABLE, read).await.is_err() {
            pending::<()>().await;
        }
    }
}
