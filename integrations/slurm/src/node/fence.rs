//! Keeps two starts of a job from writing to its working directory at once.
//!
//! A node that is cut off cannot tell that from an absent allocator, so its tasks run on, while the allocator starts
//! them again. Only the directory connects the two. The new start writes a marker there and waits, and a runner that
//! sees a new marker exits.
//!
//! | what may fail | what follows |
//! |---|---|
//! | the old node cannot read the directory for a while | it sees the marker later, which stays until the script exits |
//! | the new start is killed | the next one replaces the marker |
//! | the old start is late, and writes a marker itself | the new one asks for another start, which replaces it |
//! | the directory is read-only | the job's error file says that the old start may still run |

use super::exec::die_by;
use crate::{error::note, spec, syntax::job_id::JobId};
use nix::{
    sys::signal::{Signal, raise},
    unistd::Uid,
};
use std::{
    fs::{self, File, OpenOptions},
    io::{self, Read as _, Write as _},
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    thread,
    time::{Duration, SystemTime},
};

/// Each running job asks the file server so often.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// For the old start to see the marker, and for its supervisor to kill its processes.
pub(super) const WAIT: Duration = POLL_INTERVAL.saturating_add(Duration::from_secs(5));
const MAX_MARKER_BYTES: u64 = 256;

#[derive(Clone)]
pub(super) struct Fence {
    directory: PathBuf,
    marker: PathBuf,
}

impl Fence {
    pub(super) fn new(directory: &Path, job: JobId) -> Self {
        let marker = directory.join(format!(".headroom-restarted-{job}"));
        Self { directory: directory.to_owned(), marker }
    }

    /// Earlier starts are gone [`WAIT`] later.
    pub(super) fn write_marker(&self, node: &str) -> io::Result<()> {
        self.remove_marker();
        let mut file = OpenOptions::new().write(true).create_new(true).open(&self.marker)?;
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        writeln!(file, "{node} {}", now.as_nanos())?;
        file.sync_all()
    }

    pub(super) fn remove_marker(&self) {
        let _ = fs::remove_file(&self.marker);
    }

    /// Ends this process when a later start has written its marker. The supervisor then kills all others.
    pub(super) fn watch(&self) -> io::Result<()> {
        let fence = self.clone();
        let mut first = FirstReading(self.read().ok());
        // A dead file server blocks it, which must not keep the runner from exiting.
        let watch = move || {
            loop {
                thread::sleep(POLL_INTERVAL);
                if fence.read().is_ok_and(|marker| first.is_replaced_by(&marker)) {
                    note("headroom: the job has started again on another node");
                    let _ = die_by(spec::REQUEUE as i32);
                    // Its image has no shell.
                    let _ = raise(Signal::SIGKILL);
                }
            }
        };
        thread::Builder::new().spawn(watch).map(drop)
    }

    /// `None`: there is no marker of this user.
    fn read(&self) -> io::Result<Marker> {
        // NFS caches that a name is missing, until its directory is opened.
        let _ = File::open(&self.directory);
        let flags = nix::libc::O_NOFOLLOW | nix::libc::O_NONBLOCK;
        let file = match OpenOptions::new().read(true).custom_flags(flags).open(&self.marker) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };
        if file.metadata()?.uid() != Uid::effective().as_raw() {
            return Ok(None);
        }
        let mut text = Vec::new();
        file.take(MAX_MARKER_BYTES).read_to_end(&mut text)?;
        Ok(Some(text))
    }
}

type Marker = Option<Vec<u8>>;

/// What this start has found. `None`: it has not been able to look yet.
struct FirstReading(Option<Marker>);

impl FirstReading {
    fn is_replaced_by(&mut self, marker: &Marker) -> bool {
        let first = self.0.get_or_insert_with(|| marker.clone());
        marker.is_some() && marker != first
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_marker_of_the_same_task_ends_a_start() {
        let dir = tempfile::tempdir().unwrap();
        let fence = |index| Fence::new(dir.path(), JobId { number: 7, index });
        let own = fence(Some(1));
        own.write_marker("node1").unwrap();
        let mut first = FirstReading(own.read().ok());
        let mut is_replaced = || first.is_replaced_by(&own.read().unwrap());
        assert!(!is_replaced());
        own.remove_marker();
        fence(Some(2)).write_marker("node2").unwrap();
        fence(None).write_marker("node2").unwrap();
        assert!(!is_replaced());
        own.write_marker("node1").unwrap();
        assert!(is_replaced());
    }
}
