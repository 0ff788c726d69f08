//! Which tasks are isolated from their node, and what they see of it. `supervisor/isolation` carries it out.

mod grants;
pub mod local_proof;
mod strict;

use grants::DirectoryGrants;

use super::{ContainerSpec, Layout, batch::container_of};
use crate::{
    cgroup::Class,
    config::{Config, IsolationMode},
    runtime::supervisor::TaskUser,
    sys::mount_api::can_isolate,
};
use headroom_proto::jobs::{GRANTS_VARIABLE, HOME_GRANTS_VARIABLE};
use headroom_server::isolation_hint::Visibility;
use nix::unistd::{Uid, User};
use serde::{Deserialize, Serialize};
use std::{
    io,
    net::{SocketAddr, ToSocketAddrs as _, UdpSocket},
    ops::Range,
    path::{Path, PathBuf},
};
use tracing::warn;

/// Hidden from every isolated task. `/run` has the sockets of the node's services.
const ALWAYS_HIDDEN: [&str; 5] = ["/home", "/root", "/run", "/var/run", "/etc/headroom"];
/// Where `headroom join` keeps a person's key, which has more rights than their jobs and does not expire with them.
const KEY_DIR_IN_HOME: &str = ".config/headroom";
/// The accounts of people (login.defs(5)). Those of daemons have homes such as `/bin`.
const PEOPLE: Range<u32> = 1_000..65_534;
/// Ranks of a gang on one node share no `/dev/shm`, so MPICH and Intel MPI must connect them by the network.
const MPI_WITHOUT_SHARED_MEMORY: [(&str, &str); 2] =
    [("MPIR_CVAR_NOLOCAL", "1"), ("I_MPI_FABRICS", "ofi")];

/// What an isolated task sees of its node. It is fixed at the launch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Isolation {
    /// Directories appear empty, and files can't be opened.
    pub hidden_paths: Vec<PathBuf>,
    /// Shared with the node. Everything else is read-only.
    pub writable_paths: Vec<PathBuf>,
    /// Shared too, because its launcher has proved that it writes there anyway. Without symbolic links.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub granted_dir: Option<PathBuf>,
    /// The same for its launcher's home.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub granted_home: Option<PathBuf>,
    /// The home of its user's account, which may be a link to one of those.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account_home: Option<PathBuf>,
    /// Only on a strict node: what stays visible in the hidden paths. The task can read nothing else but system
    /// directories and its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub readable_paths: Option<Vec<PathBuf>>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub denies_huge_pages: bool,
    /// The node's crash handler gets none of its core dumps.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub avoids_crash_handler: bool,
}

impl Isolation {
    /// The directories of the node in which the task may write.
    pub(crate) fn shared(&self) -> impl Iterator<Item = &PathBuf> {
        self.writable_paths.iter().chain(&self.granted_home).chain(&self.granted_dir)
    }

    /// All that the task can read, apart from where it may write. `None`: whatever it sees.
    pub(crate) fn readable_dirs(&self) -> Option<Vec<PathBuf>> {
        let listed = self.readable_paths.as_ref()?.iter().cloned();
        Some(strict::SYSTEM_DIRS.iter().chain(&["/run"]).map(PathBuf::from).chain(listed).collect())
    }

    pub(crate) fn visibility(&self) -> Visibility {
        Visibility {
            hidden: self.hidden_paths.clone(),
            readable: self.readable_paths.clone().unwrap_or_default(),
            writable: self.shared().cloned().collect(),
        }
    }
}

/// The node's rule for isolating tasks.
#[derive(Clone, Debug)]
pub(crate) struct IsolationPolicy {
    /// `None`: no task is isolated.
    isolation: Option<Isolation>,
    grants: DirectoryGrants,
    /// The allocator confines nobody who calls from its own machine, which may not be this one.
    pub(crate) is_allocator_remote: bool,
}

impl IsolationPolicy {
    pub(crate) fn new(config: &Config) -> Self {
        let isolation = Self::isolation_of(config);
        if isolation.is_some() {
            config.path_problems().iter().for_each(|problem| warn!("{problem}"));
        }
        Self { isolation, grants: DirectoryGrants::new(config), is_allocator_remote: false }
    }

    fn isolation_of(config: &Config) -> Option<Isolation> {
        config.isolates().then(|| {
            let always = ALWAYS_HIDDEN.iter().map(PathBuf::from);
            let hidden_paths = always.chain(config.hidden_paths.iter().cloned()).collect();
            Isolation {
                hidden_paths,
                writable_paths: config.writable_paths.clone(),
                readable_paths: config.is_strict().then(|| config.readable_paths.clone()),
                denies_huge_pages: !config.lent_huge_pages,
                avoids_crash_handler: !config.lent_core_dumps,
                ..Isolation::default()
            }
        })
    }

    pub(crate) const fn is_on(&self) -> bool {
        self.isolation.is_some()
    }

    fn is_strict(&self) -> bool {
        self.isolation.as_ref().is_some_and(|it| it.readable_paths.is_some())
    }

    /// Whether the container can reach paths that the settings have closed since its launch.
    pub(crate) fn is_stricter_than(&self, spec: &ContainerSpec) -> bool {
        let Some(present) = self.isolation.as_ref().filter(|_| !spec.is_outer()) else {
            return false;
        };
        // That of an image alone hides nothing.
        let Some(earlier) = spec.isolation.as_ref().filter(|it| !it.hidden_paths.is_empty()) else {
            return self.is_strict();
        };
        let mut hidden_by_settings = present.hidden_paths.iter().skip(ALWAYS_HIDDEN.len());
        hidden_by_settings.any(|path| !earlier.hidden_paths.contains(path))
            || earlier.writable_paths.iter().any(|path| !present.writable_paths.contains(path))
            || strict::shows_less(present, earlier)
    }

    /// `None`: lent tasks that are confined, or are not, run without isolation.
    pub(crate) fn grants(&self, is_confined: bool) -> Option<&DirectoryGrants> {
        (self.is_on() && (is_confined || self.is_allocator_remote || self.is_strict()))
            .then_some(&self.grants)
    }

    /// Isolates the container if it is a lent process from another machine, or has an image. `is_accepted`: its launcher
    /// does not mind, though it may be a user of this machine.
    pub(crate) fn apply(&self, spec: &mut ContainerSpec, is_accepted: bool) {
        self.apply_to_lent(spec, is_accepted && Uid::effective().is_root() && can_isolate());
        if let Some(image) = spec.image.as_ref().filter(|_| spec.isolation.is_none()) {
            // Without its image it could write there too.
            let volumes = spec
                .mounts
                .iter()
                .filter(|it| !it.read_only)
                .map(|it| PathBuf::from(&it.host_path));
            let paths = volumes.chain(image.directories.iter().cloned());
            let writable_paths =
                paths.filter(|path| path.is_absolute() && path.parent().is_some()).collect();
            spec.isolation = Some(Isolation { writable_paths, ..Isolation::default() });
        }
        // With capabilities it could undo its mounts.
        spec.no_new_privs |= spec.isolation.is_some();
        if spec.isolation.is_some() && spec.env.contains_key("PMI_PORT") {
            for (name, value) in MPI_WITHOUT_SHARED_MEMORY {
                spec.env.entry(name.to_owned()).or_insert_with(|| value.to_owned());
            }
        }
    }

    fn apply_to_lent(&self, spec: &mut ContainerSpec, is_accepted: bool) {
        let proof = spec.env.remove(local_proof::VARIABLE).filter(|_| !self.is_strict());
        let grants = spec.env.remove(GRANTS_VARIABLE).unwrap_or_default();
        let home_grants =
            spec.env.remove(HOME_GRANTS_VARIABLE).filter(|_| self.grants.shares_homes);
        let is_lent_process = spec.class == Class::Revocable && spec.docker.is_none();
        let may_be_remote = self.grants(spec.no_new_privs || is_accepted).is_some();
        let Some(isolation) = self.isolation.as_ref().filter(|_| is_lent_process && may_be_remote)
        else {
            return;
        };
        let user = TaskUser::of(spec).map(|user| user.map_or(Uid::effective(), |it| it.ids().0));
        if proof.zip(user.as_ref().ok()).is_some_and(|(it, uid)| local_proof::is_valid(&it, *uid)) {
            return;
        }
        let mut isolation = isolation.clone();
        strict::close(&mut isolation);
        if let Ok(uid) = user {
            let home = home_grants.and_then(|grants| self.grants.verify(&grants, uid));
            // Between two mounts, files could be neither renamed nor linked.
            let is_apart = |dir: &PathBuf| !home.as_ref().is_some_and(|home| dir.starts_with(home));
            isolation.granted_dir = self.grants.verify(&grants, uid).filter(is_apart);
            isolation.hidden_paths.extend(home.iter().map(|home| home.join(KEY_DIR_IN_HOME)));
            isolation.granted_home = home;
            isolation.account_home = User::from_uid(uid).ok().flatten().map(|user| user.dir);
            isolation
                .hidden_paths
                .extend(isolation.account_home.clone().filter(|home| is_home_of_person(uid, home)));
        }
        spec.env.extend(isolation.visibility().variables());
        spec.isolation = Some(isolation);
    }
}

impl Config {
    /// A sentence for each of `hidden_paths`, `readable_paths` and `writable_paths` that this process cannot find.
    #[must_use]
    pub fn path_problems(&self) -> Vec<String> {
        let problem = |path: &PathBuf| {
            let effect = match std::fs::metadata(path).err()?.kind() {
                io::ErrorKind::NotFound => "does not exist; tasks start without it".to_owned(),
                kind => format!(
                    "cannot be checked ({kind}); it applies only to tasks whose users can reach it"
                ),
            };
            Some(format!(
                "hidden_paths, readable_paths, writable_paths: {} {effect}",
                path.display()
            ))
        };
        let all = self.hidden_paths.iter().chain(&self.readable_paths).chain(&self.writable_paths);
        all.filter_map(problem).collect()
    }

    /// Whether the file is in a place that isolated tasks see.
    #[must_use]
    pub fn shows_to_tasks(&self, path: &Path) -> bool {
        let Some(mut isolation) = IsolationPolicy::isolation_of(self) else { return true };
        strict::close(&mut isolation);
        isolation.hidden_paths.extend(["/tmp", "/var/tmp", "/dev/shm"].map(PathBuf::from));
        isolation.hidden_paths.push(self.state_dir.clone());
        isolation.visibility().hiding(path).is_none()
    }

    /// Why this node runs no images without Docker. `None`: it does.
    pub(crate) fn image_refusal(&self) -> Option<&'static str> {
        if self.image_cache_mib == 0 {
            Some("this node runs no images (image_cache_mib in its agent's settings)")
        } else if !Uid::effective().is_root() || !can_isolate() {
            Some("this node runs no images: that needs Linux 5.12, and an agent that runs as root")
        } else {
            None
        }
    }

    /// Whether lent tasks from other machines are isolated on this node.
    #[must_use]
    pub const fn isolates(&self) -> bool {
        match self.isolation {
            IsolationMode::Auto => self.lend_only,
            IsolationMode::On | IsolationMode::Strict => true,
            IsolationMode::Off => false,
        }
    }
}

/// A home outside `/home`, which is hidden anyway.
fn is_home_of_person(uid: Uid, home: &Path) -> bool {
    let is_own = PEOPLE.contains(&uid.as_raw()) && home.components().count() > 2;
    is_own && !home.starts_with("/home")
}

/// Whether `HOST:PORT` is an address of this machine. Sends nothing.
pub(crate) fn is_this_machine(place: &str) -> bool {
    let is_own = |address: SocketAddr| -> io::Result<bool> {
        let socket = UdpSocket::bind(if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" })?;
        socket.connect(address)?;
        let source = socket.local_addr()?.ip();
        Ok(source == address.ip() || source.is_loopback())
    };
    place.to_socket_addrs().is_ok_and(|mut all| all.any(|one| is_own(one).unwrap_or(false)))
}

/// Has the private `/tmp` and `/var/tmp` of the container with the state files in `dir`. They are on the disk,
/// because a tmpfs is memory that the kernel can't reclaim.
pub(crate) fn private_dir(dir: &Path) -> PathBuf {
    dir.join("private")
}

impl Layout {
    /// Hands the private directories of a finished container, or of the task of a batch with this sandbox, to the
    /// remover. Returns whether it had any.
    pub(crate) fn discard_private_dir(&self, id: &str) -> bool {
        let (dir, removed) = (private_dir(&self.container(container_of(id))), self.removed());
        dir.exists()
            && std::fs::create_dir_all(&removed).is_ok()
            && std::fs::rename(dir, removed.join(format!("{id}.private"))).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::containers::{docker::DockerSpec, spec::tests::spec};

    fn isolated(settings: &str, is_allocator_remote: bool, mut spec: ContainerSpec) -> bool {
        let policy = IsolationPolicy::new(&toml::from_str(settings).expect("settings"));
        IsolationPolicy { is_allocator_remote, ..policy }.apply(&mut spec, false);
        assert!(spec.isolation.is_none() || spec.no_new_privs);
        spec.isolation.is_some()
    }

    #[test]
    fn lent_processes_from_other_machines_are_isolated() {
        let local = ContainerSpec { class: Class::Revocable, ..spec() };
        let remote = ContainerSpec { no_new_privs: true, ..local.clone() };
        let lend_only = "lend_only = true";
        assert!(isolated(lend_only, false, remote.clone()));
        assert!(isolated("isolation = 'on'", false, remote.clone()));
        assert!(isolated(lend_only, true, local.clone()), "a user of the allocator's machine");
        assert!(!isolated(lend_only, false, local));
        assert!(!isolated("", true, remote.clone()));
        assert!(!isolated("lend_only = true\nisolation = 'off'", true, remote.clone()));
        let docker = Some(DockerSpec::default());
        assert!(!isolated(lend_only, true, ContainerSpec { docker, ..remote }));
        assert!(!isolated("isolation = 'on'", true, spec()), "it is guaranteed");
    }

    #[test]
    fn loopback_is_this_machine() {
        assert!(is_this_machine("127.0.0.1:5050") && is_this_machine("127.0.1.1:5050"));
        assert!(!is_this_machine("no port"));
    }
}
