//! The files that go into one archive.

mod links;
mod presence;
mod snapshot;
mod writer;

pub use snapshot::CopyLimits;
pub(super) use writer::append_link;

use super::{
    error::PackError,
    root::Root,
    selection::{Selection, matches},
    sparse::Extent,
};
use globset::GlobSet;
use nix::{
    dir::Dir,
    fcntl::{OFlag, readlinkat},
    sys::stat::Mode,
};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ffi::{OsStr, OsString},
    fs::{File, Metadata},
    io,
    os::unix::{ffi::OsStrExt as _, fs::MetadataExt as _},
    path::{Component, Path, PathBuf},
    sync::OnceLock,
};

/// In an archive that a node sends to the store.
const MAX_SNAPSHOT_FILES: usize = 100_000;
/// In any other archive. A glob is compared with at most as many paths.
const MAX_LISTED_PATHS: usize = 2_000_000;
const MAX_DEPTH: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    /// A result or checkpoint. It outlives its sandbox, so it has the content behind links into the rest of that.
    Result,
    Input,
    /// For `headroom cp`. It has neither hard links nor holes, because its reader may take single files from it.
    Copy,
}

#[derive(Debug)]
enum Content {
    Directory,
    Link(PathBuf),
    /// It is opened when it is packed.
    File,
    /// A running task can replace it, but must not change it.
    HeldFile(File),
    /// A private copy.
    CopiedFile(File),
}

#[derive(Debug)]
struct Entry {
    /// Relative to the root, and without links.
    source: PathBuf,
    metadata: Metadata,
    content: Content,
    /// Of a sparse file, once it has been packed.
    extents: OnceLock<Vec<Extent>>,
}

/// Equal for two names of one file, until that changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct FileState {
    device: u64,
    inode: u64,
    owner: u32,
    mode: u32,
    bytes: u64,
    modified: (i64, i64),
}

impl FileState {
    fn of(metadata: &Metadata) -> Self {
        Self {
            device: metadata.dev(),
            inode: metadata.ino(),
            owner: metadata.uid(),
            mode: metadata.mode(),
            bytes: metadata.len(),
            modified: (metadata.mtime(), metadata.mtime_nsec()),
        }
    }
}

/// What becomes of a link that a [`Selection`] itself names.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NamedLink {
    Followed,
    Kept,
}

struct Search {
    set: GlobSet,
    depth: usize,
    links: NamedLink,
}

#[derive(Debug)]
pub struct Listing {
    root: Root,
    purpose: Purpose,
    /// By their paths in the archive.
    entries: BTreeMap<PathBuf, Box<Entry>>,
    /// The source of each file or directory that was added as a whole, with its path in the archive.
    trees: BTreeMap<PathBuf, PathBuf>,
    /// The links whose targets have not been examined yet.
    new_links: VecDeque<PathBuf>,
    /// The links whose targets the archive lacks.
    broken_links: Vec<PathBuf>,
    linked_sources: BTreeSet<PathBuf>,
    visited: usize,
}

impl Listing {
    fn new(root: &Root, purpose: Purpose) -> Self {
        Self {
            root: root.clone(),
            purpose,
            entries: BTreeMap::new(),
            trees: BTreeMap::new(),
            new_links: VecDeque::new(),
            broken_links: Vec::new(),
            linked_sources: BTreeSet::new(),
            visited: 0,
        }
    }

    /// These relative paths of a folder of this machine, which is called `name` in the archive.
    ///
    /// # Errors
    /// A file cannot be read, or there are too many.
    pub fn of_input<'a>(
        folder: &Path,
        name: &Path,
        paths: impl Iterator<Item = &'a PathBuf>,
    ) -> Result<Self, PackError> {
        let (root, source) = Root::around(folder).map_err(PackError::reading(folder))?;
        let mut listing = Self::new(&root, Purpose::Input);
        for path in paths {
            listing.add_entry(&source.join(path), &name.join(path))?;
        }
        listing.trees.insert(source, name.to_owned());
        listing.with_links_resolved()
    }

    /// A file or folder of this machine, for `headroom cp`.
    ///
    /// # Errors
    /// A file cannot be read, or there are too many.
    pub fn of_local_copy(path: &Path, name: &Path) -> Result<Self, PackError> {
        let (root, source) = Root::around(path).map_err(PackError::reading(path))?;
        Self::of_copy(&root, &source, name)
    }

    pub fn of_copy(root: &Root, path: &Path, name: &Path) -> Result<Self, PackError> {
        let mut listing = Self::new(root, Purpose::Copy);
        let source = listing.source_of(path, NamedLink::Followed)?;
        listing.add_tree(&source, name)?;
        listing.with_links_resolved()
    }

    pub fn of_result(root: &Root, output: &Selection) -> Result<Self, PackError> {
        let mut listing = Self::new(root, Purpose::Result);
        listing.add_selection(output, NamedLink::Followed)?;
        listing.with_links_resolved()
    }

    /// It has `carried` only if something is in `directory`.
    pub fn of_checkpoint(
        root: &Root,
        directory: &str,
        carried: &[Selection],
    ) -> Result<Self, PackError> {
        let mut listing = Self::new(root, Purpose::Result);
        let selection = Selection { path: directory.to_owned(), glob: String::new() };
        listing.add_selection(&selection, NamedLink::Followed)?;
        if listing.entries.values().next().is_some_and(|top| !top.metadata.is_dir()) {
            return Err(PackError::NoDirectory(directory.into()));
        }
        if listing.len() > 1 {
            for output in carried {
                // Such as `best -> state/model`, which has to follow the next attempt's model.
                match listing.add_selection(output, NamedLink::Kept) {
                    // What is outside of the sandbox is not lost with it.
                    Err(PackError::Outside(path)) => listing.broken_links.push(path),
                    added => added?,
                }
            }
        }
        listing.with_links_resolved()
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Relative to the root.
    pub fn source_directories(&self) -> impl Iterator<Item = &Path> {
        self.entries.values().filter(|it| it.metadata.is_dir()).map(|it| it.source.as_path())
    }

    pub fn retain(&mut self, is_kept: impl Fn(&Path) -> bool) {
        self.entries.retain(|path, _| is_kept(path));
    }

    /// Makes the archive's paths relative to `directory`, which has all of them.
    pub fn strip_prefix(&mut self, directory: &Path) {
        for (path, entry) in std::mem::take(&mut self.entries) {
            self.entries.insert(path.strip_prefix(directory).unwrap_or(&path).to_owned(), entry);
        }
    }

    fn add_selection(&mut self, selection: &Selection, links: NamedLink) -> Result<(), PackError> {
        if let Some((base, set)) = selection.pattern() {
            let source = self.source_of(&base, NamedLink::Followed)?;
            let search = Search { set, depth: selection.glob_depth(), links };
            return self.search(&source, &base, &search);
        }
        let steps = Path::new(&selection.path).components();
        let path: PathBuf = steps.filter(|step| *step != Component::CurDir).collect();
        let source = self.source_of(&path, links)?;
        self.add_tree(&source, &path)
    }

    fn source_of(&mut self, path: &Path, links: NamedLink) -> Result<PathBuf, PackError> {
        let is_plain = |step| matches!(step, Component::Normal(_) | Component::CurDir);
        let resolved = self.root.resolve(Path::new(""), path, |_| links == NamedLink::Kept);
        match resolved {
            Some(resolved) if path.components().all(is_plain) => {
                if !resolved.links.is_empty() {
                    self.linked_sources.extend(resolved.links);
                    self.linked_sources.insert(resolved.path.clone());
                }
                Ok(resolved.path)
            }
            _ => Err(PackError::Outside(path.to_owned())),
        }
    }

    /// Adds what matches at or below `path`.
    fn search(&mut self, source: &Path, path: &Path, search: &Search) -> Result<(), PackError> {
        let Some((found, metadata)) = self.open_counted(source, path)? else { return Ok(()) };
        if !matches(&search.set, path) {
            if metadata.is_dir() && path.iter().count() < search.depth && self.root.may_read(&found)
            {
                for name in names_in(&found).map_err(PackError::reading(path))? {
                    self.search(&source.join(&name), &path.join(&name), search)?;
                }
            }
        } else if !metadata.is_symlink() || search.links == NamedLink::Kept {
            self.add_tree(source, path)?;
        } else {
            let is_added = match self.source_of(source, NamedLink::Followed) {
                Ok(target) => self.add_link_target(source, &target, path)?,
                Err(_) => false,
            };
            if !is_added {
                self.broken_links.push(path.to_owned());
            }
        }
        Ok(())
    }

    fn add_tree(&mut self, source: &Path, path: &Path) -> Result<(), PackError> {
        // An output may be inside the checkpoint directory.
        if path.ancestors().any(|above| self.entries.contains_key(above)) {
            return Ok(());
        }
        self.add_recursively(source, path)?;
        self.trees.entry(source.to_owned()).or_insert_with(|| path.to_owned());
        Ok(())
    }

    fn add_recursively(&mut self, source: &Path, path: &Path) -> Result<(), PackError> {
        let Some(directory) = self.add_entry(source, path)? else { return Ok(()) };
        let names = names_in(&directory).map_err(PackError::reading(path))?;
        drop(directory);
        names.iter().try_for_each(|name| self.add_recursively(&source.join(name), &path.join(name)))
    }

    /// Leaves out sockets, pipes and devices. Returns a directory that is new in the archive.
    fn add_entry(&mut self, source: &Path, path: &Path) -> Result<Option<File>, PackError> {
        let Some((found, metadata)) = self.open_counted(source, path)? else { return Ok(None) };
        let content = if self.entries.contains_key(path) {
            return Ok(None);
        } else if metadata.is_dir() {
            Content::Directory
        } else if metadata.is_file() {
            Content::File
        } else if metadata.is_symlink() && self.paths_below(path).next().is_none() {
            let target = readlinkat(&found, "").map_err(io::Error::from);
            self.new_links.push_back(path.to_owned());
            Content::Link(target.map_err(PackError::reading(path))?.into())
        } else {
            return Ok(None);
        };
        if !self.root.may_read(&found) {
            return Err(PackError::Foreign(path.to_owned()));
        }
        let directory = metadata.is_dir().then_some(found);
        let entry =
            Entry { source: source.to_owned(), metadata, content, extents: OnceLock::new() };
        self.entries.insert(path.to_owned(), Box::new(entry));
        Ok(directory)
    }

    /// With `top` itself.
    fn paths_below(&self, top: &Path) -> impl Iterator<Item = &PathBuf> {
        let later = self.entries.range(top.to_owned()..).map(|(path, _)| path);
        later.take_while(move |path| path.starts_with(top))
    }

    fn open_counted(
        &mut self,
        source: &Path,
        path: &Path,
    ) -> Result<Option<(File, Metadata)>, PackError> {
        let files = if self.root.is_privileged { MAX_SNAPSHOT_FILES } else { MAX_LISTED_PATHS };
        self.visited += 1;
        if self.visited > MAX_LISTED_PATHS || self.len() >= files || path.iter().count() > MAX_DEPTH
        {
            return Err(PackError::TooMany {
                path: path.iter().take(1).collect(),
                files,
                levels: MAX_DEPTH,
            });
        }
        let Some(found) = self.root.find(source).map_err(PackError::reading(path))? else {
            return Ok(None);
        };
        let metadata = found.metadata().map_err(PackError::reading(path))?;
        Ok(Some((found, metadata)))
    }
}

/// Sorted. It stops behind the bound, which the caller then meets.
fn names_in(directory: &File) -> io::Result<Vec<OsString>> {
    let mut names = Vec::new();
    for entry in Dir::openat(directory, ".", OFlag::O_DIRECTORY | OFlag::O_CLOEXEC, Mode::empty())?
    {
        let name = OsStr::from_bytes(entry?.file_name().to_bytes()).to_owned();
        if name != "." && name != ".." {
            names.push(name);
        }
        if names.len() > MAX_LISTED_PATHS {
            break;
        }
    }
    names.sort_unstable();
    Ok(names)
}
