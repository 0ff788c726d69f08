//! `--requirements`: the files that say which Python packages a task needs.

use std::io;
use std::path::{Component, Path, PathBuf};

use headroom_proto::v1::Requirements;

use crate::failure::Failure;
use crate::inputs::upload::Upload;

/// Also uploads the file, which Git may ignore. `folder`: that of the first `--dir`.
pub(super) fn describe(
    file: &Path,
    folder: Option<&PathBuf>,
    uploads: &mut Vec<Upload>,
) -> Result<Requirements, Failure> {
    let unusable = |error| Failure::Usage(format!("cannot send {}: {error}", file.display()));
    if file.is_dir() {
        return Err(unusable(io::Error::other("name its requirements.txt or uv.lock")));
    }
    let name = Path::new(file.file_name().unwrap_or_default());
    let parent = std::path::absolute(file).and_then(|it| it.with_file_name(".").canonicalize());
    let parent = parent.map_err(unusable)?;
    let root = folder.map_or(Path::new("."), |it| it);
    let inner =
        root.canonicalize().ok().and_then(|root| Some(parent.strip_prefix(root).ok()?.join(name)));
    let in_sandbox: PathBuf = inner
        .as_deref()
        .unwrap_or(name)
        .components()
        .filter(|it| *it != Component::CurDir)
        .collect();
    let project = (name == "uv.lock").then_some(Path::new("pyproject.toml"));
    for name in [name].into_iter().chain(project) {
        let target = in_sandbox.with_file_name(name).to_string_lossy().into_owned();
        if !uploads.iter().any(|upload| upload.is_file_at(&target)) {
            uploads.push(Upload::named(&parent.join(name), target).map_err(unusable)?);
        }
    }
    Ok(Requirements { file: in_sandbox.to_string_lossy().into_owned(), ..Requirements::default() })
}
