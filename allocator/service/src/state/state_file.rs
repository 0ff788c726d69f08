//! Small files of the state directory that no decision depends on. A missing or damaged one counts as empty.

use serde::{Serialize, de::DeserializeOwned};
use std::{
    fs::{self, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
};
use tokio::task::spawn_blocking;

pub fn read<T: DeserializeOwned>(path: &Path) -> Option<T> {
    serde_json::from_slice(&fs::read(path).ok()?).ok()
}

/// Readers get the old content or the new one.
pub fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let new = path.with_extension("new");
    let mut file =
        OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
    file.write_all(content)?;
    fs::rename(new, path)
}

/// As JSON. The error names the file.
pub async fn write(path: &Path, value: &impl Serialize) -> Result<(), String> {
    let (target, json) = (path.to_owned(), serde_json::to_vec(value));
    let written = spawn_blocking(move || replace(&target, &json?)).await;
    let written = written.unwrap_or_else(|error| Err(error.into()));
    written.map_err(|error| format!("cannot write {}: {error}", path.display()))
}
