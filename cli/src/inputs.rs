//! The files that a job takes along from this machine.

pub(crate) mod folder;
mod ignore_rules;
pub(crate) mod store;
pub(crate) mod upload;

use std::io;
use std::path::{Path, PathBuf};

use self::folder::Folder;
use self::upload::Upload;
use crate::failure::Failure;

/// The uploads of `--upload` and `--dir`, and notes about what the latter leave out.
pub(crate) fn of_flags(
    files: &[PathBuf],
    folders: &[PathBuf],
) -> Result<(Vec<Upload>, Vec<String>), Failure> {
    let one = |path: &PathBuf| Upload::of_flag(path).map_err(|error| unsent(path, &error));
    let mut uploads = files.iter().map(one).collect::<Result<Vec<_>, _>>()?;
    let mut omissions = Vec::new();
    // Later uploads are unpacked over earlier ones.
    for (position, path) in folders.iter().enumerate().rev() {
        let name = path.file_name().filter(|_| position > 0).unwrap_or_default();
        let mut folder =
            Folder::checkout(path, name.as_ref()).map_err(|error| unsent(path, &error))?;
        let mut notes = folder.combine_with(|path| uploads.iter().any(|upload| upload.is_at(path)));
        notes
            .extend(folder.note_on_replaced(|path| uploads.iter().find_map(|it| it.open_at(path))));
        omissions.extend(notes.iter().map(|note| format!("--dir {} {note}", path.display())));
        uploads.insert(0, Upload::of_folder(&folder).map_err(|error| unsent(path, &error))?);
    }
    Ok((uploads, omissions))
}

fn unsent(path: &Path, error: &io::Error) -> Failure {
    Failure::Usage(format!("cannot send {}: {error}", path.display()))
}
