//! The root directory of a task with an image: an overlay of the image's layers, inside the view of an ordinary isolated
//! task. What the task changes goes into its private directory.
//!
//! The image's author may have put a link at any path. So each mount point is first made in the upper directory, where
//! it hides what the image has there.

use crate::{
    containers::{IMAGE_CHANGES_DIR, SupervisorSpec, WORKING_DIR_ATTRIBUTE, user::TaskUser},
    supervisor::{accounts, hosts},
};
use headroom_agent_fetcher::{
    cache_entry::{self, CONTENT},
    image::OPAQUE,
};
use headroom_linux::{
    mount_api::{attach, attach_at, clone_tree, clone_tree_at, unshare_mounts},
    safe_path, xattr,
};
use nix::{
    fcntl::{AT_FDCWD, OFlag, OpenHow, ResolveFlag, openat2},
    mount::{MsFlags, mount},
    sys::stat::{Mode, fstat, umask},
    unistd::{Gid, Uid, chdir, fchdir},
};
use std::{
    fs::{self, File, Permissions},
    io::{self, Read as _},
    os::{
        fd::{AsFd, AsRawFd as _, OwnedFd},
        unix::fs::{PermissionsExt as _, lchown, symlink},
    },
    path::{Path, PathBuf},
};

/// The task is on the node's network.
const NETWORK_FILES: [&str; 3] = ["/etc/resolv.conf", "/etc/hosts", "/etc/hostname"];
const MESOS_SANDBOX: &str = "/mnt/mesos/sandbox";
/// An empty directory in the state directory, as an isolated task sees that.
pub(super) const SUBCONTAINER_ROOT: &str = "subcontainer";
const MAX_ACCOUNTS_BYTES: u64 = 1 << 20;

/// What the task sees of its node's view, at the same paths.
pub(super) struct Shown {
    /// Each with whether it is a directory.
    pub(super) mounts: Vec<(PathBuf, bool)>,
    /// Each with its target.
    pub(super) links: Vec<(PathBuf, PathBuf)>,
}

impl Shown {
    pub(super) fn of_kernel() -> Self {
        Self {
            mounts: ["/dev", "/proc", "/sys"].map(|path| (path.into(), true)).into(),
            links: Vec::new(),
        }
    }
}

/// An image's overlay, and where it is mounted in the view of its task.
pub(in crate::supervisor) struct OwnRoot {
    pub(super) overlay: OwnedFd,
    pub(super) path: PathBuf,
    pub(super) shown: Shown,
}

impl OwnRoot {
    /// For one process of a running task. This process moves into a mount namespace of its own. `private`: a new
    /// directory for what it changes.
    pub(in crate::supervisor) fn of_subcontainer(
        layers: &[PathBuf],
        (state, private): (&Path, &Path),
        (launch, user): (&SupervisorSpec, Option<&TaskUser>),
    ) -> io::Result<Self> {
        unshare_mounts()?;
        umask(Mode::from_bits_truncate(0o022));
        let mut shown = Shown::of_kernel();
        let path = if launch.spec.isolation.is_some() {
            // An isolated task sees only its own files there.
            let state = fs::canonicalize(state)?;
            shown.mounts.push((state.clone(), true));
            state.join(SUBCONTAINER_ROOT)
        } else {
            shown.mounts.push((fs::canonicalize(&launch.sandbox)?, true));
            private.join("root")
        };
        Ok(Self { overlay: create(layers, private, &shown, (launch, user))?, path, shown })
    }

    /// Mounts it with what it shows of the view, and makes it the working directory of this process.
    pub(in crate::supervisor) fn mount(&self, user: Option<&TaskUser>) -> io::Result<()> {
        let copy = |(path, _): &(PathBuf, bool)| {
            let open = || open_without_links(AT_FDCWD, path);
            let opened = open().or_else(|_| TaskUser::with_file_access(user, open));
            let opened = opened.map_err(|errno| at(path)(errno.into()))?;
            Ok((below(Path::new("."), path), clone_tree_at(opened, Path::new(""))?))
        };
        let trees = self.shown.mounts.iter().map(copy).collect::<io::Result<Vec<_>>>()?;
        attach(&self.overlay, &self.path)?;
        for (path, tree) in trees {
            attach_at(&tree, open_without_links(&self.overlay, &path)?, Path::new(""))?;
        }
        Ok(fchdir(&self.overlay)?)
    }
}

pub(super) fn open_without_links(above: impl AsFd, path: &Path) -> nix::Result<OwnedFd> {
    let how = OpenHow::new().flags(OFlag::O_PATH | OFlag::O_CLOEXEC);
    openat2(above, path, how.resolve(ResolveFlag::RESOLVE_NO_SYMLINKS))
}

pub(super) fn at(path: &Path) -> impl Fn(io::Error) -> io::Error + '_ {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// `path` as a process with this root directory means it.
pub(super) fn below(root: &Path, path: impl AsRef<Path>) -> PathBuf {
    root.join(path.as_ref().strip_prefix("/").unwrap_or(path.as_ref()))
}

/// Returns the overlay, not attached. `layers`: the topmost first.
pub(super) fn create(
    layers: &[PathBuf],
    private: &Path,
    shown: &Shown,
    (launch, user): (&SupervisorSpec, Option<&TaskUser>),
) -> io::Result<OwnedFd> {
    let [upper, work, root] = [IMAGE_CHANGES_DIR, "work", "root"].map(|name| private.join(name));
    [&upper, &work, &root].into_iter().try_for_each(fs::create_dir)?;
    let owner = user.map_or((Uid::effective(), Gid::effective()), TaskUser::ids);
    lchown(&upper, Some(owner.0.as_raw()), Some(owner.1.as_raw()))?;
    // The user cannot pass the directories above.
    chdir(&upper)?;
    safe_path::as_owner(Some(owner), || make_mount_points(shown, launch))?;
    open_layers(layers).and_then(|lower| mount_overlay(&lower, &upper, &work, &root)).map_err(
        |error| {
            io::Error::other(format!(
                "cannot mount its image: {error}; state_dir needs a file system such as ext4 or XFS"
            ))
        },
    )?;
    chdir(&root)?;
    let hosts = launch.spec.replaced_files.get(hosts::OF_NODE).map(fs::read).transpose()?;
    safe_path::as_owner(Some(owner), || complete(launch, hosts.as_deref(), owner))?;
    if let Some(dir) = launch.spec.overlaid_working_dir() {
        overlay_sandbox(&root, dir, &launch.sandbox, private).map_err(|error| {
            io::Error::other(format!("cannot mount its sandbox at {}: {error}", dir.display()))
        })?;
    }
    Ok(clone_tree(&root)?)
}

/// Makes the sandbox the upper layer of the image's working directory. So results are where the node looks for them,
/// nothing of the image is copied, and a file can be renamed into the checkpoint directory.
fn overlay_sandbox(root: &Path, dir: &Path, sandbox: &Path, private: &Path) -> io::Result<()> {
    let lower = [safe_path::open_in_root(File::open(root)?, dir, OFlag::O_DIRECTORY)?];
    let work = private.join("sandbox-work");
    fs::create_dir(&work)?;
    let place = safe_path::of(&lower[0]);
    // `$PWD` has the path without links.
    let real = fs::read_link(&place)?;
    let real = Path::new("/").join(real.strip_prefix(root.canonicalize()?).unwrap_or(dir));
    xattr::set(sandbox, WORKING_DIR_ATTRIBUTE, &real.to_string_lossy())?;
    mount_overlay(&lower, sandbox, &work, &place)
}

fn make_mount_points(shown: &Shown, launch: &SupervisorSpec) -> io::Result<()> {
    let here = Path::new(".");
    let make_parent = |path: &Path| fs::create_dir_all(below(here, path.parent().unwrap_or(path)));
    fs::create_dir("etc")?;
    for temporary in ["tmp", "var/tmp"] {
        fs::create_dir_all(temporary)?;
        fs::set_permissions(temporary, Permissions::from_mode(0o1777))?;
    }
    for (path, is_dir) in &shown.mounts {
        make_parent(path)?;
        if *is_dir {
            fs::create_dir_all(below(here, path))
        } else {
            fs::write(below(here, path), "")
        }?;
    }
    let is_of_mesos = launch.spec.image.as_ref().is_some_and(|image| image.is_unified);
    let of_mesos = is_of_mesos.then(|| (MESOS_SANDBOX.into(), launch.sandbox.clone()));
    let links: Vec<_> = shown.links.iter().chain(&of_mesos).collect();
    // Directories come first, so that none is made behind a link. A link whose path is taken is left out.
    links.iter().try_for_each(|(link, _)| make_parent(link))?;
    links.iter().for_each(|(link, target)| _ = symlink(target, below(here, link)));
    Ok(())
}

fn open_layers(layers: &[PathBuf]) -> io::Result<Vec<OwnedFd>> {
    let mut lower = Vec::new();
    for layer in layers {
        let content =
            safe_path::open(cache_entry::open(layer)?, CONTENT.as_ref(), OFlag::O_DIRECTORY)?;
        // The kernel ignores that mark on the top of a layer.
        let hides_all = xattr::read(&safe_path::of(&content), OPAQUE).is_ok();
        lower.push(content);
        if hides_all {
            break;
        }
    }
    Ok(lower)
}

fn mount_overlay(lower: &[OwnedFd], upper: &Path, work: &Path, root: &Path) -> io::Result<()> {
    let (upper, work) = (File::open(upper)?, File::open(work)?);
    // The options have to fit into a page, and numbers need no escaping.
    chdir("/proc/self/fd")?;
    let numbers: Vec<_> = lower.iter().map(|layer| layer.as_raw_fd().to_string()).collect();
    // Without `volatile`, the task's exit would sync the node's whole file system.
    let options = format!(
        "lowerdir={},upperdir={},workdir={},userxattr,index=off,volatile",
        numbers.join(":"),
        upper.as_raw_fd(),
        work.as_raw_fd()
    );
    Ok(mount(
        Some("overlay"),
        root,
        Some("overlay"),
        MsFlags::MS_NOSUID | MsFlags::MS_NODEV,
        Some(&*options),
    )?)
}

/// Adds the node's resolver, the task's account and its working directory to the image in this directory.
fn complete(
    launch: &SupervisorSpec,
    hosts: Option<&[u8]>,
    (uid, gid): (Uid, Gid),
) -> io::Result<()> {
    let root = OwnedFd::from(File::open(".")?);
    let replace = |path: &str, content: &[u8]| {
        let path = below(Path::new("."), path);
        let _ = fs::remove_file(&path);
        io::Write::write_all(&mut File::create_new(path)?, content)
    };
    for path in NETWORK_FILES {
        fs::read(path).map_or(Ok(()), |content| replace(path, &content))?;
    }
    hosts.map_or(Ok(()), |content| replace(hosts::OF_NODE, content))?;
    let name = launch.spec.user_name().map_or("root", String::as_str);
    for (path, line) in accounts::lines(name, (uid, gid), launch) {
        let of_image = read_accounts(&root, path.trim_start_matches('/')).unwrap_or_default();
        replace(path, accounts::add(path, &line, &of_image).as_bytes())?;
    }
    if let Some(dir) = launch.spec.image.as_ref().and_then(|image| image.working_dir.as_ref()) {
        // If that fails and the directory is missing, the task's start says so.
        let _ = safe_path::open_or_make(&root, &below(Path::new("."), dir), None);
    }
    Ok(())
}

fn read_accounts(root: &OwnedFd, path: &str) -> Option<String> {
    let found = safe_path::open_in_root(root, path.as_ref(), OFlag::O_PATH).ok()?;
    fstat(&found).ok().filter(|found| found.st_mode & libc::S_IFMT == libc::S_IFREG)?;
    let file = File::from(safe_path::open_in_root(root, path.as_ref(), OFlag::O_RDONLY).ok()?);
    io::read_to_string(file.take(MAX_ACCOUNTS_BYTES)).ok()
}
