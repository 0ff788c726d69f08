//! Makes the directories and the cgroup of a container, and starts it.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use nix::unistd::{Gid, Uid};
use tracing::warn;

use super::docker::{self, DockerLaunch, Sweeper};
use super::layout::PRIVATE;
use super::{
    Container, ContainerError, ContainerSpec, LATEST, Launch, LaunchCgroup, Layout, disk, nesting,
    volume,
};
use crate::cgroup::{CgroupError, ContainerCgroup, Tree};
use crate::checkpoint::{self, Recovery, WriteAhead};
use crate::descriptors;
use crate::fetcher::{self, Fetch};
use crate::outputs::Rotation;
use crate::supervisor::{
    self, SPEC_FILE, STARTING_FILE, Spawner, SupervisorError, SupervisorHandle, TaskUser, boot_id,
};

/// Mode of the directories above a sandbox: everybody can pass them, but not list them.
pub(super) const PASSABLE: u32 = 0o711;
const SANDBOX: u32 = 0o750;

/// Starts containers and finds them again after a restart.
#[derive(Clone, Debug)]
pub struct Containerizer {
    layout: Layout,
    spawner: Arc<Spawner>,
    pub(crate) durable: WriteAhead,
    tree: Option<Tree>,
    docker: docker::Settings,
    fetch: Fetch,
    rotation: Rotation,
}

impl Containerizer {
    /// `exe` is the program that becomes supervisors (see `supervisor::run_spawner`); without a
    /// `tree` containers have neither limits nor figures.
    pub fn new(
        layout: Layout,
        exe: PathBuf,
        tree: Option<Tree>,
    ) -> Result<Containerizer, ContainerError> {
        make_dirs(layout.state(), PASSABLE).map_err(io_error(
            "-",
            layout.state(),
            "make the directory",
        ))?;
        layout.migrate()?;
        let private = [layout.containers(), layout.outputs()].map(|dir| (dir, PRIVATE));
        let passable = [layout.slaves(), layout.short_ways()].map(|dir| (dir, PASSABLE));
        for (dir, mode) in private.into_iter().chain(passable) {
            make_dirs(&dir, mode).map_err(io_error("-", &dir, "make the directory"))?;
        }
        let (docker, fetch, rotation) = Default::default();
        let spawner = Spawner::new(exe, tree.as_ref().map(Tree::supervisors));
        let spawner = Arc::new(spawner.map_err(supervisor_error("-"))?);
        let durable = WriteAhead::start(&layout);
        let durable =
            durable.map_err(io_error("-", layout.state(), "start a thread that syncs"))?;
        Ok(Containerizer { layout, spawner, durable, tree, docker, fetch, rotation })
    }

    /// Uses this Docker daemon.
    #[must_use]
    pub fn with_docker(self, docker: docker::Settings) -> Containerizer {
        Containerizer { docker, ..self }
    }

    /// Removes Docker containers without a supervisor.
    pub fn sweeper(&self) -> Sweeper {
        Sweeper::new(&self.docker.socket, &self.layout)
    }

    /// Sets the bounds on fetched files.
    #[must_use]
    pub fn with_fetch(self, fetch: Fetch) -> Containerizer {
        Containerizer { fetch, ..self }
    }

    /// Sets the bound on each output.
    #[must_use]
    pub fn with_rotation(self, rotation: Rotation) -> Containerizer {
        Containerizer { rotation, ..self }
    }

    /// Starts no further containers. Running ones continue. The agent's cgroups can be removed once
    /// they are empty.
    pub fn stop(&self) {
        self.spawner.stop();
    }

    /// The directories of the containers.
    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    /// The agent's cgroups, if it may make any.
    pub fn tree(&self) -> Option<&Tree> {
        self.tree.as_ref()
    }

    /// Starts a container. If that fails, it removes all traces.
    pub fn launch(&self, spec: &ContainerSpec) -> Result<Container, ContainerError> {
        self.start_all(vec![self.prepare(spec, &[])]).remove(0)
    }

    /// Makes a container that does not run yet, with more documents, by name.
    pub(crate) fn prepare(
        &self,
        spec: &ContainerSpec,
        documents: &[(&str, &[u8])],
    ) -> Result<Container, ContainerError> {
        let (id, dir) = (&spec.id, self.layout.container(&spec.id));
        spec.validate().map_err(|source| ContainerError::Spec { id: id.clone(), source })?;
        disk::check(id, self.layout.state())?;
        has_descriptors(id)?;
        match DirBuilder::new().mode(PRIVATE).create(&dir) {
            Ok(()) => {}
            Err(e) if e.kind() == io::ErrorKind::AlreadyExists => {
                return Err(ContainerError::Exists { id: id.clone(), dir });
            }
            Err(e) => return Err(io_error(id, &dir, "make the directory")(e)),
        }
        let make = || {
            for (name, bytes) in documents {
                let path = dir.join(name);
                fs::write(&path, bytes).map_err(io_error(id, &path, "write"))?;
            }
            let launch = self.describe(spec)?;
            let cgroup = self.tree.as_ref().map(|tree| limited_group(tree, spec)).transpose();
            let cgroup = cgroup.map_err(|source| ContainerError::Cgroup { id: id.clone(), source });
            Ok(Container::new(&dir, launch, [cgroup?, None], None))
        };
        make().inspect_err(|_| self.undo(spec))
    }

    /// Starts prepared containers, once the disk has their specifications.
    pub(crate) fn start_all(
        &self,
        prepared: Vec<Result<Container, ContainerError>>,
    ) -> Vec<Result<Container, ContainerError>> {
        let specs = prepared.iter().flatten().map(|it| (it.dir.join(SPEC_FILE), &it.launch));
        let mut saved = self.durable.save_all(&specs.collect::<Vec<_>>()).into_iter();
        let mut start = |mut container: Container| {
            let fault = |source| ContainerError::Checkpoint { id: container.id(), source };
            let saved = saved.next().transpose().map_err(fault);
            let supervisor = saved.and_then(|_| self.start(&container));
            container.supervisor = supervisor.inspect_err(|_| self.undo(container.spec()))?;
            Ok(container)
        };
        prepared.into_iter().map(|container| container.and_then(&mut start)).collect()
    }

    fn start(&self, container: &Container) -> Result<Option<SupervisorHandle>, ContainerError> {
        let (id, dir) = (&container.spec().id, container.dir());
        if container.spec().is_outer() {
            return Ok(None);
        }
        has_descriptors(id)?;
        let starting = dir.join(STARTING_FILE);
        // Only the name counts, and a second name costs less than a new file.
        let made = fs::hard_link(dir.join(SPEC_FILE), &starting);
        made.or_else(|_| fs::write(&starting, "")).map_err(io_error(id, &starting, "write"))?;
        supervisor::keep_room(dir).map_err(io_error(id, dir, "keep room for the exit in"))?;
        self.spawner.start(dir).map(Some).map_err(supervisor_error(id))
    }

    fn undo(&self, spec: &ContainerSpec) {
        self.durable.forget(&spec.id);
        let _ = fs::remove_dir_all(self.layout.container(&spec.id));
        self.discard(&spec.id, Some(spec));
    }

    /// Makes the sandbox, and says what the supervisor needs.
    fn describe(&self, spec: &ContainerSpec) -> Result<Launch, ContainerError> {
        let sandbox = self.make_sandbox(spec)?;
        // Few tasks need it, and those only for sockets.
        let is_process = spec.docker.is_none() && !spec.is_outer();
        let home = || self.layout.make_short_way(&spec.id, &sandbox).ok();
        Ok(Launch {
            home: is_process.then(home).flatten(),
            cgroup: self.tree.as_ref().map(|tree| LaunchCgroup {
                parent: tree.parent().to_owned(),
                controllers: tree.controllers(),
            }),
            docker: spec.docker.as_ref().map(|_| self.docker_launch(spec)).transpose()?,
            fetch: self.fetch(spec)?,
            rotation: self.rotation,
            boot_id: boot_id().unwrap_or_default(),
            spec: spec.clone(),
            sandbox,
        })
    }

    /// Takes over a container of the last agent from its directory, with its supervisor if that is
    /// known.
    pub fn adopt(
        &self,
        dir: &Path,
        supervisor: Option<SupervisorHandle>,
    ) -> Result<Container, ContainerError> {
        let id = dir.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let mut launch: Launch = checkpoint::load(&dir.join(SPEC_FILE))
            .map_err(|source| ContainerError::Checkpoint { id, source })?
            .ok_or_else(|| ContainerError::NoContainer { dir: dir.to_owned() })?;
        // An older agent's sandbox has been moved, and a link is in its place.
        if let Ok(moved) = fs::read_link(&launch.sandbox) {
            launch.sandbox = moved;
        }
        let [cgroup, other] = self
            .groups_of(&launch.spec)
            .map_err(|source| ContainerError::Cgroup { id: launch.spec.id.clone(), source })?;
        if let Some(cgroup) = &cgroup
            && cgroup.exists()
            && let Some(limit) = launch.spec.limit_cpus
        {
            // The table of lent ceilings lives in memory (see cgroup::quota): fill it again.
            if let Err(fault) = cgroup.set_cpu_limit(Some(limit)) {
                warn!(container = launch.spec.id, "cannot restore the CPU limit: {fault}");
            }
        }
        // One that has written the exit may still be ending processes.
        let supervisor = supervisor.or_else(|| SupervisorHandle::open(dir).ok());
        Ok(Container::new(dir, launch, [cgroup, other], supervisor))
    }

    /// All containers in the state directory.
    pub fn recover(&self) -> Result<Recovery, ContainerError> {
        checkpoint::recover(self.layout.state())
            .map_err(|source| ContainerError::Checkpoint { id: "-".into(), source })
    }

    /// The container's cgroups in its own class and in the other one.
    pub(super) fn groups_of(
        &self,
        spec: &ContainerSpec,
    ) -> Result<[Option<ContainerCgroup>; 2], CgroupError> {
        let Some(tree) = &self.tree else { return Ok([None, None]) };
        let own = spec.group(tree, spec.class)?;
        let other = spec.group(tree, spec.class.other())?;
        Ok([Some(own), Some(other)])
    }

    fn docker_launch(&self, spec: &ContainerSpec) -> Result<DockerLaunch, ContainerError> {
        let user = ids_of(spec);
        let volumes = volume::make_all(&self.layout, spec, user)?;
        Ok(DockerLaunch::new(&self.docker, self.layout.state(), volumes))
    }

    /// How this task's files are fetched: its user's copies are that user's own.
    fn fetch(&self, spec: &ContainerSpec) -> Result<Option<Fetch>, ContainerError> {
        if spec.uris.is_empty() {
            return Ok(None);
        }
        let mut fetch = Fetch { cache: None, ..self.fetch.clone() };
        let user = ids_of(spec);
        let (uid, gid) = user.unwrap_or((Uid::effective(), Gid::effective()));
        if fetch.cache_bytes > 0 && spec.uris.iter().any(|uri| uri.cache) {
            let dir = fetcher::user_dir(&self.layout.cache(), uid.as_raw());
            self.make_cache(&dir, uid, gid).map_err(io_error(
                &spec.id,
                &dir,
                "make the directory",
            ))?;
            fetch.cache = Some(dir);
        }
        Ok(Some(fetch))
    }

    fn make_cache(&self, dir: &Path, uid: Uid, gid: Gid) -> io::Result<()> {
        make_dirs(&self.layout.cache(), PASSABLE)?;
        make_dirs(dir, PRIVATE)?;
        match Uid::effective().is_root() {
            true => chown(dir, Some(uid.as_raw()), Some(gid.as_raw())),
            false => Ok(()),
        }
    }

    fn make_sandbox(&self, spec: &ContainerSpec) -> Result<PathBuf, ContainerError> {
        let sandbox = self.layout.sandbox(spec);
        let parent = sandbox.parent().unwrap_or(self.layout.state());
        make_dirs(parent, PASSABLE).map_err(io_error(&spec.id, parent, "make the directory"))?;
        // Those in it need not be of the same user.
        let mode = if spec.is_outer() { PASSABLE } else { SANDBOX };
        make_dirs(&sandbox, mode).map_err(io_error(&spec.id, &sandbox, "make the sandbox"))?;
        self.make_findable(spec, &sandbox).map_err(io_error(
            &spec.id,
            parent,
            "link the sandbox in",
        ))?;
        let user = ids_of(spec);
        // Docker mounts them instead.
        if spec.docker.is_none() {
            volume::link(&self.layout, spec, &sandbox, user)?;
        }
        // Nothing runs in an outer container itself: its sandbox stays the agent's.
        if Uid::effective().is_root()
            && let Some((uid, gid)) = user
            && !spec.is_outer()
        {
            chown(&sandbox, Some(uid.as_raw()), Some(gid.as_raw())).map_err(io_error(
                &spec.id,
                &sandbox,
                "give away the sandbox",
            ))?;
        }
        Ok(sandbox)
    }

    /// Links that lead to a sandbox: the newest run's, or the task's in its outer container.
    fn make_findable(&self, spec: &ContainerSpec, sandbox: &Path) -> io::Result<()> {
        if spec.outer().is_some() {
            return nesting::link_task(sandbox, spec);
        }
        if spec.is_outer() {
            for dir in [nesting::tasks_dir(sandbox), nesting::containers_dir(sandbox)] {
                make_dirs(&dir, PASSABLE)?;
            }
        }
        point_latest(sandbox.parent().unwrap_or(self.layout.state()), &spec.id)
    }
}

/// The numbers of the user that the container names. An unknown one is the supervisor's to report,
/// as the task's failure.
fn ids_of(spec: &ContainerSpec) -> Option<(Uid, Gid)> {
    let user = TaskUser::of(spec).ok().filter(|_| spec.user.is_some())?;
    Some(user.map_or((Uid::effective(), Gid::effective()), |user| user.ids()))
}

/// The container's group with its limits. A controller this host lacks is in the tree's absences
/// and its limit is not set; any other refusal is an error.
pub(super) fn limited_group(
    tree: &Tree,
    spec: &ContainerSpec,
) -> Result<ContainerCgroup, CgroupError> {
    let cgroup = spec.make_group(tree)?;
    tolerate_absent(cgroup.set_cpu_weight(spec.request_cpus))?;
    if !spec.shares_limits() {
        tolerate_absent(cgroup.set_cpu_limit(spec.limit_cpus))?;
        tolerate_absent(cgroup.set_memory_limit(spec.memory_bytes))?;
    }
    tolerate_absent(cgroup.set_pids_limit(spec.pids_limit))?;
    if let Some(minors) = &spec.gpu_minors {
        tolerate_absent(cgroup.allow_gpus(minors))?;
    }
    Ok(cgroup)
}

pub(super) fn tolerate_absent(set: Result<(), CgroupError>) -> Result<(), CgroupError> {
    match set {
        Err(CgroupError::NoController { .. }) => Ok(()),
        other => other,
    }
}

/// Replaces `runs/latest` by a link to this run, in one step.
pub(super) fn point_latest(runs: &Path, run: &str) -> io::Result<()> {
    if symlink(run, runs.join(LATEST)).is_ok() {
        return Ok(());
    }
    let new = runs.join(".latest");
    let _ = fs::remove_file(&new);
    symlink(run, &new)?;
    fs::rename(&new, runs.join(LATEST))
}

pub(super) fn make_dirs(dir: &Path, mode: u32) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(mode).create(dir)
}

fn has_descriptors(id: &str) -> Result<(), ContainerError> {
    let fault = |reason| ContainerError::Descriptors { id: id.to_owned(), reason };
    descriptors::free_for_launch().map_err(fault)
}

fn supervisor_error(id: &str) -> impl Fn(SupervisorError) -> ContainerError + '_ {
    |source| ContainerError::Supervisor { id: id.to_owned(), source }
}

pub(super) fn io_error<'a>(
    id: &'a str,
    path: &'a Path,
    operation: &'static str,
) -> impl Fn(io::Error) -> ContainerError + 'a {
    move |source| ContainerError::Io { id: id.to_owned(), path: path.to_owned(), operation, source }
}

#[cfg(test)]
mod tests {
    use super::super::docker::DockerSpec;
    use super::super::spec::tests::spec;
    use super::*;

    #[test]
    fn a_user_that_only_an_image_knows_has_no_rights_on_the_node() {
        if !Uid::effective().is_root() {
            return;
        }
        let of = |user: &str, docker| {
            let ids = ids_of(&ContainerSpec { user: Some(user.into()), docker, ..spec() });
            ids.map(|(uid, gid)| (uid.as_raw(), gid.as_raw()))
        };
        assert_eq!(of("no such user", Some(DockerSpec::default())), Some((65_534, 65_534)));
        assert_eq!(of("54321", Some(DockerSpec::default())), Some((54_321, 54_321)));
        assert_eq!(of("no such user", None), None, "the supervisor reports it");
        assert_eq!(of("root", None), Some((0, 0)));
    }
}
