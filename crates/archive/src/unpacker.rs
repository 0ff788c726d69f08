//! Unpacks tar archives into a folder and never out of it, with the rights of the folder's user.

use super::Modified;
use headroom_linux::removal::remove_tree;
use std::{
    collections::BTreeMap,
    error::Error as _,
    fs::{self, Permissions},
    io::{self, Read},
    iter::successors,
    os::unix::fs::PermissionsExt as _,
    path::{Component, Path, PathBuf},
};

const OWNER_RWX: u32 = 0o700;

/// Folders stay writable until [`Self::restore_modes`], because only root could fill a read-only one.
#[derive(Debug)]
pub struct Unpacker {
    folder: PathBuf,
    /// Whether a directory can take the place of a file, and the reverse.
    replaces_any_type: bool,
    read_only: BTreeMap<PathBuf, Permissions>,
    /// They are set last, because each new entry changes the time of its folder.
    folder_times: BTreeMap<PathBuf, Modified>,
}

impl Unpacker {
    /// The folder is created with the first entry.
    #[must_use]
    pub fn new(folder: &Path) -> Self {
        Self {
            folder: folder.to_owned(),
            replaces_any_type: false,
            read_only: BTreeMap::new(),
            folder_times: BTreeMap::new(),
        }
    }

    pub fn replacing(folder: &Path) -> Self {
        Self { replaces_any_type: true, ..Self::new(folder) }
    }

    /// Unpacks the entries that `is_wanted` accepts, and restores the times and modes of folders.
    ///
    /// # Errors
    /// Those of `is_wanted`; the archive is damaged or leads out of the folder; a file cannot be written.
    pub fn unpack(
        mut self,
        from: impl Read,
        is_wanted: impl Fn(&Path) -> io::Result<bool>,
    ) -> io::Result<()> {
        for entry in tar::Archive::new(from).entries()? {
            let mut entry = entry?;
            if is_wanted(&entry.path()?)? {
                self.add(&mut entry)?;
            }
        }
        self.restore_times()?;
        self.restore_modes()
    }

    pub fn add(&mut self, entry: &mut tar::Entry<'_, impl Read>) -> io::Result<()> {
        if !self.folder.exists() {
            fs::create_dir_all(&self.folder)?;
        }
        let path = entry.path()?.into_owned();
        let kind = entry.header().entry_type();
        if let Ok(old) = fs::symlink_metadata(self.folder.join(&path)) {
            // `unpack_in` itself replaces a file only by a file or a symbolic link.
            let is_in_the_way = if old.is_dir() == kind.is_dir() {
                kind.is_hard_link() && entry.link_name()?.is_some_and(|target| target != path)
            } else {
                self.replaces_any_type
            };
            if is_in_the_way {
                self.remove(&path)?;
            }
        }
        // It also refuses what would go through a link that leads out.
        if !entry.unpack_in(&self.folder).map_err(with_cause)? {
            return Err(io::Error::other(format!("{} leads out of its folder", path.display())));
        }
        match Modified::of_entry(entry)? {
            Some(time) if kind.is_dir() => _ = self.folder_times.insert(path.clone(), time),
            Some(time) if kind.is_file() || kind.is_gnu_sparse() || kind.is_symlink() => {
                // As `unpack_in` has done, which has also checked the way there.
                let steps = path.components().filter(|step| matches!(step, Component::Normal(_)));
                time.apply(&self.folder.join(steps.collect::<PathBuf>()))?;
            }
            _ => {}
        }
        if kind.is_dir()
            && entry.header().mode().is_ok_and(|mode| mode & OWNER_RWX != OWNER_RWX)
            && let Some(place) = self.place_of(&path)
            && let Some(mode) = make_writable(&place)?
        {
            self.read_only.insert(path, mode);
        }
        Ok(())
    }

    /// Removes what the folder has at `path`, if anything.
    pub fn remove(&self, path: &Path) -> io::Result<()> {
        match self.place_of(path).map(|place| remove_tree(&place)) {
            Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    pub fn restore_times(&self) -> io::Result<()> {
        for (path, time) in &self.folder_times {
            if let Some(place) = self.place_of(path)
                && fs::symlink_metadata(&place).is_ok_and(|found| found.is_dir())
            {
                time.apply(&place)?;
            }
        }
        Ok(())
    }

    pub fn restore_modes(self) -> io::Result<()> {
        for (path, mode) in self.read_only.iter().rev() {
            if let Some(place) = self.place_of(path)
                && fs::symlink_metadata(&place).is_ok_and(|found| found.is_dir())
            {
                fs::set_permissions(place, mode.clone())?;
            }
        }
        Ok(())
    }

    /// `None`: its parent is missing or outside of the folder, or it is the folder itself.
    fn place_of(&self, path: &Path) -> Option<PathBuf> {
        let name = path.file_name()?;
        let parent = self.folder.join(path.parent()?).canonicalize().ok()?;
        parent.starts_with(self.folder.canonicalize().ok()?).then(|| parent.join(name))
    }
}

/// The message of `tar` names only the file, and not what is wrong, such as a full disk.
fn with_cause(error: io::Error) -> io::Error {
    match successors(error.source(), |&source| source.source()).last() {
        Some(cause) => io::Error::new(error.kind(), format!("{error}: {cause}")),
        None => error,
    }
}

/// Gives the owner of a directory all permissions. Returns its earlier ones if that has changed them.
///
/// # Errors
/// Nothing is there, or it is another user's.
pub fn make_writable(path: &Path) -> io::Result<Option<Permissions>> {
    let metadata = fs::symlink_metadata(path)?;
    let mode = metadata.permissions().mode();
    if !metadata.is_dir() || mode & OWNER_RWX == OWNER_RWX {
        return Ok(None);
    }
    fs::set_permissions(path, Permissions::from_mode(mode | OWNER_RWX))?;
    Ok(Some(metadata.permissions()))
}

/// As [`fs::rename`], which cannot give a read-only directory another parent.
///
/// # Errors
/// Those of the rename.
pub fn move_tree(from: &Path, to: &Path) -> io::Result<()> {
    let mode = make_writable(from)?;
    let moved = fs::rename(from, to);
    if let Some(mode) = mode {
        fs::set_permissions(if moved.is_ok() { to } else { from }, mode)?;
    }
    moved
}
