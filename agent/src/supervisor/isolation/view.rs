//! Builds the file system that an isolated task sees: the node's, read-only, with mounts on top.
//!
//! Init does this before any process of the task exists, so the task can't change a path meanwhile.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use nix::fcntl::{AT_FDCWD, OFlag, OpenHow, ResolveFlag, openat2};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::stat::{Mode, mkdirat, umask};

use super::mount_api::{attach, attach_at, can_isolate, clone_tree, clone_tree_at, set_read_only};
use crate::containers::{Isolation, Layout, SupervisorSpec, outer_sandbox, private_dir};
use crate::supervisor::user::TaskUser;

const NONE: Option<&str> = None;
/// Stay visible in a hidden `/run`: the lookup of hosts and users, NVIDIA's daemons, and the programs of NixOS.
const NODE_SERVICES: [&str; 8] = [
    "/run/systemd/resolve",
    "/run/nscd",
    "/run/nslcd",
    "/var/lib/sss/pipes",
    "/run/nvidia-persistenced",
    "/run/nvidia-fabricmanager",
    "/run/opengl-driver",
    "/run/current-system",
];
const TEMPORARY: [&str; 2] = ["/tmp", "/var/tmp"];
const SHARED_MEMORY: &str = "/dev/shm";
/// Root may write there without any capability.
const KERNEL_SETTINGS: [&str; 4] = ["/proc/sys", "/proc/sysrq-trigger", "/proc/irq", "/proc/bus"];

/// What is put at a path.
enum Content {
    /// A read-only directory that has only the mount points of later layers.
    Empty,
    /// A file that nobody may open.
    Unreadable(OwnedFd),
    /// A new file system, by its type and options.
    New(&'static str, String),
    /// A directory or file of the node.
    Tree { tree: OwnedFd, is_dir: bool },
    /// A directory of the node whose path the task's user may be able to change.
    Granted { tree: OwnedFd, user: Option<TaskUser> },
    /// A directory on which one process mounts something.
    MountPoint,
}

struct Layer {
    /// As the settings or the task name it.
    path: PathBuf,
    /// Without symbolic links.
    real: PathBuf,
    content: Content,
}

#[derive(Default)]
struct View {
    layers: Vec<Layer>,
}

/// Moves this process into new mount and IPC namespaces, and fills them. The error is a sentence.
pub(super) fn build(
    dir: &Path,
    launch: &SupervisorSpec,
    isolation: &Isolation,
) -> Result<(), String> {
    if !can_isolate() {
        return Err("its node isolates lent tasks, which needs Linux 5.12; the node's operator \
                    can set isolation = \"off\""
            .into());
    }
    umask(Mode::from_bits_truncate(0o022));
    let built = View::of(dir, launch, isolation).and_then(|view| view.mount(launch));
    built.map_err(|error| format!("cannot isolate it from its node: {error}"))
}

/// Where the task may connect to sockets of other processes, such as its own checks to the task.
pub(super) fn socket_dirs(launch: &SupervisorSpec, isolation: &Isolation) -> Vec<PathBuf> {
    let fixed = NODE_SERVICES.iter().chain(&TEMPORARY).chain(&[SHARED_MEMORY]).map(PathBuf::from);
    fixed.chain([own_dir(launch).to_owned()]).chain(isolation.shared().cloned()).collect()
}

/// The tasks of a group share their executor's sandbox.
fn own_dir(launch: &SupervisorSpec) -> &Path {
    let outer = launch.spec.outer().and_then(|_| outer_sandbox(&launch.sandbox));
    outer.unwrap_or(&launch.sandbox)
}

impl View {
    /// Collects the layers, and makes all else read-only.
    fn of(dir: &Path, launch: &SupervisorSpec, isolation: &Isolation) -> io::Result<View> {
        let propagate = |kind| mount(NONE, "/", NONE, MsFlags::MS_REC | kind, NONE);
        unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWIPC)?;
        propagate(MsFlags::MS_SLAVE)?;
        let (mut view, private) = (View::default(), private_dir(dir));
        let layout = Layout::of_container(dir).ok_or(ErrorKind::InvalidInput)?;
        view.add_private(&private, launch.spec.memory_bytes)?;
        let hidden = isolation.hidden_paths.iter().map(PathBuf::as_path);
        for path in hidden.chain([layout.state()]) {
            view.add(path, |real| hiding(real, &private))?;
        }
        let resolver = fs::canonicalize("/etc/resolv.conf").ok().and_then(resolver_in_run);
        for path in NODE_SERVICES.iter().map(PathBuf::from).chain(resolver) {
            if !isolation.hidden_paths.contains(&path) {
                view.add(&path, |real| copy_of(real, false))?;
            }
        }
        let volumes = launch.spec.volumes.iter().filter_map(|it| layout.volume(&it.role, &it.id));
        for path in
            volumes.chain([own_dir(launch).to_owned()]).chain(isolation.writable_paths.clone())
        {
            view.add(&path, |real| copy_of(real, true))?;
        }
        if let Some(path) = &isolation.granted_dir {
            let user = TaskUser::of(&launch.spec).map_err(io::Error::other)?;
            let dir =
                TaskUser::with_file_access(user.as_ref(), || open_without_links(AT_FDCWD, path));
            let tree = dir.and_then(|dir| clone_tree_at(dir, Path::new("")));
            let content =
                Content::Granted { tree: tree.map_err(io::Error::from).map_err(at(path))?, user };
            view.layers.push(Layer { path: path.clone(), real: path.clone(), content });
        }
        if let Some(cache) = launch.fetch.as_ref().and_then(|fetch| fetch.cache.as_ref()) {
            view.add(cache, |_| Ok(Content::MountPoint))?;
        }
        // A later mount of the node would arrive writable.
        propagate(MsFlags::MS_PRIVATE)?;
        set_read_only(File::open("/")?, true)?;
        Ok(view)
    }

    /// Adds what the task has to itself.
    fn add_private(&mut self, private: &Path, memory_bytes: u64) -> io::Result<()> {
        for (number, path) in TEMPORARY.iter().enumerate() {
            let own = private.join(number.to_string());
            fs::create_dir_all(&own)?;
            fs::set_permissions(&own, Permissions::from_mode(0o1777))?;
            self.add(Path::new(path), |_| copy_of(&own, true))?;
        }
        let shared_memory = ("tmpfs", format!("mode=1777,size={memory_bytes}"));
        let others = [("/proc", "proc"), ("/dev/mqueue", "mqueue")];
        let others = others.map(|(path, kind)| (path, (kind, String::new())));
        for (path, (kind, options)) in others.into_iter().chain([(SHARED_MEMORY, shared_memory)]) {
            self.add(Path::new(path), |_| Ok(Content::New(kind, options)))?;
        }
        Ok(())
    }

    /// Leaves out a path that the node does not have.
    fn add(
        &mut self,
        path: &Path,
        content: impl FnOnce(&Path) -> io::Result<Content>,
    ) -> io::Result<()> {
        let real = match fs::canonicalize(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            found => found.map_err(at(path))?,
        };
        let content = content(&real).map_err(at(path))?;
        self.layers.push(Layer { path: path.to_owned(), real, content });
        Ok(())
    }

    fn mount(mut self, launch: &SupervisorSpec) -> io::Result<()> {
        // The most specific path wins, and among equal ones the later layer.
        self.layers.sort_by_key(|layer| layer.real.components().count());
        let mut hidden = Vec::new();
        for layer in &self.layers {
            hidden.extend(layer.mount().map_err(at(&layer.path))?);
        }
        let named = self.layers.iter().filter(|layer| layer.path != layer.real);
        let shown = named.filter(|layer| layer.real.exists());
        let links = shown.map(|layer| (&layer.path, &layer.real));
        for (link, target) in links.chain(launch.home.iter().map(|home| (home, &launch.sandbox))) {
            // A link on the way was in a directory that is hidden now.
            if !link.exists() {
                make_parent(link).and_then(|()| symlink(target, link)).map_err(at(link))?;
            }
        }
        for path in KERNEL_SETTINGS.iter().map(Path::new).filter(|path| path.exists()) {
            let tree = clone_tree(path)?;
            set_read_only(&tree, true).and_then(|()| attach(&tree, path))?;
        }
        Ok(hidden.iter().try_for_each(|dir| set_read_only(dir, false))?)
    }
}

impl Layer {
    /// Returns a hidden directory, which stays writable until all mount points are in it.
    fn mount(&self) -> io::Result<Option<File>> {
        let path = &self.real;
        let mount_new = |kind: &str, options: &str| {
            let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
            mount(Some(kind), path, Some(kind), flags, Some(options).filter(|it| !it.is_empty()))
        };
        match &self.content {
            // An earlier layer hides it.
            Content::Empty | Content::Unreadable(_) if !path.exists() => {}
            Content::Empty => {
                mount_new("tmpfs", "mode=755,size=1m")?;
                return File::open(path).map(Some);
            }
            Content::Unreadable(file) => attach(file, path)?,
            Content::New(kind, options) => {
                fs::create_dir_all(path)?;
                mount_new(kind, options)?;
            }
            Content::Tree { tree, is_dir } => {
                if *is_dir {
                    fs::create_dir_all(path)?;
                } else if !path.exists() {
                    make_parent(path).and_then(|()| fs::write(path, ""))?;
                }
                attach(tree, path)?;
            }
            Content::Granted { tree, user } => {
                let visible = TaskUser::with_file_access(user.as_ref(), || {
                    open_without_links(AT_FDCWD, path)
                });
                attach_at(tree, visible.or_else(|_| make_without_links(path))?, Path::new(""))?;
            }
            Content::MountPoint => fs::create_dir_all(path)?,
        }
        Ok(None)
    }
}

fn open_without_links(above: impl AsFd, path: &Path) -> nix::Result<OwnedFd> {
    let how = OpenHow::new().flags(OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC);
    openat2(above, path, how.resolve(ResolveFlag::RESOLVE_NO_SYMLINKS))
}

/// Makes a mount point in a directory that an earlier layer has emptied.
fn make_without_links(path: &Path) -> nix::Result<OwnedFd> {
    let root = open_without_links(AT_FDCWD, Path::new("/"))?;
    path.iter().skip(1).map(Path::new).try_fold(root, |above, name| {
        // It may exist, and other errors show when it is opened.
        let _ = mkdirat(&above, name, Mode::from_bits_truncate(0o755));
        open_without_links(&above, name)
    })
}

fn hiding(real: &Path, private: &Path) -> io::Result<Content> {
    if real.is_dir() {
        return Ok(Content::Empty);
    }
    let file = private.join("unreadable");
    File::create(&file)?.set_permissions(Permissions::from_mode(0o000))?;
    let tree = clone_tree(&file)?;
    set_read_only(&tree, false)?;
    Ok(Content::Unreadable(tree))
}

fn copy_of(real: &Path, is_writable: bool) -> io::Result<Content> {
    let tree = clone_tree(real)?;
    if !is_writable {
        set_read_only(&tree, true)?;
    }
    Ok(Content::Tree { tree, is_dir: real.is_dir() })
}

/// What must stay visible for `/etc/resolv.conf` to lead to `target`. Its directory is better than the file,
/// which resolvers replace.
fn resolver_in_run(target: PathBuf) -> Option<PathBuf> {
    let dir = target.parent().filter(|dir| dir.starts_with("/run"))?;
    Some(if dir == Path::new("/run") { target } else { dir.to_owned() })
}

fn make_parent(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)
}

fn at(path: &Path) -> impl Fn(io::Error) -> io::Error + '_ {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_resolver_keeps_its_file_and_never_all_of_run() {
        let kept = |target: &str| resolver_in_run(target.into());
        assert_eq!(kept("/run/resolvconf/resolv.conf"), Some("/run/resolvconf".into()));
        assert_eq!(kept("/run/resolv.conf"), Some("/run/resolv.conf".into()));
        assert_eq!(kept("/etc/resolv.conf"), None);
    }
}
