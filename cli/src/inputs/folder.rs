//! Folders of this machine: those that are sent to a task, and those without which a program does not work.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Component, Path, PathBuf};

use headroom_archive::Listing;

use super::ignore_rules::{IgnoreRules, is_repository, naming, tracked_despite_rules};

/// The archive's name in the sandbox.
pub(super) const ARCHIVE: &str = ".headroom-folder.tar";
/// Nobody misses these.
const NOT_REPORTED: [&str; 2] = [".git", "__pycache__"];
/// Maximum number of paths in a note.
const MAX_NAMED: usize = 8;

/// Such as the copy of a replaced file, which Git's rules for that file no longer match.
fn is_headrooms(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.as_bytes().starts_with(b".headroom-"))
}

/// The part of a folder that is sent. Sockets and the like stay here.
#[derive(Debug)]
pub(super) struct Folder {
    pub(super) root: PathBuf,
    /// Where the task finds it. Empty: it is the sandbox itself.
    pub(super) name: PathBuf,
    /// By relative path, the root's own empty one included.
    entries: BTreeMap<PathBuf, Metadata>,
    /// What [`Self::combine_with`] has found that the task lacks, by its path in the sandbox.
    pub(super) left_out: Vec<PathBuf>,
}

impl Folder {
    pub(super) fn whole(root: &Path, name: &Path) -> io::Result<Self> {
        Self::walk(&root.join(".").canonicalize()?, name, None)
    }

    /// What a checkout of the folder would have, and new files.
    pub(super) fn checkout(root: &Path, name: &Path) -> io::Result<Self> {
        let root = root.join(".").canonicalize()?;
        let mut folder = Self::walk(&root, name, Some(IgnoreRules::above(&root)?))?;
        let dirs = folder.entries.iter().filter(|(_, it)| it.is_dir()).map(|(path, _)| path);
        let tops = dirs.filter(|dir| dir.parent().is_none() || is_repository(&root.join(dir)));
        let tracked: Vec<_> = tops
            .flat_map(|top| {
                tracked_despite_rules(&root.join(top)).into_iter().map(|it| top.join(it))
            })
            .collect();
        for path in tracked.iter().filter(|path| is_submodule(&root, path)) {
            let inner = Self::checkout(&root.join(path), name)?.entries.into_iter().skip(1);
            folder.entries.extend(inner.map(|(below, metadata)| (path.join(below), metadata)));
        }
        for path in tracked.iter().flat_map(|path| path.ancestors()) {
            if let Ok(metadata) = fs::symlink_metadata(root.join(path)) {
                folder.entries.entry(path.to_owned()).or_insert(metadata);
            }
        }
        Ok(folder)
    }

    fn walk(root: &Path, name: &Path, rules: Option<IgnoreRules>) -> io::Result<Self> {
        let mut entries = BTreeMap::from([(PathBuf::new(), root.metadata()?)]);
        let mut unlisted = vec![(PathBuf::new(), rules)];
        while let Some((relative, rules)) = unlisted.pop() {
            let dir = root.join(&relative);
            let is_nested = relative.parent().is_some() && is_repository(&dir);
            let rules = rules.map(|outer| match is_nested {
                true => IgnoreRules::above(&dir)?.enter(&dir),
                false => outer.enter(&dir),
            });
            let rules = rules.transpose()?;
            for entry in fs::read_dir(&dir).map_err(naming(&dir))? {
                let entry = entry.map_err(naming(&dir))?;
                let path = entry.path();
                let kind = entry.file_type().map_err(naming(&path))?;
                let is_left_out = rules.as_ref().is_some_and(|rules| {
                    path.ends_with(".git")
                        || is_headrooms(&path)
                        || rules.ignores(&path, kind.is_dir())
                });
                if is_left_out || !(kind.is_file() || kind.is_dir() || kind.is_symlink()) {
                    continue;
                }
                let inner = relative.join(entry.file_name());
                if kind.is_dir() {
                    unlisted.push((inner.clone(), rules.clone()));
                }
                entries.insert(inner, entry.metadata().map_err(naming(&path))?);
            }
        }
        Ok(Self { root: root.to_owned(), name: name.to_owned(), entries, left_out: Vec::new() })
    }

    pub(super) fn bytes(&self) -> u64 {
        self.entries.values().filter(|metadata| metadata.is_file()).map(Metadata::len).sum()
    }

    /// The virtual environments of Python in it, by their relative paths.
    pub(super) fn virtual_envs(&self) -> impl Iterator<Item = &Path> {
        self.entries
            .keys()
            .filter(|path| path.ends_with("pyvenv.cfg"))
            .filter_map(|path| path.parent())
    }

    /// What is not sent, without what is below a folder that is not.
    fn find_left_out(&self) -> Vec<PathBuf> {
        let mut left_out = Vec::new();
        for (path, _) in self.entries.iter().filter(|(_, metadata)| metadata.is_dir()) {
            let children = fs::read_dir(self.root.join(path)).into_iter().flatten().flatten();
            let children = children.map(|child| path.join(child.file_name()));
            left_out.extend(children.filter(|it| !self.entries.contains_key(it)));
        }
        left_out
    }

    /// Drops the links in whose place other uploads go, and says what the task will lack in spite of those.
    pub(super) fn combine_with(&mut self, is_uploaded: impl Fn(&Path) -> bool) -> Vec<String> {
        self.entries
            .retain(|path, metadata| !metadata.is_symlink() || !is_uploaded(&self.name.join(path)));
        let mut left_out = self.find_left_out();
        self.left_out = left_out.iter().map(|path| self.name.join(path)).collect();
        let mut links = Vec::new();
        for (path, metadata) in &self.entries {
            if metadata.is_symlink()
                && let Ok(target) = fs::read_link(self.root.join(path))
                && leads_out(path, &target)
                && !target.strip_prefix(&self.root).is_ok_and(|it| self.entries.contains_key(it))
            {
                links.push(format!("{} -> {}", path.display(), target.display()));
            }
        }
        left_out.retain(|path| {
            !NOT_REPORTED.iter().any(|name| path.ends_with(name))
                && !is_headrooms(path)
                && !is_uploaded(&self.name.join(path))
        });
        left_out.sort();
        let shown = |path: &PathBuf| {
            format!("{}{}", path.display(), if self.root.join(path).is_dir() { "/" } else { "" })
        };
        let notes = [
            ("leaves out", left_out.iter().map(shown).collect()),
            ("has links that lead out of it:", links),
        ];
        let notes = notes.into_iter().filter(|(_, paths)| !paths.is_empty());
        let here = std::env::current_dir().unwrap_or_default();
        let source = self.root.strip_prefix(here).unwrap_or(&self.root).join("PATH");
        let upload = format!("{}:{}", source.display(), self.name.join("PATH").display());
        notes
            .map(|(what, paths)| format!("{what} {}; --upload {upload} sends one", list(&paths)))
            .collect()
    }

    /// Names the files in whose place the task finds others. `open_upload`: what is unpacked later at a path.
    pub(super) fn note_on_replaced(
        &self,
        open_upload: impl Fn(&Path) -> Option<File>,
    ) -> Option<String> {
        let mut replaced = Vec::new();
        for (path, own) in self.entries.iter().filter(|(_, metadata)| metadata.is_file()) {
            let other = open_upload(&self.name.join(path)).and_then(|file| file.metadata().ok());
            if other.is_some_and(|other| other.dev() != own.dev() || other.ino() != own.ino()) {
                replaced.push(path.display().to_string());
            }
        }
        (!replaced.is_empty())
            .then(|| format!("has files that another upload replaces: {}", list(&replaced)))
    }

    pub(super) fn listing(&self) -> io::Result<Listing> {
        Ok(Listing::of_input(&self.root, &self.name, self.entries.keys())?)
    }
}

fn is_submodule(root: &Path, tracked: &Path) -> bool {
    let path = root.join(tracked);
    path != root && !path.is_symlink() && is_repository(&path)
}

fn leads_out(link: &Path, target: &Path) -> bool {
    let climbs = target.components().take_while(|step| *step == Component::ParentDir).count();
    target.is_absolute() || climbs >= link.components().count()
}

fn list(paths: &[String]) -> String {
    match paths.split_at(paths.len().min(MAX_NAMED)) {
        (named, []) => named.join(", "),
        (named, others) => format!("{} and {} more", named.join(", "), others.len()),
    }
}

/// The absolute path of a command's program that works only where it is: in a virtual environment of
/// Python, or below `node_modules`.
pub(crate) fn in_its_tree(word: &str) -> Option<String> {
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
        headroom_test_support::needs!(Git);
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
        Folder::checkout(dir.path(), Path::new(""))
            .and_then(|folder| folder.listing()?.pack(&mut packed))
            .expect("packed");
        io::Seek::rewind(&mut packed).expect("a file");
        let mut archive = tar::Archive::new(packed);
        let names = archive
            .entries()
            .expect("entries")
            .map(|entry| entry.expect("an entry").path().expect("a path").display().to_string());
        let names: Vec<_> = names.map(|name| name.trim_end_matches('/').to_owned()).collect();
        assert_eq!(names, [".gitignore", "main", "src", "src/a.c"]);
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
