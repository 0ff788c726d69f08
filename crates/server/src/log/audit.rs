//! The record of who changed what, apart from the log: one JSON object a line, whatever the log's level.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

/// The target of events that belong there. Secrets never stand in them.
pub const AUDIT: &str = "audit";
/// A file above this size gets the ending `.1`, in place of the one before it.
const MAX_BYTES: u64 = 64 << 20;

static FILE: Mutex<Option<AuditFile>> = Mutex::new(None);

struct AuditFile {
    path: PathBuf,
    file: File,
    bytes: u64,
}

/// From now on, the record of this process goes to this file, which only its owner reads.
///
/// # Errors
/// The file can't be opened.
pub fn audit_to(path: &Path) -> io::Result<()> {
    let opened = AuditFile::open(path)?;
    *FILE.lock().unwrap_or_else(PoisonError::into_inner) = Some(opened);
    Ok(())
}

impl AuditFile {
    fn open(path: &Path) -> io::Result<Self> {
        let file = OpenOptions::new().append(true).create(true).mode(0o600).open(path)?;
        Ok(Self { path: path.to_owned(), bytes: file.metadata()?.len(), file })
    }

    fn write(&mut self, line: &[u8]) -> io::Result<()> {
        if self.bytes > MAX_BYTES {
            let mut former = self.path.clone().into_os_string();
            former.push(".1");
            fs::rename(&self.path, former)?;
            *self = Self::open(&self.path)?;
        }
        self.bytes += line.len() as u64;
        self.file.write_all(line)
    }
}

/// Writes whole lines to the file, if there is one.
pub(super) struct Record;

impl Write for Record {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut file = FILE.lock().unwrap_or_else(PoisonError::into_inner);
        file.as_mut().map_or(Ok(()), |file| file.write(line))?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_record_goes_on_in_a_new_file() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("audit.log");
        let mut file = AuditFile::open(&path).expect("a file");
        file.write(b"one\n").expect("written");
        file.bytes = MAX_BYTES + 1;
        file.write(b"two\n").expect("written");
        assert_eq!(fs::read(&path).expect("a file"), b"two\n");
        assert_eq!(fs::read(directory.path().join("audit.log.1")).expect("a file"), b"one\n");
    }
}
