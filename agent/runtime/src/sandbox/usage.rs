//! Measures what a task holds on the disk, as `du` would, and by its open files.

use headroom_agent_cgroups::ContainerCgroup;
use headroom_agent_core::disk_space::Space;
use nix::{
    dir::Dir,
    fcntl::{AtFlags, OFlag},
    sys::stat::{FileStat, Mode, fstat, fstatat, stat},
};
use std::{
    collections::{BTreeMap, HashSet},
    fs,
    os::{fd::AsFd as _, unix::fs::MetadataExt as _},
    path::{Path, PathBuf},
};

const DIRECTORY: OFlag = OFlag::O_DIRECTORY.union(OFlag::O_NOFOLLOW).union(OFlag::O_CLOEXEC);
/// Each level holds a descriptor. A deeper tree counts as [`UNMEASURABLE`], or a task could hide files there.
const MAX_DEPTH: usize = 256;
pub const UNMEASURABLE: Space = Space { bytes: u64::MAX, inodes: u64::MAX };
/// Files with several names that are remembered. Further ones count once for each name.
const MAX_LINKED_FILES: usize = 1 << 18;
/// Descriptors that are examined for one task.
const MAX_OPEN_FILES: usize = 1 << 16;
/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

/// What a task holds.
#[derive(Debug, Default)]
pub struct Usage {
    /// In its own directories, and deleted files that it keeps open on their file systems.
    pub own_bytes: u64,
    /// The same by device, with the other files that it has open for writing.
    pub by_device: BTreeMap<u64, Space>,
    /// Device and inode of what may be met again.
    counted: HashSet<(u64, u64)>,
}

impl Usage {
    pub fn of(dirs: &[PathBuf], cgroup: Option<&ContainerCgroup>, is_docker: bool) -> Self {
        let pids = cgroup.and_then(|cgroup| cgroup.procs().ok()).unwrap_or_default();
        let layer = pids.first().filter(|_| is_docker).and_then(|pid| writable_layer(*pid));
        let mut open: BTreeMap<_, _> = open_files(&pids).map(|it| (identity(&it), it)).collect();
        let mut usage = Self::default();
        for dir in dirs.iter().chain(&layer) {
            let Ok(dir) = Dir::open(dir, DIRECTORY, Mode::empty()) else { continue };
            // Subvolumes of btrfs have devices of their own, but take from the same space.
            let Ok(device) = fstat(&dir).map(|found| found.st_dev) else { continue };
            let space = usage.walk(dir, 0, &mut open);
            usage.own_bytes = usage.own_bytes.saturating_add(space.bytes);
            usage.add(device, space);
        }
        let own_devices: Vec<_> = usage.by_device.keys().copied().collect();
        for file in open.values() {
            if file.st_nlink == 0 && own_devices.contains(&file.st_dev) {
                usage.own_bytes = usage.own_bytes.saturating_add(space_of(file).bytes);
            }
            usage.add(file.st_dev, space_of(file));
        }
        usage.counted = HashSet::new();
        usage
    }

    fn add(&mut self, device: u64, space: Space) {
        let sum = self.by_device.entry(device).or_default();
        *sum = sum.plus(space);
    }

    /// Follows no links. Takes what it finds out of `open`.
    fn walk(&mut self, dir: Dir, depth: usize, open: &mut BTreeMap<(u64, u64), FileStat>) -> Space {
        if depth > MAX_DEPTH {
            return UNMEASURABLE;
        }
        let Ok(fd) = dir.as_fd().try_clone_to_owned() else { return Space::default() };
        let mut sum = Space::default();
        for entry in dir.into_iter().map_while(Result::ok) {
            let name = entry.file_name();
            if name == c"." || name == c".." {
                continue;
            }
            // The task may have removed it meanwhile.
            let Ok(found) = fstatat(&fd, name, AtFlags::AT_SYMLINK_NOFOLLOW) else { continue };
            open.remove(&identity(&found));
            if found.st_mode & libc::S_IFMT == libc::S_IFDIR {
                let inner = Dir::openat(&fd, name, DIRECTORY, Mode::empty());
                sum = sum.plus(inner.map(|it| self.walk(it, depth + 1, open)).unwrap_or_default());
            } else if found.st_nlink > 1 && self.was_counted(&found) {
                continue;
            }
            sum = sum.plus(space_of(&found));
        }
        sum
    }

    fn was_counted(&mut self, file: &FileStat) -> bool {
        if self.counted.len() < MAX_LINKED_FILES {
            !self.counted.insert(identity(file))
        } else {
            self.counted.contains(&identity(file))
        }
    }
}

const fn identity(file: &FileStat) -> (u64, u64) {
    (file.st_dev, file.st_ino)
}

const fn space_of(file: &FileStat) -> Space {
    Space { bytes: file.st_blocks.unsigned_abs().saturating_mul(BLOCK_BYTES), inodes: 1 }
}

/// The regular files that are open for writing, or open and deleted.
fn open_files(pids: &[i32]) -> impl Iterator<Item = FileStat> {
    let links = pids.iter().flat_map(|pid| fs::read_dir(format!("/proc/{pid}/fd")));
    links.flatten().flatten().take(MAX_OPEN_FILES).filter_map(|link| {
        let file =
            stat(&link.path()).ok().filter(|it| it.st_mode & libc::S_IFMT == libc::S_IFREG)?;
        // The link's own mode says how the file was opened (proc(5)).
        let is_written = || link.metadata().is_ok_and(|link| link.mode() & libc::S_IWUSR != 0);
        (file.st_nlink == 0 || is_written()).then_some(file)
    })
}

/// Where a Docker container's changes to its image go, if the storage driver is an overlay.
pub fn writable_layer(pid: i32) -> Option<PathBuf> {
    upper_dir(&fs::read_to_string(format!("/proc/{pid}/mountinfo")).ok()?).map(Path::to_owned)
}

fn upper_dir(mountinfo: &str) -> Option<&Path> {
    let root = mountinfo.lines().find(|line| line.split(' ').nth(4) == Some("/"))?;
    root.split([' ', ',']).find_map(|option| option.strip_prefix("upperdir=")).map(Path::new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_and_holes_add_nothing_and_depth_hides_nothing() {
        let dir = tempfile::tempdir().expect("a directory");
        let at = |name: &str| dir.path().join(name);
        let own_bytes = || Usage::of(&[dir.path().to_owned()], None, false).own_bytes;
        fs::create_dir(at("inner")).expect("a directory");
        fs::write(at("inner/file"), vec![1; 1 << 20]).expect("a file");
        fs::hard_link(at("inner/file"), at("again")).expect("a link");
        std::os::unix::fs::symlink("/usr", at("out")).expect("a link");
        fs::File::create(at("sparse")).and_then(|file| file.set_len(1 << 30)).expect("a file");
        assert_eq!(own_bytes() >> 20, 1);
        fs::create_dir_all(at(&"d/".repeat(MAX_DEPTH + 1))).expect("directories");
        assert_eq!(own_bytes(), UNMEASURABLE.bytes);
    }

    #[test]
    fn the_writable_layer_is_that_of_the_root() {
        let mounts = "2 1 0:5 / /data rw - overlay overlay rw,upperdir=/other\n\
                      1 0 0:4 / / rw - overlay overlay rw,lowerdir=/l,upperdir=/d/diff,workdir=/w\n";
        assert_eq!(upper_dir(mounts), Some(Path::new("/d/diff")));
        assert_eq!(upper_dir("1 0 8:1 / / rw - ext4 /dev/sda1 rw\n"), None);
    }
}
