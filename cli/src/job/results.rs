//! Copies one result of a task to this machine.

use std::path::{Component, Path, PathBuf};
use std::{fs, io};

use crate::client::Client;
use crate::cp;
use crate::failure::Failure;

/// A path that stays inside a sandbox, and inside the folder that it is copied to.
pub(crate) fn sandbox_path(text: &str) -> Result<String, String> {
    let path: PathBuf =
        Path::new(text).components().filter(|step| *step != Component::CurDir).collect();
    let is_inside = path.components().all(|step| matches!(step, Component::Normal(_)));
    match path.to_str().filter(|path| is_inside && !path.is_empty()) {
        Some(path) => Ok(path.to_owned()),
        None => Err("name a file or folder relative to the task's working directory, without `..`"
            .to_owned()),
    }
}

/// The name for what an unsuccessful task has left at the path of a result.
pub(crate) fn partial(path: &Path) -> PathBuf {
    path.with_added_extension("partial")
}

/// Copies `path` of a task's sandbox. Nothing changes at `target` before all has arrived. A folder there is merged.
pub(crate) async fn copy(
    client: &Client,
    task: (&str, &str),
    path: &str,
    target: &Path,
) -> Result<(), Failure> {
    let unwritable = |source| Failure::Io { action: "cannot write it", source };
    // A folder may be on another file system than its parent.
    let beside =
        Path::new(".").join(target.parent().filter(|_| !target.is_dir()).unwrap_or(target));
    fs::create_dir_all(&beside).map_err(unwritable)?;
    let staging = tempfile::Builder::new()
        .prefix(".headroom-fetch-")
        .tempdir_in(beside)
        .map_err(unwritable)?;
    cp::fetch(client, task, path, &staging.path().to_string_lossy()).await?;
    merge(&staging.path().join(Path::new(path).file_name().unwrap_or_default()), target)
        .map_err(unwritable)
}

fn merge(from: &Path, to: &Path) -> io::Result<()> {
    if !(to.is_dir() && fs::symlink_metadata(from)?.is_dir()) {
        return fs::rename(from, to);
    }
    fs::read_dir(from)?.try_for_each(|entry| {
        let name = entry?.file_name();
        let to = to.join(&name);
        // An earlier result may have put it there, to lead anywhere.
        if to.is_symlink() {
            fs::remove_file(&to)?;
        }
        merge(&from.join(name), &to)
    })
}
