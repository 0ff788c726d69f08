//! Keeps the mounts of an isolated task in step with its node's (mount_namespaces(7)). A file system that only the task
//! still had mounted would be damaged by a check, or by a second machine that mounts it.
//!
//! | the node's operator | what follows |
//! |---|---|
//! | unmounts a file system | the kernel unmounts the task's copy; where the node's mounts are private, init does |
//! | tries that with one that has a writable or hidden path of the task inside | "target is busy": init holds it open |
//! | mounts one | it arrives writable, and init makes it read-only; Landlock covers the moment between |

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read as _, Seek as _};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

use headroom_linux::{log_line, mount_api::set_read_only};
use nix::fcntl::{OFlag, open};
use nix::mount::{MntFlags, umount2};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::stat::Mode;

/// A line of proc_pid_mountinfo(5).
#[derive(Debug, PartialEq, Eq)]
struct Mount {
    /// `MAJOR:MINOR`, which all mounts of a file system have in common.
    device: Vec<u8>,
    path: PathBuf,
    is_writable: bool,
}

impl Mount {
    fn parse(line: &[u8]) -> Option<Self> {
        let fields: Vec<_> = line.splitn(7, |byte| *byte == b' ').collect();
        let [_, _, device, _, path, options, _] = fields[..] else { return None };
        let mut parts = path.split(|byte| *byte == b'\\');
        let mut path = parts.next()?.to_vec();
        for part in parts {
            let (octal, rest) = part.split_at_checked(3)?;
            path.push(u8::from_str_radix(str::from_utf8(octal).ok()?, 8).ok()?);
            path.extend(rest);
        }
        Some(Self {
            device: device.to_vec(),
            path: OsString::from_vec(path).into(),
            is_writable: options.starts_with(b"rw"),
        })
    }
}

/// The mounts of the namespace that this process was in when it opened the table.
pub(super) struct MountTable(File);

impl MountTable {
    pub(super) fn open() -> io::Result<Self> {
        File::open("/proc/self/mountinfo").map(Self)
    }

    fn read(&mut self) -> io::Result<Vec<Mount>> {
        let mut text = Vec::new();
        self.0.rewind()?;
        self.0.read_to_end(&mut text)?;
        Ok(text.split(|byte| *byte == b'\n').filter_map(Mount::parse).collect())
    }

    pub(super) fn paths(&mut self) -> io::Result<Vec<PathBuf>> {
        Ok(self.read()?.into_iter().map(|mount| mount.path).collect())
    }
}

/// Unmounts a path with all below it. Returns false if it is gone already.
pub(super) fn detach(path: &Path) -> bool {
    umount2(path, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW).is_ok()
}

pub(super) struct NodeMounts {
    pub(super) node: MountTable,
    pub(super) task: MountTable,
    /// The paths of the task's own mounts, each with whether it is writable.
    pub(super) layers: Vec<(PathBuf, bool)>,
    /// Below it, some of those are mounted again.
    pub(super) image_root: Option<PathBuf>,
    /// Directories in the node's namespace.
    pub(super) _held: Vec<OwnedFd>,
}

impl NodeMounts {
    pub(super) fn follow_until_readable(&mut self, socket: impl AsFd) {
        loop {
            let mut polled = [
                PollFd::new(socket.as_fd(), PollFlags::POLLIN),
                PollFd::new(self.node.0.as_fd(), PollFlags::POLLPRI),
            ];
            // An interrupted wait only means another round.
            let _ = poll(&mut polled, PollTimeout::NONE);
            if polled[0].any() != Some(false) {
                return;
            }
            if let Err(error) = self.follow() {
                log_line!("cannot follow the node's mounts: {error}");
            }
        }
    }

    fn follow(&mut self) -> io::Result<()> {
        // In this order, a mount that arrives between the two is not taken for one that has left.
        let own = self.task.read()?;
        let of_node = self.node.read()?;
        for mount in own {
            let in_image =
                self.image_root.as_ref().and_then(|root| mount.path.strip_prefix(root).ok());
            let seen_at = Path::new("/").join(in_image.unwrap_or(&mount.path));
            // Without the layer, the task would see what it hides.
            if self.layers.iter().any(|(layer, _)| layer.starts_with(&seen_at)) {
                continue;
            }
            let enclosing =
                self.layers.iter().filter(|(layer, _)| seen_at.starts_with(layer)).max();
            if !of_node.iter().any(|other| other.device == mount.device) {
                detach(&mount.path);
            } else if mount.is_writable
                && !enclosing.is_some_and(|(_, is_writable)| *is_writable)
                && let Ok(opened) =
                    open(&mount.path, OFlag::O_PATH | OFlag::O_NOFOLLOW, Mode::empty())
                && set_read_only(opened, false).is_err()
            {
                detach(&mount.path);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_unescaped() {
        let mount =
            Mount::parse(br"36 35 98:0 / /my\040data\134 ro,noatime master:1 - ext4 /dev/sda rw");
        assert_eq!(
            mount,
            Some(Mount { device: b"98:0".into(), path: r"/my data\".into(), is_writable: false })
        );
    }
}
