//! What becomes of a file of this machine when a result with other content arrives at its path.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use std::{fs, io};

use headroom_archive::{content, make_writable};
use ignore::WalkBuilder;

use crate::render::output;

#[derive(Clone, Copy)]
pub(super) enum Overwriting<'a> {
    /// It moves to a hidden folder if it is newer than the result, because somebody has edited it.
    ReplacesOlder,
    /// It moves to a hidden folder, because it may be the only copy of another result.
    KeepsEarlier,
    /// It stays if it has changed since the run `began`, while the task has only returned the copy that it was sent.
    /// It moves to a hidden folder if both have changed it, or if it was `left_out`: the task may have meant to add to it.
    KeepsUnseen { began: SystemTime, left_out: &'a [PathBuf] },
}

struct Collision {
    arrived: PathBuf,
    local: PathBuf,
}

impl Overwriting<'_> {
    /// Call it before `arrived` is merged into `to`, which is below `root`.
    pub(super) fn prepare(self, arrived: &Path, to: &Path, root: &Path) -> io::Result<()> {
        match self {
            Self::ReplacesOlder => {
                let mut newer = collisions(arrived, to)?;
                newer.retain(|it| it.is_local_newer().unwrap_or(true));
                keep_earlier(&newer, root)
            }
            Self::KeepsEarlier => keep_earlier(&collisions(arrived, to)?, root),
            Self::KeepsUnseen { began, left_out } => {
                let mut unseen = collisions(arrived, to)?;
                unseen.iter().try_for_each(|it| it.keep_edit(began))?;
                unseen.retain(|it| {
                    left_out.iter().any(|path| it.local.starts_with(root.join(path)))
                        || fs::symlink_metadata(&it.local)
                            .is_ok_and(|local| changed_at(&local) > began)
                });
                keep_earlier(&unseen, root)
            }
        }
    }
}

/// Makes a hidden folder for results that are in the way.
pub(super) fn earlier_folder(root: &Path) -> io::Result<PathBuf> {
    let folder = tempfile::Builder::new().prefix(".headroom-earlier-").tempdir_in(root)?.keep();
    // Git's rules for those files do not match them here.
    fs::write(folder.join(".gitignore"), "*\n")?;
    Ok(folder)
}

fn changed_at(file: &fs::Metadata) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::new(file.ctime().unsigned_abs(), file.ctime_nsec() as u32)
}

fn is_file(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|found| found.is_file())
}

fn collisions(from: &Path, to: &Path) -> io::Result<Vec<Collision>> {
    let mut found = Vec::new();
    if !to.exists() {
        return Ok(found);
    }
    for entry in WalkBuilder::new(from).standard_filters(false).build() {
        let arrived = entry.map_err(io::Error::other)?.into_path();
        let local: PathBuf =
            to.iter().chain(arrived.strip_prefix(from).map_err(io::Error::other)?).collect();
        if is_file(&local) {
            found.push(Collision { arrived, local });
        }
    }
    Ok(found)
}

fn keep_earlier(collisions: &[Collision], root: &Path) -> io::Result<()> {
    let mut changed = collisions.iter().filter(|it| !it.is_equal().unwrap_or(false)).peekable();
    if changed.peek().is_none() {
        return Ok(());
    }
    let earlier = earlier_folder(root)?;
    for collision in changed {
        let kept = earlier.join(collision.local.strip_prefix(root).map_err(io::Error::other)?);
        kept.parent().map_or(Ok(()), fs::create_dir_all)?;
        collision.link_local(&kept)?;
    }
    output::note(format_args!("headroom: moved earlier results to {}", earlier.display()));
    Ok(())
}

impl Collision {
    fn is_equal(&self) -> io::Result<bool> {
        Ok(is_file(&self.arrived)
            && content::is_equal(fs::File::open(&self.arrived)?, fs::File::open(&self.local)?)?)
    }

    fn is_local_newer(&self) -> io::Result<bool> {
        let modified = |path| fs::symlink_metadata(path)?.modified();
        Ok(modified(&self.local)? > modified(&self.arrived)?)
    }

    fn link_local(&self, to: &Path) -> io::Result<()> {
        fs::hard_link(&self.local, to).or_else(|_| fs::copy(&self.local, to).map(drop))
    }

    fn keep_edit(&self, began: SystemTime) -> io::Result<()> {
        let local = fs::symlink_metadata(&self.local)?;
        let arrived = fs::symlink_metadata(&self.arrived)?;
        let is_stale = arrived.is_file()
            && arrived.modified()? <= began
            && arrived.modified()? < local.modified()?;
        if changed_at(&local) <= began || !is_stale {
            return Ok(());
        }
        self.arrived.parent().map(make_writable).transpose()?;
        fs::remove_file(&self.arrived)?;
        output::note(format_args!(
            "headroom: {} stays, because it has changed here during the run",
            self.local.display()
        ));
        self.link_local(&self.arrived)
    }
}
