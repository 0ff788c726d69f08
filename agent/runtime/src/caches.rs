//! The node's caches of images and of packages. Each user has their own, and so has each person or token that runs tasks
//! as that user: nobody runs what somebody else has put there, or an image that only somebody else may pull.
//!
//! Nothing in them is synced, because that would keep the disk from its owners. So they count for one boot only.
//!
//! | what may fail | what follows |
//! |---|---|
//! | a puller | its unfinished layers have no lock, and are deleted; its whole ones serve the next pull |
//! | the agent | its pullers exit, and supervisors ask the next agent; the layers of running tasks stay locked |
//! | a supervisor | its locks go, and the agent kills its task |
//! | the node's power | the next agent deletes both caches |
//! | a layer is evicted before the supervisor locks it | the supervisor has it pulled again |

pub mod eviction;

use crate::containers::{ContainerSpec, Layout, user::TaskUser};
use headroom_agent_fetcher::{
    cache_entry::{self, CONTENT},
    image::{self, ImageConfig, PulledImage},
};
use headroom_linux::{boot::boot_id, safe_path};
use headroom_proto::images::is_sha256;
use headroom_server::store::ObjectId;
use nix::{fcntl::OFlag, unistd::Uid};
use std::{
    fs::{self, DirBuilder, File},
    io,
    os::{
        fd::OwnedFd,
        unix::fs::{DirBuilderExt as _, lchown},
    },
    path::{Path, PathBuf},
    time::SystemTime,
};

/// In a user's cache: a directory for each Python environment. Tasks lock those that they use.
pub(crate) const ENVIRONMENTS: &str = "environments";

/// Each with its directory in a user's cache.
const PACKAGE_VARIABLES: [(&str, &str); 5] = [
    ("CONDA_PKGS_DIRS", "conda"),
    ("PIP_CACHE_DIR", "pip"),
    ("PIXI_CACHE_DIR", "pixi"),
    ("UV_CACHE_DIR", "uv"),
    ("UV_PYTHON_INSTALL_DIR", "python"),
];

impl Layout {
    /// `<state>/meta/images/<boot>`.
    fn images(&self) -> PathBuf {
        self.meta().join("images").join(boot())
    }

    /// `<state>/packages/<boot>`.
    fn packages(&self) -> PathBuf {
        self.state().join("packages").join(boot())
    }

    pub fn images_of(&self, spec: &ContainerSpec, user: Option<&TaskUser>) -> PathBuf {
        let uid = user.map_or(Uid::effective(), |user| user.ids().0);
        self.images().join(format!("{uid}-{}", ObjectId::key_of(&spec.principal)))
    }
}

fn boot() -> String {
    boot_id().unwrap_or_else(|_| "unknown".to_owned()).chars().take(8).collect()
}

/// Makes a directory that only `user` can enter. Those above it are the agent's.
pub fn make_dir_of(user: Option<&TaskUser>, dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o711).create(dir.parent().unwrap_or(dir))?;
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    user.map(TaskUser::ids)
        .map_or(Ok(()), |(uid, gid)| lchown(dir, Some(uid.as_raw()), Some(gid.as_raw())))
}

/// Gives the task of a job its user's cache of packages, unless it brings a home with caches of its own.
pub fn add_package_cache(layout: &Layout, spec: &mut ContainerSpec) {
    let has_home = spec.env.contains_key("HOME") && spec.isolation.is_none();
    if spec.job.is_none()
        || spec.docker.is_some()
        || has_home
        || spec.env.contains_key("XDG_CACHE_HOME")
    {
        return;
    }
    let owner = format!("{}\0{}", spec.user.as_deref().unwrap_or_default(), spec.principal);
    let entry = layout.packages().join(ObjectId::key_of(&owner));
    for (name, dir) in PACKAGE_VARIABLES {
        spec.set_default(name, entry.join(CONTENT).join(dir).display().to_string());
    }
    if spec.isolation.is_some() {
        // Its cache is another mount than its sandbox, and uv would warn of that each time.
        spec.set_default("UV_LINK_MODE", "copy");
    }
    spec.package_cache = Some(entry);
}

/// Makes the entry if it is missing, and keeps it until the file is closed.
pub(crate) fn hold_packages(entry: &Path, user: Option<&TaskUser>) -> io::Result<File> {
    let hold = || {
        DirBuilder::new().recursive(true).mode(0o711).create(entry)?;
        cache_entry::hold(entry)
    };
    // It may be evicted between the two steps.
    let lock = hold().or_else(|_| hold())?;
    make_dir_of(user, &entry.join(CONTENT)).map(|()| lock)
}

/// The directory with the environments of an entry. Its user can replace it.
fn open_environments(entry: &File) -> Option<OwnedFd> {
    safe_path::open(entry, &Path::new(CONTENT).join(ENVIRONMENTS), OFlag::O_DIRECTORY).ok()
}

/// Keeps the environment with this `venv` while the cache is trimmed, until the file is closed.
pub(crate) fn hold_environment(entry: &File, venv: &Path) -> Option<File> {
    let all = open_environments(entry)?;
    let own = cache_entry::open(&safe_path::of(&all).join(venv.parent()?.file_name()?)).ok()?;
    own.try_lock_shared().ok().map(|()| own)
}

/// An image whose layers stay for as long as this exists.
#[derive(Debug)]
pub struct HeldImage {
    /// `None`: the cache does not know its digest.
    pub(crate) sha256: Option<String>,
    pub(crate) config: ImageConfig,
    /// The topmost first.
    pub(crate) layers: Vec<PathBuf>,
    _locks: Vec<File>,
}

impl HeldImage {
    /// `dir`: one user's images. `None`: some of it is missing there.
    pub fn find(dir: &Path, reference: &str) -> Option<Self> {
        let (image, layers) = read_image(&dir.join(image::file_name(reference)))?;
        let locks =
            layers.iter().map(|layer| cache_entry::hold(layer).ok()).collect::<Option<_>>()?;
        Some(Self { sha256: image.sha256, config: image.config, layers, _locks: locks })
    }
}

/// With the directories of its layers.
fn read_image(path: &Path) -> Option<(PulledImage, Vec<PathBuf>)> {
    let dir = path.parent()?;
    let image: PulledImage =
        cache_entry::read_json(&cache_entry::open(dir).ok()?, path.file_name()?)?;
    let layers = image
        .layers
        .iter()
        .map(|name| is_sha256(name).then(|| dir.join(name)))
        .collect::<Option<_>>()?;
    Some((image, layers))
}

fn children(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// The images that are whole, the last used first. Forgets the others.
pub fn list_images(layout: &Layout) -> Vec<PulledImage> {
    let with_time = |path: &Path| {
        let (image, layers) = read_image(path)?;
        let times = layers
            .iter()
            .map(|layer| fs::symlink_metadata(layer).and_then(|it| it.modified()).ok());
        Some((times.min()??, image))
    };
    let files = children(&layout.images()).flat_map(|dir| children(&dir));
    let mut images = Vec::<(SystemTime, _)>::new();
    for path in files.filter(|path| path.extension().is_some_and(|it| it == "json")) {
        match with_time(&path) {
            Some(image) => images.push(image),
            None => _ = fs::remove_file(path),
        }
    }
    images.sort_by_key(|(used, _)| std::cmp::Reverse(*used));
    images.into_iter().map(|(_, image)| image).collect()
}
