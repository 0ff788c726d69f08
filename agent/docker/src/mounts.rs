//! What a container sees beside its image: its sandbox, its persistent volumes, and the volumes that it asks for.
//!
//! A relative path of a volume names a place as the container sees its sandbox. On the node that place can be another:
//! a persistent volume covers its directory of the sandbox. Fetched files are there before the container is made.

use std::collections::HashMap;
use std::fs::{self, File};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::{Component, Path, PathBuf};

use bollard::models::{
    Mount, MountBindOptions, MountBindOptionsPropagationEnum, MountType, MountVolumeOptions,
    MountVolumeOptionsDriverConfig,
};
use headroom_agent_runtime::containers::docker::{
    DockerSpec, DockerVolume, Propagation, SANDBOX, Volume, below_sandbox,
};
use headroom_linux::safe_path;
use headroom_proto::v1::DockerMountOptions;
use nix::errno::Errno;
use nix::unistd::{Gid, Uid};

use super::options::{map, text};

/// All mounts of a container, with the directories of its volumes made where nothing was; the error is a sentence.
pub(super) fn mounts(
    docker: &DockerSpec,
    sandbox: &Path,
    persistent: &[(PathBuf, String)],
    owner: Option<(Uid, Gid)>,
) -> Result<Vec<Mount>, String> {
    let view = View::new(sandbox, persistent, owner);
    let mut mounts = vec![bind(sandbox, SANDBOX.into(), false)];
    mounts.extend(persistent.iter().map(|(dir, inside)| bind(dir, below_sandbox(inside), false)));
    for volume in &docker.volumes {
        let reported =
            |error| format!("the volume {:?} cannot be mounted: {error}", volume.host_path);
        let asked = docker.mount_options(volume);
        match &volume.named {
            Some(named) => mounts.push(of_docker(named, volume, &asked)),
            None if volume.is_own() => mounts.extend(view.mounts(volume).map_err(reported)?),
            None => mounts.push(of_node(volume, asked.must_exist).map_err(reported)?),
        }
    }
    Ok(mounts)
}

/// The sandbox as its container sees it.
struct View<'a> {
    sandbox: &'a Path,
    /// Persistent volumes, and where they are in the sandbox.
    persistent: Vec<(&'a Path, PathBuf)>,
    owner: Option<(Uid, Gid)>,
}

impl<'a> View<'a> {
    fn new(
        sandbox: &'a Path,
        persistent: &'a [(PathBuf, String)],
        owner: Option<(Uid, Gid)>,
    ) -> View<'a> {
        let inside = |(dir, path): &'a (PathBuf, String)| {
            let path = below_sandbox(path);
            Some((dir.as_path(), plain(Path::new(&path).strip_prefix(SANDBOX).ok()?)))
        };
        View { sandbox, persistent: persistent.iter().filter_map(inside).collect(), owner }
    }

    /// A place of the sandbox, with the persistent volumes that are below it.
    fn mounts(&self, volume: &Volume) -> Result<Vec<Mount>, String> {
        let path = plain(Path::new(&volume.host_path));
        let source = self.find(&path)?;
        let mut mounts = vec![bind_as(&source, volume)];
        for (dir, inside) in &self.persistent {
            let Ok(rest) = inside.strip_prefix(&path) else { continue };
            if rest != Path::new("") {
                // Docker cannot make the mount point below a read-only mount.
                open(&source, rest, self.owner)?;
                let target = Path::new(&volume.target()).join(rest);
                mounts.push(bind(dir, target.display().to_string(), volume.read_only));
            }
        }
        Ok(mounts)
    }

    /// Where a place of the sandbox is on the node, by a name without links.
    fn find(&self, path: &Path) -> Result<PathBuf, String> {
        let covering = self.persistent.iter().filter_map(|(dir, inside)| {
            let rest = path.strip_prefix(inside).ok()?;
            Some((*dir, rest))
        });
        // The innermost volume covers the others.
        let found = covering.min_by_key(|(_, rest)| rest.components().count());
        let (root, rest) = found.unwrap_or((self.sandbox, path));
        let opened = open(root, rest, self.owner)?;
        // Docker takes names only.
        let name = fs::read_link(format!("/proc/self/fd/{}", opened.as_raw_fd()));
        name.map_err(|error| error.to_string())
    }
}

fn open(root: &Path, path: &Path, owner: Option<(Uid, Gid)>) -> Result<OwnedFd, String> {
    let root = File::open(root).map_err(|error| format!("{}: {error}", root.display()))?;
    safe_path::open_or_make(&root.into(), path, owner).map_err(|error| match error {
        Errno::EXDEV | Errno::ELOOP => "a link in it leads out of the sandbox".into(),
        Errno::EEXIST => "a link in it leads nowhere".into(),
        Errno::ENOTDIR => "a part of it is not a directory".into(),
        other => other.desc().to_owned(),
    })
}

/// Without steps that lead nowhere.
fn plain(path: &Path) -> PathBuf {
    path.components().filter(|step| matches!(step, Component::Normal(_))).collect()
}

/// Makes a missing directory, as `docker run --volume` does.
fn of_node(volume: &Volume, must_exist: bool) -> Result<Mount, String> {
    let path = Path::new(&volume.host_path);
    if !path.exists() {
        if must_exist {
            return Err("nothing is there; create it on the node".into());
        }
        fs::create_dir_all(path)
            .map_err(|error| format!("nothing is there, and no directory can be made: {error}"))?;
    }
    Ok(bind_as(path, volume))
}

fn of_docker(named: &DockerVolume, volume: &Volume, asked: &DockerMountOptions) -> Mount {
    let options: HashMap<_, _> = named.options.iter().cloned().collect();
    let driver = MountVolumeOptionsDriverConfig {
        name: Some(named.driver.clone()).filter(|driver| !driver.is_empty()),
        options: Some(options).filter(|options| !options.is_empty()),
    };
    Mount {
        typ: Some(MountType::VOLUME),
        source: Some(named.name.clone()),
        target: Some(volume.target()),
        read_only: Some(volume.read_only),
        volume_options: Some(MountVolumeOptions {
            driver_config: Some(driver),
            no_copy: asked.no_copy.then_some(true),
            labels: map(&asked.labels),
            subpath: text(&asked.subpath),
        }),
        ..Mount::default()
    }
}

fn bind_as(source: &Path, volume: &Volume) -> Mount {
    let propagation = match volume.propagation {
        Propagation::Private => None,
        Propagation::FromNode => Some(MountBindOptionsPropagationEnum::RSLAVE),
        Propagation::Both => Some(MountBindOptionsPropagationEnum::RSHARED),
    };
    let options = propagation.map(|propagation| MountBindOptions {
        propagation: Some(propagation),
        ..MountBindOptions::default()
    });
    Mount { bind_options: options, ..bind(source, volume.target(), volume.read_only) }
}

fn bind(source: &Path, target: String, read_only: bool) -> Mount {
    Mount {
        typ: Some(MountType::BIND),
        source: Some(source.display().to_string()),
        target: Some(target),
        read_only: Some(read_only),
        ..Mount::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::docker;
    use std::os::unix::fs::symlink;

    /// A sandbox with two persistent volumes, at `data` and at `data/inner`.
    struct House {
        dir: tempfile::TempDir,
        persistent: Vec<(PathBuf, String)>,
    }

    impl House {
        fn new() -> House {
            let dir = tempfile::tempdir().expect("a directory");
            let at = |name: &str| {
                let path = dir.path().canonicalize().expect("its name").join(name);
                fs::create_dir(&path).expect("a directory");
                path
            };
            at("sandbox");
            let inner = format!("{SANDBOX}/data/inner");
            let persistent = vec![(at("volume"), "./data/".into()), (at("inner"), inner)];
            House { dir, persistent }
        }

        fn path(&self, name: &str) -> PathBuf {
            self.dir.path().canonicalize().expect("its name").join(name)
        }

        /// The sources and targets of what `host` is mounted as at `/at`.
        fn mounted(&self, host: &str) -> Result<Vec<(String, String)>, String> {
            let volume = Volume {
                host_path: host.into(),
                container_path: "/at".into(),
                ..Volume::default()
            };
            let docker = DockerSpec { volumes: vec![volume], ..docker("i") };
            let all = mounts(&docker, &self.path("sandbox"), &self.persistent, None)?;
            let named = |mount: Mount| (mount.source.expect("one"), mount.target.expect("one"));
            Ok(all.into_iter().skip(1 + self.persistent.len()).map(named).collect())
        }

        fn at(&self, source: &str, target: &str) -> (String, String) {
            (self.path(source).display().to_string(), target.into())
        }
    }

    #[test]
    fn a_volume_shows_what_the_container_has_there() {
        let house = House::new();
        let (volume, inner) = (house.at("volume", "/at"), house.at("inner", "/at/inner"));
        assert_eq!(house.mounted("data"), Ok(vec![volume, inner]));
        assert_eq!(house.mounted("data/sub//dir/."), Ok(vec![house.at("volume/sub/dir", "/at")]));
        assert!(house.path("volume/sub/dir").is_dir());
        assert_eq!(house.mounted("data/inner/x"), Ok(vec![house.at("inner/x", "/at")]));
        assert_eq!(house.mounted("other"), Ok(vec![house.at("sandbox/other", "/at")]));
    }

    #[test]
    fn a_fetched_file_is_mounted_and_no_link_leads_out() {
        let house = House::new();
        fs::write(house.path("sandbox/conf"), "x").expect("a file");
        symlink("conf", house.path("sandbox/link")).expect("a link");
        symlink("/etc/passwd", house.path("sandbox/out")).expect("a link");
        symlink("/etc", house.path("volume/out")).expect("a link");
        assert_eq!(house.mounted("conf"), Ok(vec![house.at("sandbox/conf", "/at")]));
        assert_eq!(house.mounted("link"), Ok(vec![house.at("sandbox/conf", "/at")]));
        for out in ["out", "data/out", "data/out/passwd"] {
            let fault = house.mounted(out).expect_err(out);
            assert!(fault.contains("leads out") && fault.contains(out), "{fault}");
        }
    }

    #[test]
    fn a_path_of_the_node_is_made_as_docker_does() {
        let house = House::new();
        let path = house.path("new/deeper");
        let made = house.mounted(&path.display().to_string());
        assert_eq!(made, Ok(vec![house.at("new/deeper", "/at")]));
        assert!(path.is_dir());
    }
}
