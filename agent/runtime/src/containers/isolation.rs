//! Which tasks are isolated from their node, and what they see of it. `supervisor/isolation` carries it out.

mod grants;
pub mod local_proof;
mod scope;
mod settings;
mod system_files;

use grants::DirectoryGrants;
pub use scope::{Launcher, Scope};
pub use settings::{IsolationMode, IsolationSettings};

use super::{ContainerSpec, Layout, batch::container_of};
use crate::containers::user::TaskUser;
use headroom_agent_cgroups::Class;
use headroom_proto::jobs::{GRANTS_VARIABLE, HOME_GRANTS_VARIABLE};
use headroom_server::{
    isolation_hint::{PRIVATE_DIRS, Visibility},
    private_variables::SIGN_IN_DIR_VARIABLE,
};
use nix::unistd::{Uid, User};
use serde::{Deserialize, Serialize};
use std::{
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
    /// What stays visible in the hidden paths. The task can read nothing else but system directories and its own.
    /// `None`: it can read all that is not hidden.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub readable_paths: Option<Vec<PathBuf>>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub denies_huge_pages: bool,
    /// The node's crash handler gets none of its core dumps.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub avoids_crash_handler: bool,
    /// Whether `exec --debug` may trace it although it has `readable_paths`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allows_debugger: bool,
}

impl Isolation {
    /// False if the task has namespaces only for its image.
    pub(crate) const fn hides_node(&self) -> bool {
        !self.hidden_paths.is_empty()
    }

    /// The directories of the node in which the task may write.
    pub(crate) fn shared(&self) -> impl Iterator<Item = &PathBuf> {
        self.writable_paths.iter().chain(&self.granted_home).chain(&self.granted_dir)
    }

    /// Hides its user's key in each directory that it shares with the node. `named`: where its submitter has the key.
    fn hide_sign_in(&mut self, named: Option<PathBuf>) {
        let homes = self.granted_home.iter().chain(&self.granted_dir).chain(&self.account_home);
        let is_plain = |dir: &PathBuf| !dir.iter().any(|name| name == "..");
        let mut dirs: Vec<_> =
            homes.map(|home| home.join(KEY_DIR_IN_HOME)).chain(named.filter(is_plain)).collect();
        let open = || self.shared().chain(self.readable_paths.iter().flatten());
        dirs.retain(|dir| open().any(|above| dir != above && dir.starts_with(above)));
        dirs.sort();
        dirs.dedup();
        self.hidden_paths.extend(dirs);
    }

    /// All that the task can read, apart from where it may write. `None`: whatever it sees.
    pub(crate) fn readable_dirs(&self) -> Option<Vec<PathBuf>> {
        let listed = self.readable_paths.as_ref()?.iter().cloned();
        // Slurm's commands in a job are this program, whose file an upgrade may have replaced.
        Some(
            system_files::SYSTEM_DIRS
                .iter()
                .chain(&["/run", "/proc/self/exe"])
                .map(PathBuf::from)
                .chain(listed)
                .collect(),
        )
    }

    pub(crate) fn visibility(&self) -> Visibility {
        Visibility {
            hidden: self.hidden_paths.clone(),
            readable: self.readable_paths.clone().unwrap_or_default(),
            writable: self.shared().cloned().collect(),
        }
    }

    /// For explaining failures. The task's own directories are in hidden ones, and no setting adds a file to them.
    pub(crate) fn visibility_with_own_dirs(&self, state_dir: &Path) -> Visibility {
        let mut visibility = self.visibility();
        visibility.readable.extend(PRIVATE_DIRS.map(PathBuf::from));
        visibility.readable.push(state_dir.to_owned());
        visibility.readable.extend(state_dir.canonicalize().ok().filter(|real| real != state_dir));
        visibility
    }
}

/// The node's rule for isolating tasks.
#[derive(Clone, Debug)]
pub struct IsolationPolicy {
    scope: Scope,
    /// What the settings say. [`system_files::hide_others`] completes it at each launch.
    isolation: Isolation,
    grants: DirectoryGrants,
    state_dir: PathBuf,
    has_remote_allocator: bool,
    /// False if the node is known to lack something that isolation needs.
    pub is_enforceable: bool,
}

impl IsolationPolicy {
    pub fn new(settings: &IsolationSettings) -> Self {
        let scope = Scope::of(settings.isolation, settings.lend_only);
        if scope != Scope::Nobody {
            settings.path_problems().iter().for_each(|problem| warn!("{problem}"));
        }
        Self {
            scope,
            isolation: settings.isolation_of_tasks(),
            grants: DirectoryGrants::new(settings),
            state_dir: settings.state_dir.clone(),
            has_remote_allocator: settings.has_remote_allocator,
            is_enforceable: true,
        }
    }

    /// Whether the container can reach paths that the settings have closed since its launch.
    pub fn is_stricter_than(&self, spec: &ContainerSpec) -> bool {
        if self.scope == Scope::Nobody || spec.is_outer() {
            return false;
        }
        let is_strict = self.scope == Scope::Strict;
        let Some(earlier) = spec.isolation.as_ref().filter(|it| it.hides_node()) else {
            return is_strict;
        };
        let present = &self.isolation;
        let mut hidden_by_settings = present.hidden_paths.iter().skip(ALWAYS_HIDDEN.len());
        let is_closed = |dir: &PathBuf| self.grants.is_open(dir) == Some(false);
        earlier.granted_home.is_some() && !self.grants.shares_homes
            || earlier.granted_home.iter().chain(&earlier.granted_dir).any(is_closed)
            || hidden_by_settings.any(|path| !earlier.hidden_paths.contains(path))
            || earlier.writable_paths.iter().any(|path| !present.writable_paths.contains(path))
            || earlier
                .readable_paths
                .as_ref()
                .map_or(is_strict, |readable| system_files::shows_less(present, readable))
    }

    /// Whether the lent processes of this launcher are isolated.
    pub fn isolates(&self, launcher: Launcher) -> bool {
        let is_local_user = launcher == Launcher::User && !self.has_remote_allocator;
        // A user of this machine can see it anyway, so a missing feature does not stop their tasks.
        let launcher =
            if is_local_user && !self.is_enforceable { Launcher::Trusted } else { launcher };
        self.scope.includes(launcher, self.has_remote_allocator)
    }

    /// `None`: the launcher's tasks need none.
    pub fn grants(&self, launcher: Launcher) -> Option<&DirectoryGrants> {
        // A client that is not confined now may be when its job starts.
        (self.scope >= Scope::Everybody || self.isolates(launcher)).then_some(&self.grants)
    }

    /// Whether an isolated task without a grant sees this path.
    pub fn shows(&self, path: &Path) -> bool {
        shows(self.isolation.clone(), path)
    }

    /// Isolates the container if it is a lent process of such a launcher, or has an image.
    pub fn apply(&self, spec: &mut ContainerSpec, launcher: Launcher) {
        self.apply_to_lent(spec, launcher);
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

    fn apply_to_lent(&self, spec: &mut ContainerSpec, launcher: Launcher) {
        let proof = spec.env.remove(local_proof::VARIABLE);
        let grants = spec.env.remove(GRANTS_VARIABLE).unwrap_or_default();
        let sign_in_dir = spec.env.remove(SIGN_IN_DIR_VARIABLE).map(PathBuf::from);
        let home_grants =
            spec.env.remove(HOME_GRANTS_VARIABLE).filter(|_| self.grants.shares_homes);
        if spec.class != Class::Revocable || spec.docker.is_some() || !self.isolates(launcher) {
            return;
        }
        let user = TaskUser::of(spec).map(|user| user.map_or(Uid::effective(), |it| it.ids().0));
        if self.scope != Scope::Strict
            && let (Some(proof), Ok(uid)) = (&proof, &user)
            && local_proof::is_valid(proof, *uid)
        {
            return;
        }
        let mut isolation = self.isolation.clone();
        system_files::hide_others(&mut isolation);
        if let Ok(uid) = user {
            let home = home_grants.and_then(|grants| self.grants.verify(&grants, uid));
            // Between two mounts, files could be neither renamed nor linked.
            let is_apart = |dir: &PathBuf| !home.as_ref().is_some_and(|home| dir.starts_with(home));
            isolation.granted_dir = self.grants.verify(&grants, uid).filter(is_apart);
            isolation.granted_home = home;
            isolation.account_home = User::from_uid(uid).ok().flatten().map(|user| user.dir);
            isolation
                .hidden_paths
                .extend(isolation.account_home.clone().filter(|home| is_home_of_person(uid, home)));
            isolation.hide_sign_in(sign_in_dir);
        }
        spec.env.extend(isolation.visibility_with_own_dirs(&self.state_dir).variables());
        spec.isolation = Some(isolation);
    }
}

fn shows(mut isolation: Isolation, path: &Path) -> bool {
    system_files::hide_others(&mut isolation);
    isolation.hidden_paths.extend(PRIVATE_DIRS.map(PathBuf::from));
    isolation.visibility().hiding(path).is_none()
}

/// A home outside `/home`, which is hidden anyway.
fn is_home_of_person(uid: Uid, home: &Path) -> bool {
    let is_own = PEOPLE.contains(&uid.as_raw()) && home.components().count() > 2;
    is_own && !home.starts_with("/home")
}

/// Has the private `/tmp` and `/var/tmp` of the container with the state files in `dir`. They are on the disk,
/// because a tmpfs is memory that the kernel can't reclaim.
pub fn private_dir(dir: &Path) -> PathBuf {
    dir.join("private")
}

impl Layout {
    /// Hands the private directories of a finished container, or of the task of a batch with this sandbox, to the
    /// remover. Returns whether it had any.
    pub fn discard_private_dir(&self, id: &str) -> bool {
        let (dir, removed) = (private_dir(&self.container(container_of(id))), self.removed());
        dir.exists()
            && std::fs::create_dir_all(&removed).is_ok()
            && std::fs::rename(dir, removed.join(format!("{id}.private"))).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::containers::{docker::DockerSpec, spec::tests::spec};

    fn isolation(settings: &str, mut spec: ContainerSpec) -> Option<Isolation> {
        let policy = IsolationPolicy::new(&IsolationSettings::from_toml(settings));
        policy.apply(&mut spec, Launcher::Confined);
        assert!(spec.isolation.is_none() || spec.no_new_privs);
        spec.isolation
    }

    fn lent() -> ContainerSpec {
        ContainerSpec { class: Class::Revocable, ..spec() }
    }

    #[test]
    fn only_lent_processes_are_isolated() {
        assert!(isolation("", lent()).is_some());
        let docker = Some(DockerSpec::default());
        assert!(isolation("isolation = 'on'", ContainerSpec { docker, ..lent() }).is_none());
        assert!(isolation("isolation = 'on'", spec()).is_none(), "it is guaranteed");
    }

    #[test]
    fn a_task_sees_system_files_and_what_is_listed() {
        let settings = "readable_paths = ['/var/listed']\ntask_ca_file = '/etc/site/ca.pem'";
        let visibility = isolation(settings, lent()).expect("isolation").visibility();
        for path in ["/usr/bin/env", "/etc/passwd", "/var/listed/data", "/etc/site/ca.pem"] {
            assert_eq!(visibility.hiding(Path::new(path)), None, "{path}");
        }
        for path in ["/var/log/syslog", "/etc/site/key.pem", "/usr/local/etc/app"] {
            assert!(visibility.hiding(Path::new(path)).is_some(), "{path}");
        }
    }

    #[test]
    fn a_running_task_is_preempted_for_a_setting_and_not_for_a_default() {
        let is_preempted = |settings: &str, isolation: &Isolation| {
            let policy = IsolationPolicy::new(&IsolationSettings::from_toml(settings));
            policy.is_stricter_than(&ContainerSpec { isolation: Some(isolation.clone()), ..lent() })
        };
        let listed = isolation("readable_paths = ['/var']", lent()).expect("isolation");
        assert!(!is_preempted("readable_paths = ['/var']", &listed) && is_preempted("", &listed));
        let sees_all = Isolation { readable_paths: None, ..listed };
        assert!(!is_preempted("lend_only = true", &sees_all));
        assert!(is_preempted("isolation = 'strict'", &sees_all));
    }
}
