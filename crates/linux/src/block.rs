//! Block devices, as sysfs describes them.

use nix::sys::stat::{major, minor};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    fs::{self, File},
    io,
    os::{
        fd::AsRawFd as _,
        unix::fs::{MetadataExt as _, OpenOptionsExt as _},
    },
    path::{Path, PathBuf},
};

/// Maximum number of stacked devices that are followed.
const MAX_DEPTH: usize = 8;

/// The number of a block device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Device {
    pub major: u32,
    pub minor: u32,
}

impl Device {
    #[must_use]
    pub const fn of_number(number: u64) -> Self {
        Self { major: major(number) as u32, minor: minor(number) as u32 }
    }

    pub fn named(name: &str) -> Option<Self> {
        Self::at(&Path::new("/sys/block").join(name))
    }

    fn at(dir: &Path) -> Option<Self> {
        let text = fs::read_to_string(dir.join("dev")).ok()?;
        let (major, minor) = text.trim().split_once(':')?;
        Some(Self { major: major.parse().ok()?, minor: minor.parse().ok()? })
    }

    /// Its directory in sysfs.
    #[must_use]
    pub fn dir(self) -> PathBuf {
        format!("/sys/dev/block/{self}").into()
    }

    pub fn exists(self) -> bool {
        self.dir().exists()
    }

    /// The kernel's name from sysfs, such as `nvme0n1`. Hidden devices have only their number.
    #[must_use]
    pub fn name(self) -> String {
        let link = fs::read_link(self.dir()).ok();
        let name = link.as_deref().and_then(|link| link.file_name()?.to_str());
        name.map_or_else(|| self.to_string(), str::to_owned)
    }

    /// Its whole disk and those below that. Empty if it is no block device, as with btrfs and overlays.
    pub fn disks(self) -> BTreeSet<Self> {
        layers(&self.dir()).iter().filter_map(|dir| Self::at(dir)).collect()
    }

    /// Opens a file whose `sync_data` flushes the disk's write cache. `None`: it has no volatile one.
    ///
    /// If `own_dir` is on the disk, that is an empty file there. Otherwise it is the disk itself, which a container may
    /// not allow.
    pub fn open_write_cache(self, own_dir: &Path) -> io::Result<Option<File>> {
        if fs::read_to_string(self.dir().join("queue/write_cache"))?.trim() != "write back" {
            return Ok(None);
        }
        if Self::of_number(fs::metadata(own_dir)?.dev()).disks().contains(&self) {
            return File::options()
                .write(true)
                .custom_flags(libc::O_TMPFILE)
                .open(own_dir)
                .map(Some);
        }
        let disk = File::open(format!("/dev/{}", self.name()))?;
        if Self::of_number(disk.metadata()?.rdev()) != self {
            return Err(io::Error::other("its name in /dev is that of another device"));
        }
        Ok(Some(disk))
    }
}

impl fmt::Display for Device {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:{}", self.major, self.minor)
    }
}

/// The sysfs directories of a device's whole disk, and of those below that.
#[must_use]
pub fn layers(dir: &Path) -> Vec<PathBuf> {
    layers_within(dir, MAX_DEPTH)
}

fn layers_within(dir: &Path, depth: usize) -> Vec<PathBuf> {
    let disk = if dir.join("partition").exists() { dir.join("..") } else { dir.to_owned() };
    let below = fs::read_dir(disk.join("slaves")).into_iter().flatten().flatten();
    let below = below.filter(|_| depth > 0).flat_map(|it| layers_within(&it.path(), depth - 1));
    below.chain([disk]).collect()
}

/// The namespaces of multipath NVMe, by the `diskseq` of each of their paths. A path has no number in sysfs.
pub fn multipath_heads() -> BTreeMap<u64, Device> {
    let head = |path: fs::DirEntry| {
        let head = Device::named(&head_name(path.file_name().to_str()?)?)?;
        Some((fs::read_to_string(path.path().join("diskseq")).ok()?.trim().parse().ok()?, head))
    };
    fs::read_dir("/sys/block").into_iter().flatten().flatten().filter_map(head).collect()
}

/// `nvme1c2n3` is the path through controller 2 to `nvme1n3`.
fn head_name(path: &str) -> Option<String> {
    let (subsystem, rest) = path.strip_prefix("nvme")?.split_once('c')?;
    Some(format!("nvme{subsystem}n{}", rest.split_once('n')?.1))
}

/// Writes the dirty pages of a part of a file, and waits for them.
pub fn write_range(file: &File, offset: u64, length: u64) -> nix::Result<()> {
    let flags = libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    // SAFETY: the call takes no pointers.
    let result = unsafe {
        libc::sync_file_range(file.as_raw_fd(), offset.cast_signed(), length.cast_signed(), flags)
    };
    nix::errno::Errno::result(result).map(drop)
}
