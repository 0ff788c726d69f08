//! A small file system in memory, which a test fills.

use headroom_test_support::skip;
use std::{
    fs::{self, File},
    io,
    io::Read as _,
    path::{Path, PathBuf},
};

use nix::mount::{MntFlags, MsFlags, mount, umount2};

/// A mounted file system. Dropping it unmounts it.
#[derive(Debug)]
pub struct SmallDisk {
    path: PathBuf,
}

impl SmallDisk {
    /// Mounts it at `path`, which must be in the test's workspace: its guard unmounts it there. None:
    /// the system refuses.
    ///
    /// # Panics
    /// The directory can't be created.
    #[must_use]
    pub fn mount(path: PathBuf, mebibytes: u32) -> Option<Self> {
        fs::create_dir(&path).expect("a directory");
        let options = format!("size={mebibytes}m,mode=711");
        let none = None::<&Path>;
        match mount(none, &path, Some("tmpfs"), MsFlags::empty(), Some(options.as_str())) {
            Ok(()) => Some(Self { path }),
            Err(e) => {
                skip!("a tmpfs cannot be mounted: {e}");
                None
            }
        }
    }

    /// Where it is mounted.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Fills it to the last byte.
    ///
    /// # Panics
    /// It can't be written at all.
    pub fn fill(&self) {
        let mut filler = File::create(self.filler()).expect("a file");
        let _ = io::copy(&mut io::repeat(0).take(1 << 30), &mut filler);
    }

    /// Frees what [`Self::fill`] has taken.
    ///
    /// # Panics
    /// It was not filled.
    pub fn free(&self) {
        fs::remove_file(self.filler()).expect("room again");
    }

    fn filler(&self) -> PathBuf {
        self.path.join("filler")
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = umount2(&self.path, MntFlags::MNT_DETACH);
    }
}
