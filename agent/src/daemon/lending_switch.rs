//! The node's own switch for lending, which is a file in the agent's state directory, and its lending hours.
//!
//! It works without an allocator and survives restarts. Who may write to the directory may use it. A file that is not
//! understood means off.

use crate::{meter, tasks};
use headroom_agent_core::{
    lending_hours::Hours,
    local_lending::{LocalLending, Switch},
};
use headroom_agent_runtime::containers::Layout;
use headroom_linux::file::watch_readable;
use jiff::{Timestamp, tz::TimeZone};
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
    time::{Duration, UNIX_EPOCH},
};
use tokio::{
    io::{Interest, unix::AsyncFd},
    sync::mpsc,
    time::{sleep, timeout},
};
use tracing::info;

/// The agent that uses a state directory has a lock on this file.
pub(crate) const LOCK_FILE: &str = "lock";
const FILE: &str = "lending-off";
/// Interval of polling the file and the clock while either matters, or without inotify. A change has to be in
/// force within a second.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// With inotify, which misses what another machine does on a network file system.
const SLOW_POLL_INTERVAL: Duration = Duration::from_secs(30);

fn read(state_dir: &Path) -> Switch {
    match fs::read(state_dir.join(FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Switch::default(),
        read => serde_json::from_slice(&read.unwrap_or_default()).unwrap_or(Switch::OFF),
    }
}

/// Adds restrictions to the switch of the agent with this state directory. `None` removes all.
///
/// # Errors
/// The directory can't be written.
pub fn set(state_dir: &Path, added: Option<Switch>) -> io::Result<()> {
    // A deploy script's pause must not overwrite a simultaneous `off`. No task can open this directory and hold the lock.
    let meta = File::open(Layout::new(state_dir).meta()).ok();
    let _turn = meta.and_then(|meta| Flock::lock(meta, FlockArg::LockExclusive).ok());
    let file = state_dir.join(FILE);
    let new = state_dir.join(format!("{FILE}.{}", std::process::id()));
    let Some(added) = added else {
        return fs::remove_file(file).or_else(|error| match error.kind() {
            io::ErrorKind::NotFound => Ok(()),
            _ => Err(error),
        });
    };
    let switch = serde_json::to_vec(&read(state_dir).and(added))?;
    match fs::write(&new, switch).and_then(|()| fs::rename(&new, &file)) {
        // The owner needs the switch most when the disk is full. An empty file takes no block.
        Err(error) if error.kind() == io::ErrorKind::StorageFull && added == Switch::OFF => {
            File::create(&file).map(drop)
        }
        written => written,
    }?;
    File::open(file)?.sync_all().and_then(|()| File::open(state_dir)?.sync_all())
}

/// What holds now on the node with this state directory.
#[must_use]
pub fn current(state_dir: &Path, hours: Option<&Hours>) -> LocalLending {
    LocalLending::at(Timestamp::now(), read(state_dir), hours)
}

/// Why the node lends nothing, and until when. Empty: nothing restricts it.
#[must_use]
pub fn describe(lending: LocalLending) -> String {
    let reason = lending.restriction.map_or("", |restriction| restriction.reason());
    match lending.until {
        Some(until) => format!(
            "{reason}, until {}",
            until.to_zoned_datetime(TimeZone::system()).strftime("%a %F %T %Z")
        ),
        None => reason.to_owned(),
    }
}

/// While it exists, no agent starts.
pub type AgentLock = Flock<File>;

/// `None`: an agent uses this state directory now.
///
/// # Errors
/// No agent has ever used it, or it can't be read.
pub fn lock_unless_agent_runs(state_dir: &Path) -> io::Result<Option<AgentLock>> {
    match Flock::lock(File::open(state_dir.join(LOCK_FILE))?, FlockArg::LockSharedNonblock) {
        Ok(lock) => Ok(Some(lock)),
        Err((_, Errno::EWOULDBLOCK)) => Ok(None),
        Err((_, errno)) => Err(errno.into()),
    }
}

/// Whether an agent uses this state directory now.
///
/// # Errors
/// As [`lock_unless_agent_runs`].
pub fn agent_runs(state_dir: &Path) -> io::Result<bool> {
    Ok(lock_unless_agent_runs(state_dir)?.is_none())
}

/// Obeys the switch and the hours for ever.
pub(crate) async fn obey(
    state_dir: PathBuf,
    hours: Option<Hours>,
    meter: mpsc::Sender<meter::Message>,
    tasks: mpsc::Sender<tasks::Message>,
) {
    let changes = DirWatch::open(&state_dir).ok();
    let mut told = None;
    let mut stored_end = None;
    loop {
        let lending = current(&state_dir, hours.as_ref());
        if stored_end.replace(lending.hours_end) != Some(lending.hours_end) {
            let time = |end: Timestamp| {
                UNIX_EPOCH + Duration::from_millis(end.as_millisecond().unsigned_abs())
            };
            Layout::new(&state_dir).set_hours_end(lending.hours_end.map(time));
        }
        // The task manager comes first, so that it refuses nothing that the meter offers. With a full queue, the next
        // round tries again.
        let is_handed_over = tasks.try_send(tasks::Message::Lending(lending)).is_ok();
        if Some(lending) != told
            && is_handed_over
            && meter.try_send(meter::Message::Lending(lending, describe(lending))).is_ok()
        {
            match lending.restriction {
                Some(_) => info!("not lending: {}", describe(lending)),
                None if told.is_some() => info!("the node's switch and hours allow lending"),
                None => {}
            }
            told = Some(lending);
        }
        let is_calm = Some(lending) == told && lending == LocalLending::default();
        match changes.as_ref().filter(|_| is_calm) {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_of_an_earlier_release_means_off_and_no_pause_ends_that() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(FILE), "This node lends nothing.\n").unwrap();
        set(dir.path(), Some(Switch { paused_until_ms: 1, ..Switch::default() })).unwrap();
        assert_eq!(read(dir.path()).off_until_ms, Switch::FOR_GOOD);
        set(dir.path(), None).unwrap();
        assert_eq!(read(dir.path()), Switch::default());
    }

    #[test]
    fn simultaneous_commands_keep_each_others_restrictions() {
        let dir = tempfile::tempdir().unwrap();
        let state_dir = dir.path();
        fs::create_dir(Layout::new(state_dir).meta()).unwrap();
        let pause = Switch { paused_until_ms: 1, ..Switch::default() };
        for _ in 0..50 {
            let start = &std::sync::Barrier::new(2);
            std::thread::scope(|scope| {
                for added in [pause, Switch::OFF] {
                    scope.spawn(move || {
                        start.wait();
                        set(state_dir, Some(added)).unwrap();
                    });
                }
            });
            assert_eq!(read(state_dir), pause.and(Switch::OFF));
            set(state_dir, None).unwrap();
        }
    }
}
