//! The file that the log is appended to. Programs that rotate logs rename it, or copy and truncate it.

use std::{
    fs::{File, OpenOptions},
    io,
    path::{Path, PathBuf},
    sync::{Arc, PoisonError, RwLock},
};

/// Each line is a single write at the file's current end.
#[derive(Debug)]
pub(super) struct LogFile {
    path: PathBuf,
    newest: RwLock<Arc<File>>,
}

impl LogFile {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        Ok(Self { path: path.to_owned(), newest: RwLock::new(open(path)?) })
    }

    /// The file to write to.
    pub(super) fn newest(&self) -> Arc<File> {
        Arc::clone(&self.newest.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Opens the file that has the name now. On an error, the old one stays in use.
    pub(super) fn reopen(&self) -> io::Result<()> {
        let opened = open(&self.path)?;
        *self.newest.write().unwrap_or_else(PoisonError::into_inner) = opened;
        Ok(())
    }
}

fn open(path: &Path) -> io::Result<Arc<File>> {
    OpenOptions::new().append(true).create(true).open(path).map(Arc::new)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs, io::Write as _};

    #[test]
    fn a_rotated_file_gets_nothing_more() {
        let dir = tempfile::tempdir().expect("a directory");
        let [path, old] = ["log", "log.1"].map(|name| dir.path().join(name));
        let log = LogFile::open(&path).expect("opened");
        let write = |text: &str| log.newest().write_all(text.as_bytes()).expect("written");
        write("one ");
        fs::rename(&path, &old).expect("rotated");
        write("two");
        log.reopen().expect("opened again");
        write("three");
        let read = |path| fs::read_to_string(path).expect("a file");
        assert_eq!((read(&old), read(&path)), ("one two".to_owned(), "three".to_owned()));
        fs::remove_file(&path).expect("removed");
        fs::create_dir(&path).expect("no file any more");
        assert!(log.reopen().is_err());
        write("four");
    }
}
