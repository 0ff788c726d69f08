//! Reads a file in JSON as people save it: with a byte order mark or without, in UTF-8 or UTF-16.

use serde::de::DeserializeOwned;
use std::{
    fs::{self, File},
    io::{self, Read as _},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};
use thiserror::Error;
use tracing::warn;

/// Maximum size of a file, in bytes.
const MAX_FILE_BYTES: u64 = 16 << 20;
const WAY: &str = "docs/concepts/access-control.md shows the form";

/// Why a file of Mesos can't be used.
#[derive(Debug, Error)]
pub enum FileProblem {
    #[error("cannot read {}: {source}; name another file, or leave the setting out", path.display())]
    Unreadable { path: PathBuf, source: io::Error },
    #[error("{} is larger than {MAX_FILE_BYTES} bytes; name the right file", .0.display())]
    TooLarge(PathBuf),
    #[error("{} is no text in UTF-8 or UTF-16; save it as UTF-8", .0.display())]
    NoText(PathBuf),
    #[error("{}:{line}:{column}: {message}", path.display())]
    Wrong { path: PathBuf, line: usize, column: usize, message: String },
    #[error("{}: {message}", path.display())]
    Value { path: PathBuf, message: String },
}

/// By which a changed file is known: its inode, time and size.
pub(super) type Stamp = (u64, i64, i64, u64);

pub(super) fn stamp(path: &Path) -> Option<Stamp> {
    let about = fs::metadata(path).ok()?;
    Some((about.ino(), about.mtime(), about.mtime_nsec(), about.len()))
}

/// Mesos warns of this, too.
pub(super) fn warn_of_readers(path: &Path) {
    if fs::metadata(path).is_ok_and(|about| about.mode() & 0o004 != 0) {
        let path = path.display();
        warn!("every user of this machine can read the secrets in {path}: chmod o-r {path}");
    }
}

/// What a file says. `None`: it is empty.
pub(super) fn read<W: DeserializeOwned, T>(
    path: &Path,
    convert: impl FnOnce(W) -> Result<T, String>,
) -> Result<Option<T>, FileProblem> {
    let text = text(path)?;
    if text.trim().is_empty() {
        return Ok(None);
    }
    let written = serde_json::from_str(&text).map_err(|error| {
        let at = format!(" at line {} column {}", error.line(), error.column());
        let words = error.to_string();
        let message = words.strip_suffix(&at).unwrap_or(&words);
        // The rules' own messages say what to write.
        let way = if error.is_data() { String::new() } else { format!("; {WAY}") };
        let (line, column, path) = (error.line(), error.column(), path.to_owned());
        FileProblem::Wrong { path, line, column, message: format!("{message}{way}") }
    })?;
    let value = |message| FileProblem::Value { path: path.to_owned(), message };
    convert(written).map(Some).map_err(value)
}

fn text(path: &Path) -> Result<String, FileProblem> {
    let unreadable = |source| FileProblem::Unreadable { path: path.to_owned(), source };
    let file = File::open(path).map_err(unreadable)?;
    let mut bytes = Vec::new();
    file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes).map_err(unreadable)?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(FileProblem::TooLarge(path.to_owned()));
    }
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(&bytes);
    if is_malformed { Err(FileProblem::NoText(path.to_owned())) } else { Ok(text.into_owned()) }
}
