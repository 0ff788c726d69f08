//! Files and directories of the node that a task sees in its image, at paths of its own choice.
//!
//! That needs no right, because it opens nothing: each source is looked up as the task's user, among what the task
//! would see without an image, and is writable only where that is.

use crate::containers::{ContainerSpec, ImageMount, user::TaskUser};
use headroom_linux::{
    mount_api::{attach_at, clone_tree_at, set_private, set_read_only, unshare_mounts},
    safe_path,
};
use nix::{
    errno::Errno,
    fcntl::{OFlag, open},
    sys::stat::{Mode, SFlag, fstat, mkdirat, mknodat},
    unistd::{Gid, Uid},
};
use std::{
    fs,
    os::fd::OwnedFd,
    path::{Path, PathBuf},
};
use thiserror::Error;

#[derive(Debug, Error)]
#[error("cannot mount {} at {}: {problem}", .mount.source.display(), .mount.target.display())]
pub(super) struct MountError {
    mount: ImageMount,
    problem: Problem,
}

#[derive(Debug, Error)]
enum Problem {
    #[error("the node does not have it")]
    Missing,
    #[error(
        "the node does not have it, or hides it from lent tasks; use the job's working directory or your home, or \
         ask the node's owner to add it to `readable_paths` or `writable_paths` in agent.toml"
    )]
    Hidden,
    #[error("your account on the node may not open it")]
    Denied,
    #[error("{}", .0.desc())]
    Other(#[from] Errno),
}

/// What an isolated task may do with its node's files.
pub(super) struct Limits<'a> {
    pub(super) hidden: &'a [PathBuf],
    pub(super) writable: Vec<&'a PathBuf>,
    /// `None`: all that it sees.
    pub(super) readable: Option<&'a [PathBuf]>,
}

/// Copies of the sources, which are not attached yet.
#[derive(Default)]
pub(super) struct Trees(Vec<(ImageMount, OwnedFd)>);

/// Outer targets come before inner ones.
pub(super) fn of(spec: &ContainerSpec) -> Vec<(ImageMount, Need)> {
    let Some(image) = &spec.image else { return Vec::new() };
    let own = image.mounts.iter().map(|mount| (mount.clone(), Need::Required));
    let of_node = spec.node_files.iter().map(|mount| (mount.clone(), Need::IfVisible));
    let mut mounts: Vec<_> = own.chain(of_node).collect();
    mounts.sort_by_key(|(mount, _)| mount.target.components().count());
    mounts
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Need {
    Required,
    IfVisible,
}

impl Trees {
    /// Looks the sources up below the root directory of this process.
    pub(super) fn open(
        mounts: &[(ImageMount, Need)],
        user: Option<&TaskUser>,
        limits: Option<&Limits<'_>>,
    ) -> Result<Self, MountError> {
        let mut trees = Self::default();
        for (mount, need) in mounts {
            match TaskUser::with_file_access(user, || trees.add(mount, limits)) {
                Err(Problem::Hidden | Problem::Missing | Problem::Denied)
                    if *need == Need::IfVisible => {}
                added => added.map_err(|problem| MountError { mount: mount.clone(), problem })?,
            }
        }
        Ok(trees)
    }

    fn add(&mut self, mount: &ImageMount, limits: Option<&Limits<'_>>) -> Result<(), Problem> {
        let source = open_source(&mount.source).map_err(|errno| match errno {
            Errno::ENOENT if limits.is_some() => Problem::Hidden,
            Errno::ENOENT => Problem::Missing,
            Errno::EACCES => Problem::Denied,
            errno => errno.into(),
        })?;
        let mut is_writable = !mount.read_only;
        let mut inner = Vec::new();
        if let Some(limits) = limits {
            let real = fs::read_link(safe_path::of(&source)).map_err(|_| Problem::Hidden)?;
            let writable: Vec<_> =
                limits.writable.iter().filter_map(|it| it.canonicalize().ok()).collect();
            if !writable.iter().any(|dir| real.starts_with(dir)) {
                is_writable = false;
                for dir in &writable {
                    let Ok(below) = dir.strip_prefix(&real) else { continue };
                    let target = mount.target.join(below);
                    inner.push(ImageMount {
                        source: dir.clone(),
                        target,
                        read_only: mount.read_only,
                    });
                }
                let is_emptied = inner.is_empty() && limits.hidden.contains(&real);
                let is_readable =
                    limits.readable.is_none_or(|dirs| dirs.iter().any(|it| real.starts_with(it)));
                if is_emptied || !is_readable {
                    return Err(Problem::Hidden);
                }
            }
        }
        let tree = clone_tree_at(&source, Path::new(""))?;
        if !is_writable {
            // A later mount of the node would arrive writable.
            set_private(&tree).and_then(|()| set_read_only(&tree, true))?;
        }
        self.0.push((mount.clone(), tree));
        inner.sort_by_key(|mount| mount.target.components().count());
        inner.iter().try_for_each(|mount| self.add(mount, limits))
    }

    /// Mounts them in the image whose root is the working directory, for this process and its children.
    pub(super) fn attach(self, owner: Option<(Uid, Gid)>) -> Result<(), MountError> {
        for (at, (mount, tree)) in self.0.into_iter().enumerate() {
            let apart = if at == 0 { unshare_mounts() } else { Ok(()) };
            let attached = apart
                .and_then(|()| place_in_image(&mount.target, &tree, owner))
                .and_then(|target| attach_at(&tree, target, Path::new("")));
            attached.map_err(|errno| MountError { mount, problem: errno.into() })?;
        }
        Ok(())
    }
}

/// This process has descriptors that the task must not reach through `/proc`.
fn open_source(path: &Path) -> Result<OwnedFd, Errno> {
    let root = open("/", OFlag::O_PATH | OFlag::O_CLOEXEC, Mode::empty())?;
    // An automounter mounts a directory only when something in it is looked up.
    match safe_path::open_in_root(&root, &path.join("."), OFlag::O_PATH) {
        Err(Errno::ENOTDIR) => safe_path::open_in_root(&root, path, OFlag::O_PATH),
        opened => opened,
    }
}

/// Makes a mount point of the same kind as `source` in the image whose root is the working directory, unless it has one.
pub(super) fn place_in_image(
    path: &Path,
    source: &OwnedFd,
    owner: Option<(Uid, Gid)>,
) -> Result<OwnedFd, Errno> {
    let is_dir = fstat(source)?.st_mode & libc::S_IFMT == libc::S_IFDIR;
    let root = open(".", OFlag::O_PATH | OFlag::O_CLOEXEC, Mode::empty())?;
    let open = |path: &Path| safe_path::open_in_root(&root, path, OFlag::O_PATH);
    let mut way = PathBuf::from("/");
    let mut place = open(&way)?;
    let mut names = path.iter().filter(|name| *name != "/").peekable();
    while let Some(name) = names.next() {
        way.push(name);
        // It may exist, and other errors show when it is opened.
        let made = safe_path::as_owner(owner, || match is_dir || names.peek().is_some() {
            true => mkdirat(&place, name, Mode::from_bits_truncate(0o755)),
            false => mknodat(&place, name, SFlag::S_IFREG, Mode::empty(), 0),
        });
        let opened = open(&way).or_else(|_| safe_path::as_owner(owner, || open(&way)));
        place = opened
            .map_err(|errno| made.err().filter(|it| *it != Errno::EEXIST).unwrap_or(errno))?;
    }
    Ok(place)
}
