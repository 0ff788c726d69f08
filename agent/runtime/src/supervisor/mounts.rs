//! Volumes of a task that runs as a process: places of the node that only this task sees at other paths.

use std::fs::File;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use headroom_linux::{mount_api::unshare_mounts, safe_path};
use nix::errno::Errno;
use nix::fcntl::{OFlag, open};
use nix::mount::{MsFlags, mount};
use nix::sys::stat::Mode;
use nix::sys::statvfs::{FsFlags, statvfs};
use nix::unistd::{Gid, Uid};

use super::image_mounts::place_in_image;
use crate::containers::{ContainerSpec, docker::Volume, outer_sandbox};

const NONE: Option<&str> = None;
const ISOLATED: &str = "it is missing, hidden or read-only, as this node isolates lent tasks; ask its owner to \
                        add it to `readable_paths` or `writable_paths` in agent.toml";

/// All volumes to mount, with those directories of the task's executor that it may only read. Each
/// comes with the sandbox that a relative `host_path` is in.
pub(super) fn volumes(spec: &ContainerSpec, sandbox: &Path) -> Vec<(PathBuf, Volume)> {
    let shared = spec.outer().map(|outer| &outer.shared[..]).unwrap_or_default();
    let outer = outer_sandbox(sandbox).unwrap_or(sandbox);
    let shared = shared.iter().filter(|shared| shared.read_only).map(|shared| {
        let volume = Volume {
            host_path: shared.name.clone(),
            container_path: shared.container_path.clone(),
            read_only: true,
            ..Volume::default()
        };
        (outer.to_owned(), volume)
    });
    let own = spec.mounts.iter().map(|volume| (sandbox.to_owned(), volume.clone()));
    own.chain(shared).collect()
}

/// What the process sees that mounts volumes.
#[derive(Clone, Copy)]
pub(super) struct MountView {
    pub(super) is_isolated: bool,
    /// Its working directory is the root of its image.
    pub(super) is_in_image: bool,
}

/// Mounts the volumes for this process and its children; the error is a sentence.
pub(super) fn mount_all(
    volumes: &[(PathBuf, Volume)],
    sandbox: &Path,
    owner: Option<(Uid, Gid)>,
    MountView { is_isolated, is_in_image }: MountView,
) -> Result<(), String> {
    if volumes.is_empty() {
        return Ok(());
    }
    unshare_mounts()
        .map_err(|errno| format!("cannot mount its volumes: {errno}; the agent needs root"))?;
    volumes.iter().try_for_each(|(source, volume)| {
        let Volume { host_path, container_path, .. } = volume;
        let usable = if is_isolated { check_writable(volume) } else { Ok(()) };
        usable.and_then(|()| mount_one(volume, source, sandbox, owner, is_in_image)).map_err(
            |errno| {
                let why = match errno {
                    Errno::ENOENT | Errno::EROFS if is_isolated => ISOLATED.to_owned(),
                    Errno::ENOENT => "one of them does not exist on the node".to_owned(),
                    other => other.to_string(),
                };
                format!("cannot mount the volume {host_path:?} at {container_path:?}: {why}")
            },
        )
    })
}

/// A volume opens nothing that the node has closed.
fn check_writable(volume: &Volume) -> Result<(), Errno> {
    let writes_to_node = volume.host_path.starts_with('/') && !volume.read_only;
    if writes_to_node && statvfs(&*volume.host_path)?.flags().contains(FsFlags::ST_RDONLY) {
        return Err(Errno::EROFS);
    }
    Ok(())
}

fn mount_one(
    volume: &Volume,
    source: &Path,
    sandbox: &Path,
    owner: Option<(Uid, Gid)>,
    is_in_image: bool,
) -> Result<(), Errno> {
    let source = place(&volume.host_path, source, owner)?;
    let open_target = || match is_in_image {
        true => place_in_image(&sandbox.join(&volume.container_path), &source, owner),
        false => place(&volume.container_path, sandbox, owner),
    };
    let target = open_target()?;
    let bind = MsFlags::MS_BIND | MsFlags::MS_REC;
    mount(Some(&*safe_path::of(&source)), &*safe_path::of(&target), NONE, bind, NONE)?;
    if volume.read_only {
        // The old descriptor is of what the mount covers.
        let mounted = open_target()?;
        let flags = MsFlags::MS_BIND | MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY;
        mount(NONE, &*safe_path::of(&mounted), NONE, flags, NONE)?;
    }
    Ok(())
}

/// An absolute path must exist. Other paths are made in the sandbox, and lead nowhere else.
fn place(path: &str, sandbox: &Path, owner: Option<(Uid, Gid)>) -> Result<OwnedFd, Errno> {
    if path.starts_with('/') {
        return open(path, OFlag::O_PATH | OFlag::O_CLOEXEC, Mode::empty());
    }
    let sandbox = File::open(sandbox).map_err(|_| Errno::ENOENT)?;
    safe_path::open_or_make(&sandbox.into(), Path::new(path), owner)
}

/// Gives a task without namespaces its own `file` at `path`, where the agent may mount.
pub(super) fn try_to_replace(path: &str, file: &Path) {
    let _ = unshare_mounts().and_then(|()| mount(Some(file), path, NONE, MsFlags::MS_BIND, NONE));
}
