//! Persistent volumes: directories that outlive tasks, seen from their sandboxes.
//!
//! `<state>/volumes/<role>/<id>`, made when a task first uses it. A slash in the role is written as
//! a backslash, which no role has.

use super::{ContainerError, ContainerSpec, Layout, Shared, layout::PRIVATE, nesting};
use headroom_linux::safe_path;
use nix::{
    errno::Errno,
    fcntl::AtFlags,
    sys::stat::{Mode, mkdirat},
    unistd::{Gid, Uid, fchownat},
};
use serde::{Deserialize, Serialize};
use std::{
    fs::{self, File},
    io,
    os::unix::fs::{PermissionsExt as _, chown, symlink},
    path::{Component, Path, PathBuf},
};
use uuid::Uuid;

/// The way to a volume can be passed by anyone, but not listed.
const PASSABLE: u32 = 0o711;
const VOLUME: u32 = 0o750;

/// A volume of a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeSpec {
    /// Whose.
    pub role: String,
    /// Unique among that role's.
    pub id: String,
    /// Where the task sees it, from its sandbox.
    pub container_path: String,
}

impl Layout {
    /// `<state>/volumes`.
    pub fn volumes(&self) -> PathBuf {
        self.state().join("volumes")
    }

    /// `<state>/volumes/removed\`: volumes that a thread deletes. No role has such a name.
    pub fn removed_volumes(&self) -> PathBuf {
        self.volumes().join("removed\\")
    }

    /// Where a role's volume is; `None` for names that can't be directories.
    pub fn volume(&self, role: &str, id: &str) -> Option<PathBuf> {
        let role = role.replace('/', "\\");
        let plain = |name: &str| {
            let mut steps = Path::new(name).components();
            matches!(steps.next(), Some(Component::Normal(_))) && steps.next().is_none()
        };
        (plain(&role) && plain(id)).then(|| self.volumes().join(role).join(id))
    }
}

/// Makes a container's volumes where they are not there yet; returns where they are, and where the
/// container sees them from its sandbox.
pub(crate) fn make_all(
    layout: &Layout,
    spec: &ContainerSpec,
    user: Option<(Uid, Gid)>,
) -> Result<Vec<(PathBuf, String)>, ContainerError> {
    let fault = |path: &Path, operation, source| fault(spec, path, operation, source);
    let one = |dir: Option<PathBuf>, container_path: &str| {
        let inside = Path::new(container_path);
        let odd = || fault(inside, "use the volume", io::ErrorKind::InvalidInput.into());
        let in_docker = spec.docker.is_some();
        let plain = |step| match step {
            Component::Normal(_) => true,
            Component::RootDir => in_docker,
            _ => false,
        };
        let dir = dir.filter(|_| inside.components().all(plain)).ok_or_else(odd)?;
        Ok((dir, container_path.to_owned()))
    };
    let kept = spec.volumes.iter().map(|volume| {
        let (dir, inside) = one(layout.volume(&volume.role, &volume.id), &volume.container_path)?;
        make(&dir, user).map_err(|source| fault(&dir, "create the volume", source))?;
        // As in Mesos, the volume itself is the user's that has it now, and the files in it stay what
        // they are. No task can put a link in its place: the directory above is the agent's.
        // An image's own user is unknown here, so what somebody has set for it stays.
        let user = user.filter(|_| spec.docker.as_ref().is_none_or(|docker| docker.user.is_some()));
        give(&dir, user).map_err(|source| fault(&dir, "change the owner of the volume", source))?;
        Ok((dir, inside))
    });
    let shared = spec.outer().map(|outer| &outer.shared[..]).unwrap_or_default().iter();
    let shared = shared.map(|shared| {
        let (dir, inside) = one(layout.shared(spec, shared), &shared.container_path)?;
        make_shared(layout, spec, shared, user)
            .map_err(|source| fault(&dir, "create the shared directory", source))?;
        Ok((dir, inside))
    });
    kept.chain(shared).collect()
}

/// Makes a container's volumes where they are not there yet, and links them into its sandbox.
pub(crate) fn link(
    layout: &Layout,
    spec: &ContainerSpec,
    sandbox: &Path,
    user: Option<(Uid, Gid)>,
) -> Result<(), ContainerError> {
    let mut volumes = make_all(layout, spec, user)?;
    // The task's process mounts these.
    let shared = spec.outer().map(|outer| &outer.shared[..]).unwrap_or_default();
    let mounted =
        |inside: &str| shared.iter().any(|it| it.read_only && it.container_path == inside);
    volumes.retain(|(_, inside)| !mounted(inside));
    for (at, (dir, inside)) in volumes.iter().enumerate() {
        // The link would be in the other volume, where tasks can change the way to it.
        let mut others = volumes.iter().enumerate().filter(|(other, _)| *other != at);
        if let Some((_, (_, other))) =
            others.find(|(_, (_, other))| Path::new(inside).starts_with(other))
        {
            let why =
                format!("it is in the volume at {other}, which only Docker containers can have");
            let source = io::Error::new(io::ErrorKind::InvalidInput, why);
            return Err(fault(spec, Path::new(inside), "link the volume", source));
        }
        let place = sandbox.join(inside);
        let parent = place.parent().unwrap_or(sandbox);
        let linked = fs::create_dir_all(parent).and_then(|()| symlink(dir, &place));
        linked.map_err(|source| fault(spec, &place, "link the volume", source))?;
    }
    Ok(())
}

/// Makes a shared directory. Tasks can change a way to it that leads through another one of theirs.
fn make_shared(
    layout: &Layout,
    spec: &ContainerSpec,
    shared: &Shared,
    user: Option<(Uid, Gid)>,
) -> io::Result<()> {
    let (sandbox, path) = (layout.sandbox(spec), Path::new(&shared.name));
    let root = File::open(nesting::outer_sandbox(&sandbox).unwrap_or(&sandbox))?;
    let (above, user) = (path.parent().unwrap_or(Path::new("")), user.filter(|_| is_root()));
    // Only the directory itself is the task's.
    let above = safe_path::open_or_make(&root.into(), above, None)?;
    let name = path.file_name().unwrap_or_default();
    match mkdirat(&above, name, Mode::from_bits_truncate(VOLUME)) {
        Ok(()) => {
            let ids = user.map_or((None, None), |(uid, gid)| (Some(uid), Some(gid)));
            fchownat(&above, name, ids.0, ids.1, AtFlags::AT_SYMLINK_NOFOLLOW)?;
            Ok(())
        }
        Err(Errno::EEXIST) => Ok(()),
        Err(errno) => Err(errno.into()),
    }
}

fn is_root() -> bool {
    Uid::effective().is_root()
}

fn fault(
    spec: &ContainerSpec,
    path: &Path,
    operation: &'static str,
    source: io::Error,
) -> ContainerError {
    ContainerError::Io { id: spec.id.clone(), path: path.to_owned(), operation, source }
}

fn make(dir: &Path, user: Option<(Uid, Gid)>) -> io::Result<()> {
    for above in [dir.parent().and_then(Path::parent), dir.parent()].into_iter().flatten() {
        if !above.exists() {
            fs::create_dir_all(above)?;
            fs::set_permissions(above, fs::Permissions::from_mode(PASSABLE))?;
        }
    }
    match fs::create_dir(dir) {
        Ok(()) => {
            fs::set_permissions(dir, fs::Permissions::from_mode(VOLUME))?;
            give(dir, user)
        }
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(error),
    }
}

/// Without root, everything stays the agent's.
pub(crate) fn give(dir: &Path, user: Option<(Uid, Gid)>) -> io::Result<()> {
    match user.filter(|_| is_root()) {
        Some((uid, gid)) => chown(dir, Some(uid.as_raw()), Some(gid.as_raw())),
        None => Ok(()),
    }
}

/// Takes a volume away at once and for good; a thread deletes its files (see [`super::Remover`]). One that
/// was never used is not there.
///
/// # Errors
/// It can't be moved.
pub fn destroy(layout: &Layout, role: &str, id: &str) -> io::Result<()> {
    let dir = layout.volume(role, id).ok_or(io::ErrorKind::InvalidInput)?;
    let removed = layout.removed_volumes();
    fs::create_dir_all(&removed)?;
    fs::set_permissions(&removed, fs::Permissions::from_mode(PRIVATE))?;
    tolerate_missing(fs::rename(&dir, removed.join(Uuid::new_v4().to_string())))?;
    // Otherwise a power cut can bring the volume back, also if an earlier attempt has moved it, and the next
    // volume of this id would have its files.
    let role = dir.parent().unwrap_or(&dir);
    tolerate_missing(File::open(role).and_then(|role| role.sync_all()))?;
    File::open(&removed)?.sync_all()
}

fn tolerate_missing(done: io::Result<()>) -> io::Result<()> {
    match done {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        done => done,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt as _;

    #[test]
    fn a_volume_is_its_latest_users() {
        if !Uid::effective().is_root() {
            return headroom_test_support::skip!("only root can give directories away");
        }
        let state = tempfile::tempdir().unwrap();
        let layout = Layout::new(state.path());
        let (role, id) = ("eng".into(), "v1".into());
        let mut spec = super::super::spec::tests::spec();
        spec.volumes = vec![VolumeSpec { role, id, container_path: "data".into() }];
        for id in [1234, 4321] {
            let user = Some((Uid::from_raw(id), Gid::from_raw(id)));
            let (dir, _) = make_all(&layout, &spec, user).unwrap().remove(0);
            let found = fs::metadata(dir).unwrap();
            assert_eq!((found.uid(), found.gid()), (id, id));
        }
    }

    #[test]
    fn a_volume_outlives_sandboxes_until_it_is_destroyed() {
        let state = tempfile::tempdir().unwrap();
        let layout = Layout::new(state.path());
        let spec = |path: &str| {
            let mut spec = super::super::spec::tests::spec();
            let (role, id) = ("eng/web".into(), "v1".into());
            spec.volumes = vec![VolumeSpec { role, id, container_path: path.into() }];
            spec
        };
        let sandbox = |name: &str| {
            let sandbox = state.path().join(name);
            fs::create_dir(&sandbox).unwrap();
            sandbox
        };
        let (one, two) = (sandbox("one"), sandbox("two"));
        link(&layout, &spec("data/db"), &one, None).unwrap();
        fs::write(one.join("data/db/file"), "kept").unwrap();
        fs::remove_dir_all(&one).unwrap();
        link(&layout, &spec("db"), &two, None).unwrap();
        assert_eq!(fs::read_to_string(two.join("db/file")).unwrap(), "kept");
        for bad in ["../out", "/etc", ""] {
            assert!(link(&layout, &spec(bad), &two, None).is_err(), "{bad} was taken");
        }
        let mut nested = spec("data");
        nested
            .volumes
            .push(VolumeSpec { container_path: "data/wal".into(), ..nested.volumes[0].clone() });
        let three = sandbox("three");
        for path in ["data", "data/wal/x"] {
            nested.volumes[0].container_path = path.into();
            let fault = link(&layout, &nested, &three, None).unwrap_err();
            assert!(format!("{fault:?}").contains("only Docker"), "{fault:?}");
        }
        destroy(&layout, "eng/web", "v1").unwrap();
        destroy(&layout, "eng/web", "v1").unwrap();
        assert!(fs::read_to_string(two.join("db/file")).is_err());
        assert_eq!(
            fs::read_dir(layout.removed_volumes()).unwrap().count(),
            1,
            "left to the remover"
        );
        assert!(destroy(&layout, "..", "v1").is_err() && destroy(&layout, "a", "../b").is_err());
    }
}
