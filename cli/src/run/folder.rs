//! Folders of this machine: those that are sent to a task, and those without which a program does not work.

use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::path::Path;

use ignore::{Walk, WalkBuilder};

/// The archive's name in the sandbox.
pub(super) const ARCHIVE: &str = ".headroom-folder.tar";

/// Packs what a checkout of the folder would have, and new files. Sockets and the like stay here.
pub(super) fn pack(folder: &Path, into: &mut File) -> io::Result<()> {
    let mut archive = tar::Builder::new(BufWriter::new(into));
    archive.follow_symlinks(false);
    for entry in walk(folder) {
        let entry = entry.map_err(io::Error::other)?;
        let Ok(name) = entry.path().strip_prefix(folder) else { continue };
        let kind = entry.file_type();
        let is_known =
            kind.is_some_and(|kind| kind.is_file() || kind.is_dir() || kind.is_symlink());
        if is_known && !name.as_os_str().is_empty() {
            archive.append_path_with_name(entry.path(), name)?;
        }
    }
    archive.into_inner()?.flush()
}

/// The bytes of the files that [`pack`] takes.
pub(super) fn size(folder: &Path) -> io::Result<u64> {
    let sizes = walk(folder)
        .map(|entry| entry?.metadata().map(|it| if it.is_file() { it.len() } else { 0 }));
    sizes.sum::<Result<u64, _>>().map_err(io::Error::other)
}

fn walk(folder: &Path) -> Walk {
    let mut walk = WalkBuilder::new(folder);
    walk.hidden(false).require_git(false).parents(false).ignore(false).git_global(false);
    walk.sort_by_file_name(Ord::cmp).filter_entry(|entry| entry.file_name() != ".git").build()
}

/// The absolute path of a command's program that works only where it is: in a virtual environment of
/// Python, or below `node_modules`.
pub(super) fn in_its_tree(word: &str) -> Option<String> {
    let path = Path::new(word);
    if !word.contains('/') || path.is_absolute() || !path.is_file() {
        return None;
    }
    let environment = path.parent()?.join("../pyvenv.cfg");
    let is_module = path.components().any(|step| step.as_os_str() == "node_modules");
    let place = (environment.is_file() || is_module).then(|| std::path::absolute(path))?;
    Some(place.ok()?.to_string_lossy().into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::symlink;

    #[test]
    fn a_folder_is_packed_without_what_git_ignores() {
        let dir = tempfile::tempdir().expect("a directory");
        for folder in [".git", "src", "target"] {
            fs::create_dir(dir.path().join(folder)).expect("a directory");
        }
        for file in [".git/config", "src/a.c", "src/a.o", "target/a", ".env"] {
            fs::write(dir.path().join(file), "content").expect("a file");
        }
        fs::write(dir.path().join(".gitignore"), "target/\n*.o\n").expect("a file");
        symlink("src/a.c", dir.path().join("main")).expect("a link");
        let mut packed = tempfile::tempfile().expect("a file");
        pack(dir.path(), &mut packed).expect("packed");
        io::Seek::rewind(&mut packed).expect("a file");
        let mut archive = tar::Archive::new(packed);
        let names = archive
            .entries()
            .expect("entries")
            .map(|entry| entry.expect("an entry").path().expect("a path").display().to_string());
        let names: Vec<_> = names.map(|name| name.trim_end_matches('/').to_owned()).collect();
        assert_eq!(names, [".env", ".gitignore", "main", "src", "src/a.c"]);
    }

    #[test]
    fn a_program_of_a_virtual_environment_stays_there() {
        let dir = tempfile::tempdir_in(".").expect("a directory");
        let here = Path::new(dir.path().file_name().expect("a name")).display().to_string();
        fs::create_dir(dir.path().join("bin")).expect("a directory");
        fs::write(dir.path().join("bin/python"), "").expect("a file");
        let word = format!("{here}/bin/python");
        assert_eq!(in_its_tree(&word), None);
        fs::write(dir.path().join("pyvenv.cfg"), "").expect("a file");
        assert!(in_its_tree(&word).is_some_and(|place| place.starts_with('/')));
    }
}
