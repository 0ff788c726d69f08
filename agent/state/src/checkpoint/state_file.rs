//! Small JSON documents, replaced as a whole or not at all.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::ops::RangeInclusive;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{CheckpointError, format};

/// No document is bigger unless its owner says so; what is, is damaged.
const MAX_DOCUMENT_BYTES: u64 = 4 << 20;
/// Documents may hold a task's environment, so only the agent's user reads them.
pub const MODE: u32 = 0o600;

/// Writes `value` to `path` so that a crash leaves the old or the new document, never half of one.
pub fn save<T: Serialize>(path: &Path, value: &T) -> Result<(), CheckpointError> {
    save_bytes(path, &readable(path, value)?)
}

/// The document for `path`, indented for people.
pub fn readable<T: Serialize>(path: &Path, value: &T) -> Result<Vec<u8>, CheckpointError> {
    serde_json::to_vec_pretty(value).map(format::with_format).map_err(|e| no_json(path, &e))
}

/// As [`save`], for many metrics that nobody reads: without white space, and refused above `max_bytes`, so that
/// it can be read again.
pub fn save_compact<T: Serialize>(
    path: &Path,
    value: &T,
    max_bytes: u64,
) -> Result<(), CheckpointError> {
    let json = format::with_format(serde_json::to_vec(value).map_err(|e| no_json(path, &e))?);
    if json.len() as u64 > max_bytes {
        let (path, bytes) = (path.to_owned(), json.len() as u64);
        return Err(CheckpointError::TooBig { path, bytes, max_bytes });
    }
    save_bytes(path, &json)
}

/// As [`save`], without waiting for the disk: a power cut may take the change back, or leave a damaged document.
pub fn save_volatile<T: Serialize>(path: &Path, value: &T) -> Result<(), CheckpointError> {
    let json = serde_json::to_vec(value).map_err(|e| no_json(path, &e))?;
    save_bytes_volatile(path, &format::with_format(json))
}

/// Writes `value` over a file that has room for it and at most `max_bytes`, with one call. That takes no new
/// file and no space. Returns whether it is done.
pub fn overwrite<T: Serialize>(path: &Path, value: &T, max_bytes: usize) -> bool {
    let json = serde_json::to_vec(value).map(format::with_format);
    json.is_ok_and(|json| write_over(path, &json, json.len()..=max_bytes))
}

/// Writes over a file whose length is one of `lengths`, before and after.
pub fn write_over(path: &Path, json: &[u8], lengths: RangeInclusive<usize>) -> bool {
    let write = || {
        let mut file = OpenOptions::new().write(true).open(path).ok()?;
        let length = usize::try_from(file.metadata().ok()?.len()).ok()?;
        (lengths.contains(&length) && lengths.contains(&json.len())).then_some(())?;
        // JSON may end with spaces.
        file.write_all(&[json, &b" ".repeat(length.saturating_sub(json.len()))].concat()).ok()
    };
    write().is_some()
}

/// As [`save_volatile`], for bytes that are no JSON.
pub fn save_bytes_volatile(path: &Path, bytes: &[u8]) -> Result<(), CheckpointError> {
    replace(path, |new| open_new(new)?.write_all(bytes))
}

fn no_json(path: &Path, fault: &serde_json::Error) -> CheckpointError {
    CheckpointError::damaged(path, format!("it cannot be written as JSON: {fault}"))
}

/// As [`save`], for bytes that are no JSON.
pub fn save_bytes(path: &Path, bytes: &[u8]) -> Result<(), CheckpointError> {
    replace(path, |new| write_synced(new, bytes))?;
    let dir = path.parent().unwrap_or(Path::new("."));
    // Until the directory is synced a power cut can undo the rename.
    sync(dir).map_err(|e| CheckpointError::io(dir, "sync", e))
}

pub fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Has `write` make a new file, and puts it in the place of the document.
fn replace(
    path: &Path,
    write: impl FnOnce(&Path) -> io::Result<()>,
) -> Result<(), CheckpointError> {
    let new = beside(path, "new");
    let written = write(&new)
        .map_err(|e| CheckpointError::io(&new, "write", e))
        .and_then(|()| fs::rename(&new, path).map_err(|e| CheckpointError::io(path, "replace", e)));
    if written.is_err() {
        // Half a file must not hold the space that is missing.
        let _ = fs::remove_file(&new);
    }
    written
}

/// Reads a document; `None` if there is none.
pub fn load<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, CheckpointError> {
    load_up_to(path, MAX_DOCUMENT_BYTES)
}

fn load_up_to<T: DeserializeOwned>(
    path: &Path,
    max_bytes: u64,
) -> Result<Option<T>, CheckpointError> {
    let Some(json) = read(path, max_bytes)? else { return Ok(None) };
    format::check(path, &json)?;
    let damaged = |error: serde_json::Error| CheckpointError::damaged(path, error.to_string());
    serde_json::from_slice(&json).map(Some).map_err(damaged)
}

/// Checks that a document is whole and of a format that this agent knows. A missing one is.
pub fn examine(path: &Path) -> Result<(), CheckpointError> {
    match read(path, MAX_DOCUMENT_BYTES)? {
        Some(json) => format::check(path, &json),
        None => Ok(()),
    }
}

fn read(path: &Path, max_bytes: u64) -> Result<Option<Vec<u8>>, CheckpointError> {
    // Room for most documents: a buffer that grows takes a call for each doubling.
    let mut json = Vec::with_capacity(16 << 10);
    let read = File::open(path).and_then(|file| {
        // One byte more than allowed tells a document that is too big.
        file.take(max_bytes + 1).read_to_end(&mut json)
    });
    match read {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(CheckpointError::io(path, "read", e)),
        Ok(_) => {}
    }
    if json.len() as u64 > max_bytes {
        return Err(CheckpointError::damaged(path, format!("it is bigger than {max_bytes} bytes")));
    }
    Ok(Some(json))
}

/// As [`load`], but a damaged document is renamed to `<name>.bad` and its reason returned.
pub fn load_or_quarantine<T: DeserializeOwned>(
    path: &Path,
) -> Result<Result<Option<T>, String>, CheckpointError> {
    load_or_quarantine_up_to(path, MAX_DOCUMENT_BYTES)
}

/// As [`load_or_quarantine`], for larger documents.
pub fn load_or_quarantine_up_to<T: DeserializeOwned>(
    path: &Path,
    max_bytes: u64,
) -> Result<Result<Option<T>, String>, CheckpointError> {
    match load_up_to(path, max_bytes) {
        Ok(value) => Ok(Ok(value)),
        Err(CheckpointError::Damaged { reason, .. }) => {
            let bad = beside(path, "bad");
            fs::rename(path, &bad).map_err(|e| CheckpointError::io(path, "quarantine", e))?;
            Ok(Err(reason))
        }
        Err(e) => Err(e),
    }
}

/// Reads a document of one container. One that can't be read or understood is renamed to `<name>.bad`
/// if that is possible, and the reason returned. The agent starts only if no task needs it
/// (`agent/runtime/inspection`).
pub fn load_or_set_aside<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, String> {
    load(path).map_err(|error| match fs::rename(path, beside(path, "bad")) {
        Ok(()) => error.to_string(),
        Err(stays) => format!("{error}; it stays there: {stays}"),
    })
}

fn beside(path: &Path, extension: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".");
    name.push(extension);
    PathBuf::from(name)
}

fn open_new(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create(true).truncate(true).mode(MODE).open(path)
}

fn write_synced(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = open_new(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_comes_back_and_a_damaged_one_is_set_aside() {
        let dir = tempfile::tempdir().expect("temp dir");
        let path = dir.path().join("a.json");
        assert_eq!(load::<Vec<u32>>(&path).expect("none"), None);
        save(&path, &vec![1, 2]).expect("save");
        save(&path, &vec![3]).expect("replace");
        assert_eq!(load::<Vec<u32>>(&path).expect("load"), Some(vec![3]));
        assert!(!dir.path().join("a.json.new").exists());

        fs::write(&path, "[1, 2").expect("damage");
        let error = load::<Vec<u32>>(&path).expect_err("damaged");
        assert!(error.to_string().contains("a.json is damaged"), "{error}");
        let reason = load_or_quarantine::<Vec<u32>>(&path).expect("quarantine").expect_err("bad");
        assert!(reason.contains("EOF"), "{reason}");
        assert!(dir.path().join("a.json.bad").exists() && !path.exists());
    }

    /// F11: the agent did not start.
    #[test]
    fn a_directory_in_place_of_a_document_is_set_aside() {
        let dir = tempfile::tempdir().expect("temp dir");
        let path = dir.path().join("a.json");
        fs::create_dir(&path).expect("a directory");
        let reason = load_or_set_aside::<u32>(&path).expect_err("unreadable");
        assert!(reason.contains("a.json"), "{reason}");
        assert_eq!(load_or_set_aside::<u32>(&path), Ok(None));
    }

    #[test]
    fn a_full_file_system_is_recognised() {
        // /dev/full answers every write with ENOSPC.
        let error = File::create("/dev/full").and_then(|mut f| f.write_all(b"x"));
        let error = CheckpointError::io(Path::new("/s/x"), "write", error.expect_err("full"));
        assert!(matches!(error, CheckpointError::Full { .. }), "{error}");
    }
}
