//! Builds the file system that an isolated task sees: the node's, read-only, with mounts on top.
//!
//! Init does this before any process of the task exists. But other processes of its user may change the paths in a
//! home, and a file server may refuse root there. So those are opened as that user, and without links.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use headroom_agent_fetcher::cache_entry::CONTENT;
use headroom_linux::mount_api::{
    attach, attach_at, can_isolate, clone_tree, clone_tree_at, set_read_only,
};
use nix::fcntl::AT_FDCWD;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::stat::{Mode, SFlag, mkdirat, mknodat, umask};

use super::image_root::{self, OwnRoot, SUBCONTAINER_ROOT, Shown, at, open_without_links};
use super::node_mounts::{MountTable, NodeMounts, detach};
use super::reuse::Reuse;
use crate::containers::batch::shares_container;
use crate::containers::user::TaskUser;
use crate::containers::{
    Isolation, Layout, SupervisorSpec, TEMPORARY_DIRS, outer_sandbox, private_dir, temporary_dir,
};

const NONE: Option<&str> = None;
/// Stay visible in a hidden `/run`: the lookup of hosts and users, NVIDIA's daemons, and the programs of NixOS.
pub(super) const NODE_SERVICES: [&str; 8] = [
    "/run/systemd/resolve",
    "/run/nscd",
    "/run/nslcd",
    "/var/lib/sss/pipes",
    "/run/nvidia-persistenced",
    "/run/nvidia-fabricmanager",
    "/run/opengl-driver",
    "/run/current-system",
];
const TEMPORARY: [&str; 2] = [TEMPORARY_DIRS[0].0, TEMPORARY_DIRS[1].0];
const SHARED_MEMORY: &str = "/dev/shm";
const MESSAGE_QUEUES: &str = "/dev/mqueue";
const TERMINALS: &str = "/dev/pts";
/// With a file system of its own, a task also cannot take the terminals that `kernel.pty.reserve` keeps for the node.
const TERMINAL_OPTIONS: &str = "newinstance,ptmxmode=0666,max=256";
/// What a hidden `/dev` gets back.
const DEVICE_LINKS: [(&str, &str); 5] = [
    ("/dev/fd", "/proc/self/fd"),
    ("/dev/stdin", "/proc/self/fd/0"),
    ("/dev/stdout", "/proc/self/fd/1"),
    ("/dev/stderr", "/proc/self/fd/2"),
    ("/dev/ptmx", "pts/ptmx"),
];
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
    /// The same, writable, at a path that the task's user may be able to change.
    Shared { tree: OwnedFd, is_dir: bool },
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

struct View {
    layers: Vec<Layer>,
    user: Option<TaskUser>,
    /// In the node's own mount namespace.
    node_root: File,
    /// Keep the node from unmounting what the kernel could not take from the task.
    held: Vec<OwnedFd>,
    image: Option<OwnRoot>,
}

/// Moves this process into new mount and IPC namespaces, and fills them. The error is a sentence.
pub(super) fn build(
    dir: &Path,
    launch: &SupervisorSpec,
    isolation: &Isolation,
    user: Option<TaskUser>,
    image_layers: &[PathBuf],
) -> Result<(NodeMounts, Option<Reuse>), String> {
    if !can_isolate() {
        return Err("its node isolates lent tasks, which needs Linux 5.12; the node's operator \
                    can set isolation = \"off\""
            .into());
    }
    umask(Mode::from_bits_truncate(0o022));
    let built = MountTable::open()
        .and_then(|node| View::of(dir, launch, isolation, user, image_layers)?.mount(launch, node));
    built.map_err(|error| format!("cannot isolate it from its node: {error}"))
}

/// Where the task may connect to sockets of other processes, such as its own checks to the task.
pub(super) fn socket_dirs(launch: &SupervisorSpec, isolation: &Isolation) -> Vec<PathBuf> {
    let fixed = NODE_SERVICES.iter().chain(&TEMPORARY).chain(&[SHARED_MEMORY]).map(PathBuf::from);
    fixed.chain([own_dir(launch).to_owned()]).chain(isolation.shared().cloned()).collect()
}

/// Where the task may write, as far as the mounts there allow it.
pub(super) fn writable_dirs(launch: &SupervisorSpec, isolation: &Isolation) -> Vec<PathBuf> {
    let volumes = launch.spec.volumes.iter().map(|volume| &volume.container_path);
    let mounted = volumes.chain(launch.spec.mounts.iter().map(|volume| &volume.container_path));
    let mut dirs = socket_dirs(launch, isolation);
    dirs.extend(["/dev", MESSAGE_QUEUES, "/proc"].map(PathBuf::from));
    dirs.extend(mounted.map(|path| launch.sandbox.join(path)));
    dirs.extend(launch.fetch.as_ref().and_then(|fetch| fetch.cache.clone()));
    dirs.extend(package_cache(launch));
    dirs.extend(launch.spec.image.as_ref().map(|_| PathBuf::from("/")));
    dirs
}

fn package_cache(launch: &SupervisorSpec) -> Option<PathBuf> {
    launch.spec.package_cache.as_ref().map(|entry| entry.join(CONTENT))
}

/// The tasks of a group share their executor's sandbox.
fn own_dir(launch: &SupervisorSpec) -> &Path {
    let outer = launch.spec.outer().and_then(|_| outer_sandbox(&launch.sandbox));
    outer.unwrap_or(&launch.sandbox)
}

impl View {
    /// Collects the layers, and makes all else read-only.
    fn of(
        dir: &Path,
        launch: &SupervisorSpec,
        isolation: &Isolation,
        user: Option<TaskUser>,
        image_layers: &[PathBuf],
    ) -> io::Result<View> {
        let mut view = View {
            layers: Vec::new(),
            user,
            node_root: File::open("/")?,
            held: Vec::new(),
            image: None,
        };
        unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWIPC)?;
        mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_SLAVE, NONE)?;
        let private = private_dir(dir);
        let layout = Layout::of_container(dir).ok_or(ErrorKind::InvalidInput)?;
        view.add_private(&private, launch.spec.memory_bytes)?;
        let hidden = isolation.hidden_paths.iter().map(PathBuf::as_path);
        for path in hidden.chain([layout.state()]) {
            view.add_hidden(path, &private).map_err(at(path))?;
        }
        let resolver = fs::canonicalize("/etc/resolv.conf").ok().and_then(resolver_in_run);
        for path in NODE_SERVICES.iter().map(PathBuf::from).chain(resolver) {
            if !isolation.hidden_paths.contains(&path) {
                view.add(&path, |real| copy_of(real, false))?;
            }
        }
        for path in isolation.readable_paths.iter().flatten() {
            if fs::canonicalize(path)
                .is_ok_and(|real| real == *path || has_only_links_of_root(path))
            {
                view.add_readable(path)?;
            }
        }
        view.add_missing_message_queues();
        let volumes = launch.spec.volumes.iter().filter_map(|it| layout.volume(&it.role, &it.id));
        for path in volumes.chain(package_cache(launch)).chain([own_dir(launch).to_owned()]) {
            view.add(&path, |real| copy_of(real, true))?;
        }
        view.add_shared_paths(isolation)?;
        if let Some(cache) = launch.fetch.as_ref().and_then(|fetch| fetch.cache.as_ref()) {
            view.add(cache, |_| Ok(Content::MountPoint))?;
        }
        for (path, file) in &launch.spec.replaced_files {
            view.add(Path::new(path), |_| copy_of(file, false))?;
        }
        if launch.spec.starts_containers {
            let path = fs::canonicalize(layout.state())?.join(SUBCONTAINER_ROOT);
            view.layers.push(Layer {
                path: path.clone(),
                real: path,
                content: Content::MountPoint,
            });
        }
        if launch.spec.image.is_some() {
            let state = fs::canonicalize(layout.state())?;
            let shown = view.shown_in_image(&state);
            let overlay =
                image_root::create(image_layers, &private, &shown, (launch, view.user.as_ref()))?;
            let path = state.join("root");
            view.layers.push(Layer {
                path: path.clone(),
                real: path.clone(),
                content: Content::MountPoint,
            });
            view.image = Some(OwnRoot { overlay, path, shown });
        }
        set_read_only(File::open("/")?, true)?;
        Ok(view)
    }

    /// The kernel's file systems, what is shared, and the state directory with only the task's own files in it.
    fn shown_in_image(&self, state: &Path) -> Shown {
        let mut shown = Shown::of_kernel();
        for layer in self.layers.iter().filter(|layer| layer.is_shared() || layer.real == state) {
            let is_file = matches!(layer.content, Content::Shared { is_dir: false, .. });
            shown.mounts.push((layer.real.clone(), !is_file));
            let is_link = layer.path != layer.real && !layer.path.iter().any(|step| step == "..");
            shown.links.extend(is_link.then(|| (layer.path.clone(), layer.real.clone())));
        }
        // A mount brings along those below it.
        shown.mounts.sort();
        shown.mounts.dedup_by(|inner, outer| inner.0.starts_with(&outer.0));
        shown
    }

    fn as_user<T>(&self, act: impl FnOnce() -> T) -> T {
        TaskUser::with_file_access(self.user.as_ref(), act)
    }

    fn as_root_or_user<T>(&self, act: impl Fn() -> io::Result<T>) -> io::Result<T> {
        match act() {
            Err(error) if error.kind() == ErrorKind::PermissionDenied => self.as_user(act),
            done => done,
        }
    }

    fn hold(&mut self, real: &Path) {
        let below_root = real.strip_prefix("/").unwrap_or(real);
        let held = self.as_root_or_user(|| Ok(open_without_links(&self.node_root, below_root)?));
        self.held.extend(held);
    }

    fn add_hidden(&mut self, path: &Path, private: &Path) -> io::Result<()> {
        let found = self.as_root_or_user(|| Ok((fs::canonicalize(path)?, fs::metadata(path)?)));
        let Some((real, metadata)) = if_reachable(found)? else { return Ok(()) };
        let content = if metadata.is_dir() { Content::Empty } else { unreadable(private)? };
        self.layers.push(Layer { path: path.to_owned(), real, content });
        Ok(())
    }

    fn add_readable(&mut self, path: &Path) -> io::Result<()> {
        self.add(path, |real| {
            let opened = File::from(open_without_links(AT_FDCWD, real)?);
            let is_dir = opened.metadata()?.is_dir();
            let tree = clone_tree_at(opened, Path::new(""))?;
            set_read_only(&tree, true)?;
            Ok(Content::Tree { tree, is_dir })
        })
    }

    fn add_shared_paths(&mut self, isolation: &Isolation) -> io::Result<()> {
        for path in &isolation.writable_paths {
            let real = if_reachable(self.as_user(|| fs::canonicalize(path))).map_err(at(path))?;
            if let Some(real) =
                real.filter(|real| real == path || self.as_user(|| has_only_links_of_root(path)))
            {
                self.add_shared(path, &real)?;
            }
        }
        for real in isolation.granted_home.iter().chain(&isolation.granted_dir) {
            let leads_there = |home: &&PathBuf| {
                self.as_user(|| fs::canonicalize(home)).is_ok_and(|it| it == *real)
            };
            let path = isolation.account_home.as_ref().filter(leads_there).unwrap_or(real);
            self.add_shared(path, real)?;
        }
        Ok(())
    }

    fn add_shared(&mut self, path: &Path, real: &Path) -> io::Result<()> {
        // An automounter mounts a directory only when something in it is looked up.
        let _ = self.as_user(|| fs::metadata(real.join(".")));
        let content = self.as_user(|| {
            let opened = File::from(open_without_links(AT_FDCWD, real)?);
            Ok(Content::Shared {
                is_dir: opened.metadata()?.is_dir(),
                tree: clone_tree_at(opened, Path::new(""))?,
            })
        });
        self.layers.push(Layer {
            path: path.to_owned(),
            real: real.to_owned(),
            content: content.map_err(at(path))?,
        });
        Ok(())
    }

    /// Adds what the task has to itself.
    fn add_private(&mut self, private: &Path, memory_bytes: u64) -> io::Result<()> {
        for (number, path) in TEMPORARY.iter().enumerate() {
            let own = temporary_dir(private, number);
            fs::create_dir_all(&own)?;
            fs::set_permissions(&own, Permissions::from_mode(0o1777))?;
            self.add(Path::new(path), |_| copy_of(&own, true))?;
        }
        let shared_memory = ("tmpfs", format!("mode=1777,size={memory_bytes}"));
        let others = [("/proc", "proc"), (MESSAGE_QUEUES, "mqueue")];
        let others = others.map(|(path, kind)| (path, (kind, String::new())));
        let terminals = ("devpts", TERMINAL_OPTIONS.to_owned());
        let with_options = [(SHARED_MEMORY, shared_memory), (TERMINALS, terminals)];
        for (path, (kind, options)) in others.into_iter().chain(with_options) {
            self.add(Path::new(path), |_| Ok(Content::New(kind, options)))?;
        }
        Ok(())
    }

    /// Landlock allows `mq_open` only by a rule for this mount, which a node may lack.
    fn add_missing_message_queues(&mut self) {
        let path = PathBuf::from(MESSAGE_QUEUES);
        let devices = self.layers.iter().rfind(|layer| layer.real == Path::new("/dev"));
        let has_own_devices = devices.is_some_and(|layer| matches!(layer.content, Content::Empty));
        if has_own_devices && !path.exists() && Path::new("/proc/sys/fs/mqueue").exists() {
            let content = Content::New("mqueue", String::new());
            self.layers.push(Layer { path: path.clone(), real: path, content });
        }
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

    fn mount(
        mut self,
        launch: &SupervisorSpec,
        node: MountTable,
    ) -> io::Result<(NodeMounts, Option<Reuse>)> {
        let mut task = MountTable::open()?;
        let mut mount_points = task.paths()?;
        let mut layers = std::mem::take(&mut self.layers);
        // The most specific path wins, and among equal ones the later layer.
        layers.sort_by_key(|layer| layer.real.components().count());
        let mut hidden = Vec::new();
        for layer in &layers {
            layer.release_covered(&mut mount_points).map_err(at(&layer.path))?;
            let mounted = self.mount_layer(layer).map_err(at(&layer.path))?;
            hidden.extend(mounted.map(|dir| (&layer.real, dir)));
        }
        restore_links(&layers, launch)?;
        if hidden.iter().any(|(path, _)| *path == Path::new("/dev")) {
            for (link, target) in DEVICE_LINKS.iter().filter(|(link, _)| !Path::new(link).exists())
            {
                symlink(target, link)?;
            }
        }
        for path in KERNEL_SETTINGS.iter().map(Path::new).filter(|path| path.exists()) {
            let tree = clone_tree(path)?;
            set_read_only(&tree, true).and_then(|()| attach(&tree, path))?;
        }
        hidden.iter().try_for_each(|(_, dir)| set_read_only(dir, false))?;
        let image_root = self
            .image
            .take()
            .map(|root| root.mount(self.user.as_ref()).map(|()| root.path))
            .transpose()?;
        let is_reusable = shares_container(&launch.spec.id)
            && image_root.is_none()
            && self.user.as_ref().is_some_and(|user| !user.ids().0.is_root())
            && layers.iter().any(|layer| layer.real == launch.sandbox);
        let reuse = is_reusable.then(|| {
            let around = hidden.into_iter().rfind(|(path, _)| launch.sandbox.starts_with(path));
            let temporary = [&TEMPORARY[..], &[SHARED_MEMORY]].concat();
            Reuse::new(
                (&launch.sandbox, launch.home.as_ref()),
                around.map(|(_, dir)| dir),
                &temporary,
            )
            .ok()
        });
        let layers = layers.iter().map(|layer| (layer.real.clone(), layer.is_shared()));
        let layers = layers.chain(KERNEL_SETTINGS.map(|path| (path.into(), false))).collect();
        Ok((NodeMounts { node, task, layers, image_root, _held: self.held }, reuse.flatten()))
    }

    /// Returns a hidden directory, which stays writable until all mount points are in it.
    fn mount_layer(&mut self, layer: &Layer) -> io::Result<Option<File>> {
        let path = &layer.real;
        let mount_new = |kind: &str, options: &str| {
            let flags = if kind == "devpts" { MsFlags::MS_NOEXEC } else { MsFlags::MS_NODEV };
            let flags = flags | MsFlags::MS_NOSUID;
            mount(Some(kind), path, Some(kind), flags, Some(options).filter(|it| !it.is_empty()))
        };
        match &layer.content {
            // An earlier layer hides it.
            Content::Empty | Content::Unreadable(_)
                if if_reachable(self.as_root_or_user(|| fs::metadata(path)))?.is_none() => {}
            Content::Empty => {
                self.hold(path.parent().unwrap_or(path));
                self.as_root_or_user(|| Ok(mount_new("tmpfs", "mode=755,size=1m")?))?;
                return self.as_root_or_user(|| File::open(path)).map(Some);
            }
            Content::Unreadable(file) => {
                self.hold(path.parent().unwrap_or(path));
                self.as_root_or_user(|| Ok(attach(file, path)?))?;
            }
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
            Content::Shared { tree, is_dir } => {
                self.hold(path);
                let visible = self.as_user(|| open_without_links(AT_FDCWD, path));
                attach_at(
                    tree,
                    visible.or_else(|_| self.make_without_links(path, *is_dir))?,
                    Path::new(""),
                )?;
            }
            Content::MountPoint => fs::create_dir_all(path)?,
        }
        Ok(None)
    }

    /// Makes a mount point in a directory that an earlier layer has emptied.
    fn make_without_links(&self, path: &Path, is_dir: bool) -> io::Result<OwnedFd> {
        let mut above = open_without_links(AT_FDCWD, Path::new("/"))?;
        let mut names = path.iter().skip(1).map(Path::new).peekable();
        while let Some(name) = names.next() {
            // It may exist, and other errors show when it is opened.
            let _ = match is_dir || names.peek().is_some() {
                true => mkdirat(&above, name, Mode::from_bits_truncate(0o755)),
                false => mknodat(&above, name, SFlag::S_IFREG, Mode::empty(), 0),
            };
            above = self.as_root_or_user(|| Ok(open_without_links(&above, name)?))?;
        }
        Ok(above)
    }
}

impl Layer {
    /// Unmounts what this layer will cover, because init could not reach it later.
    fn release_covered(&self, mount_points: &mut Vec<PathBuf>) -> io::Result<()> {
        use Content::{Empty, Shared, Tree};
        if !matches!(self.content, Empty | Tree { is_dir: true, .. } | Shared { is_dir: true, .. })
        {
            return Ok(());
        }
        let stacked = mount_points
            .extract_if(.., |path| *path == self.real)
            .filter(|path| detach(path))
            .count();
        mount_points
            .iter()
            .filter(|path| path.starts_with(&self.real))
            .for_each(|path| _ = detach(path));
        // When the node unmounts this path, the kernel removes whatever is mounted in its place: not the layer, then.
        Ok((0..stacked).try_for_each(|_| {
            mount(Some("tmpfs"), &self.real, Some("tmpfs"), MsFlags::MS_RDONLY, NONE)
        })?)
    }

    const fn is_shared(&self) -> bool {
        matches!(self.content, Content::Shared { .. })
    }
}

/// Makes the links on the way to a layer again, if they were in a directory that is hidden now.
fn restore_links(layers: &[Layer], launch: &SupervisorSpec) -> io::Result<()> {
    let is_users =
        |path: &Path| layers.iter().any(|layer| layer.is_shared() && path.starts_with(&layer.real));
    let shown = layers
        .iter()
        .filter(|layer| !matches!(layer.content, Content::Empty | Content::Unreadable(_)));
    let links = shown
        .map(|layer| (&layer.path, &layer.real))
        .filter(|(path, real)| path != real && !is_users(path));
    for (link, target) in links.chain(launch.home.iter().map(|home| (home, &launch.sandbox))) {
        if link.try_exists().is_ok_and(|exists| !exists) {
            make_parent(link).and_then(|()| symlink(target, link)).map_err(at(link))?;
        }
    }
    Ok(())
}

/// `None`: the node does not have the path, or the task could not get there anyway.
fn if_reachable<T>(found: io::Result<T>) -> io::Result<Option<T>> {
    use ErrorKind::{NotADirectory, NotFound, PermissionDenied};
    match found {
        Err(error) if [NotFound, NotADirectory, PermissionDenied].contains(&error.kind()) => {
            Ok(None)
        }
        found => found.map(Some),
    }
}

/// A link of another user could lead into a hidden path, and would open it.
fn has_only_links_of_root(path: &Path) -> bool {
    let steps = path.ancestors().filter_map(|step| fs::symlink_metadata(step).ok());
    steps.filter(fs::Metadata::is_symlink).map(|link| link.uid()).max() == Some(0)
}

fn unreadable(private: &Path) -> io::Result<Content> {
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
