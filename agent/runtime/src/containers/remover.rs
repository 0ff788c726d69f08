//! Deletes directories on a separate thread: a volume may hold millions of files.
//!
//! Whoever wants a directory deleted renames it into a directory that the thread empties. So a crash leaves
//! nothing half deleted in its place, and the next agent goes on.

use headroom_linux::removal::remove_tree_gently;
use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::mpsc::{SyncSender, sync_channel},
    thread,
};
use tracing::warn;

/// The thread; it ends with this handle.
#[derive(Debug)]
pub struct Remover(SyncSender<()>);

impl Remover {
    /// Starts the thread, which empties `dirs` after each [`Remover::wake`].
    ///
    /// # Errors
    /// The system refuses a thread.
    pub fn start(dirs: Vec<PathBuf>) -> io::Result<Self> {
        // One waiting call is enough: the thread looks at all that is there.
        let (wake, calls) = sync_channel(1);
        thread::Builder::new().name("headroom-remove".into()).spawn(move || {
            while calls.recv().is_ok() {
                dirs.iter().for_each(|dir| empty(dir));
            }
        })?;
        Ok(Self(wake))
    }

    /// There is something to delete.
    pub fn wake(&self) {
        let _ = self.0.try_send(());
    }
}

fn empty(dir: &Path) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        if let Err(error) = remove_tree_gently(&path) {
            warn!("cannot delete {}: {error}", path.display());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{Duration, Instant};

    #[test]
    fn it_empties_its_directories_and_keeps_them() {
        let dir = tempfile::tempdir().expect("a directory");
        let full = |name: &str| {
            fs::create_dir_all(dir.path().join(name).join("deep")).expect("a directory");
            fs::write(dir.path().join(name).join("deep/file"), "").expect("a file");
        };
        let is_empty = || fs::read_dir(dir.path()).expect("it stays").next().is_none();
        let wait = || {
            let until = Instant::now() + Duration::from_secs(180);
            while !is_empty() && Instant::now() < until {
                thread::sleep(Duration::from_millis(2));
            }
            assert!(is_empty());
        };
        let remover = Remover::start(vec![dir.path().to_owned()]).expect("a thread");
        for name in ["one", "two"] {
            full(name);
            remover.wake();
            wait();
        }
    }
}
