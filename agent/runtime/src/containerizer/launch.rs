//! Makes the directories and the cgroup of a container, and starts it.

mod sandbox;

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::supervisor::Backend;
use headroom_agent_cgroups::{CgroupError, Class, ContainerCgroup, SwapPolicy, Tree};
use headroom_agent_fetcher::Fetch;
use headroom_agent_state::checkpoint;
use tracing::warn;

use super::Container;
use crate::containers::docker;
use crate::containers::{
    ContainerError, ContainerSpec, Layout, SupervisorSpec, disk, layout::PRIVATE,
};
use crate::recovery::{Recovery, recover};
use crate::write_ahead::WriteAhead;
use crate::{containers::output_files::Rotation, descriptors};
use crate::{
    containers::{
        state_files::{SPEC_FILE, STARTING_FILE},
        supervisor_error::SupervisorError,
    },
    supervisor::{self, Spawner, SupervisorHandle},
};

/// Mode of the directories above a sandbox: everybody can pass them, but not list them.
pub(super) const PASSABLE: u32 = 0o711;

/// Starts containers and finds them again after a restart.
#[derive(Clone, Debug)]
pub struct Containerizer {
    layout: Layout,
    spawner: Arc<Spawner>,
    pub durable: WriteAhead,
    tree: Option<Tree>,
    docker: docker::Settings,
    backend: Option<&'static dyn Backend>,
    fetch: Fetch,
    rotation: Rotation,
    pub(super) swap: SwapPolicy,
    pub network: Option<crate::containerizer::LazyNetworkFilter>,
}

impl Containerizer {
    /// `exe` is the program that becomes supervisors (see `supervisor::run_spawner`); without a
    /// `tree` containers have neither limits nor metrics.
    pub fn new(
        layout: Layout,
        exe: PathBuf,
        tree: Option<Tree>,
    ) -> Result<Containerizer, ContainerError> {
        make_dir("-", layout.state(), PASSABLE)?;
        layout.make_meta()?;
        let private = [layout.containers(), layout.outputs()].map(|dir| (dir, PRIVATE));
        let passable = [layout.slaves(), layout.short_ways()].map(|dir| (dir, PASSABLE));
        for (dir, mode) in private.into_iter().chain(passable) {
            make_dir("-", &dir, mode)?;
        }
        let (docker, fetch, rotation, network) = Default::default();
        let spawner = Spawner::new(exe, tree.as_ref().map(Tree::supervisors));
        let spawner = Arc::new(spawner.map_err(supervisor_error("-"))?);
        let durable = WriteAhead::start(&layout);
        let durable =
            durable.map_err(io_error("-", layout.state(), "start a thread that syncs"))?;
        Ok(Containerizer {
            layout,
            spawner,
            durable,
            tree,
            docker,
            backend: None,
            fetch,
            rotation,
            swap: SwapPolicy::default(),
            network,
        })
    }

    /// Uses this Docker daemon.
    #[must_use]
    pub fn with_docker(
        self,
        docker: docker::Settings,
        backend: &'static dyn Backend,
    ) -> Containerizer {
        Containerizer { docker, backend: Some(backend), ..self }
    }

    /// Sets the bounds on fetched files.
    #[must_use]
    pub fn with_fetch(self, fetch: Fetch) -> Containerizer {
        Containerizer { fetch, ..self }
    }

    /// Sets the bounds on swap.
    #[must_use]
    pub fn with_swap(self, swap: SwapPolicy) -> Containerizer {
        Containerizer { swap, ..self }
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
    pub fn prepare(
        &self,
        spec: &ContainerSpec,
        documents: &[(&str, &[u8])],
    ) -> Result<Container, ContainerError> {
        let (id, dir) = (&spec.id, self.layout.container(&spec.id));
        let invalid = |source| ContainerError::Spec { id: id.clone(), source };
        spec.validate().map_err(invalid)?;
        if let Some(backend) = self.backend {
            backend.validate(spec).map_err(invalid)?;
        }
        disk::check(id, self.layout.state())?;
        has_descriptors(id)?;
        match DirBuilder::new().mode(PRIVATE).create(&dir) {
            Ok(()) => {}
            Err(e) if e.kind() == io::ErrorKind::AlreadyExists => {
                return Err(ContainerError::Exists { id: id.clone(), dir });
            }
            Err(e) => return Err(io_error(id, &dir, "create the directory")(e)),
        }
        let make = || {
            for (name, bytes) in documents {
                let path = dir.join(name);
                fs::write(&path, bytes).map_err(io_error(id, &path, "write"))?;
            }
            let launch = self.describe(spec)?;
            let cgroup =
                self.tree.as_ref().map(|tree| limited_group(tree, spec, self.swap)).transpose();
            let cgroup = cgroup.map_err(|source| ContainerError::Cgroup { id: id.clone(), source });
            let container = Container::new(&dir, launch, [cgroup?, None], None);
            self.filter_network(spec, container.cgroup.as_ref())?;
            container.register_slice();
            Ok(container)
        };
        make().inspect_err(|_| self.undo(spec))
    }

    /// Starts prepared containers, once the disk has their specifications.
    pub fn start_all(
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
        supervisor::keep_room(dir).map_err(io_error(
            id,
            dir,
            "reserve space for the exit status in",
        ))?;
        self.spawner.start(dir).map(Some).map_err(supervisor_error(id))
    }

    fn undo(&self, spec: &ContainerSpec) {
        self.durable.forget(&spec.id);
        let _ = fs::remove_dir_all(self.layout.container(&spec.id));
        self.discard(&spec.id, Some(spec));
    }

    /// Takes over a container of the last agent from its directory, with its supervisor if that is
    /// known.
    pub fn adopt(
        &self,
        dir: &Path,
        supervisor: Option<SupervisorHandle>,
    ) -> Result<Container, ContainerError> {
        let id = dir.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let launch: SupervisorSpec = checkpoint::load(&dir.join(SPEC_FILE))
            .map_err(|source| ContainerError::Checkpoint { id, source })?
            .ok_or_else(|| ContainerError::NoContainer { dir: dir.to_owned() })?;
        let [cgroup, other] = groups_in(self.tree_of(&launch), &launch.spec)
            .map_err(|source| ContainerError::Cgroup { id: launch.spec.id.clone(), source })?;
        if let Some(cgroup) = &cgroup
            && cgroup.exists()
            && let Some(limit) = launch.spec.limit_cpus
        {
            // The table of lent ceilings lives in memory (see cgroup::quota): fill it again.
            if let Err(error) = cgroup.set_cpu_limit(Some(limit)) {
                warn!(container = launch.spec.id, "cannot restore the CPU limit: {error}");
            }
        }
        // One that has written the exit may still be ending processes.
        let supervisor = supervisor.or_else(|| SupervisorHandle::open(dir).ok());
        let container = Container::new(dir, launch, [cgroup, other], supervisor);
        container.register_slice();
        Ok(container)
    }

    /// All containers in the state directory.
    pub fn recover(&self) -> Result<Recovery, ContainerError> {
        recover(self.layout.state())
            .map_err(|source| ContainerError::Checkpoint { id: "-".into(), source })
    }

    /// The container's cgroups in its own class and in the other one.
    pub(super) fn groups_of(
        &self,
        spec: &ContainerSpec,
    ) -> Result<[Option<ContainerCgroup>; 2], CgroupError> {
        groups_in(self.tree(), spec)
    }

    /// The tree in which a container was launched.
    pub(super) fn tree_of(&self, launch: &SupervisorSpec) -> Option<&Tree> {
        let tree = self.tree()?;
        Some(launch.cgroup.as_ref().map_or(tree, |place| tree.of_parent(&place.parent)))
    }
}

pub(super) fn groups_in(
    tree: Option<&Tree>,
    spec: &ContainerSpec,
) -> Result<[Option<ContainerCgroup>; 2], CgroupError> {
    let Some(tree) = tree else { return Ok([None, None]) };
    Ok([Some(spec.group(tree, spec.class)?), Some(spec.group(tree, spec.class.other())?)])
}

/// The container's group with its limits. A controller this host lacks is in the tree's absences
/// and its limit is not set; any other refusal is an error.
pub(super) fn limited_group(
    tree: &Tree,
    spec: &ContainerSpec,
    swap: SwapPolicy,
) -> Result<ContainerCgroup, CgroupError> {
    let cgroup = spec.make_group(tree)?;
    tolerate_absent(cgroup.set_cpu_weight(spec.weight_cpus()))?;
    if !spec.shares_limits() {
        tolerate_absent(cgroup.set_cpu_limit(spec.limit_cpus))?;
        tolerate_absent(cgroup.set_memory_limit(spec.memory_bytes))?;
        let has_own_limit = spec.docker.as_ref().is_some_and(docker::DockerSpec::limits_swap);
        if let Some(bytes) = swap.task_bytes(spec.class, spec.memory_bytes, has_own_limit) {
            tolerate_absent(cgroup.set_swap_limit(spec.memory_bytes, bytes))?;
        }
    }
    if spec.docker_options().is_some_and(|options| options.oom_kills_one_process) {
        tolerate_absent(cgroup.limit_oom_kill_to_one_process())?;
    }
    tolerate_absent(cgroup.set_pids_limit(spec.pids_limit))?;
    if spec.class == Class::Revocable {
        cgroup.force_idle_io_class();
    }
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

impl Layout {
    /// Creates [`Self::meta`], which only the agent's user can open.
    pub fn make_meta(&self) -> Result<(), ContainerError> {
        make_dir("-", &self.meta(), PRIVATE)
    }

    /// Makes `sandbox` the newest one in `runs`.
    pub fn move_sandbox(sandbox: &Path, runs: &Path) -> io::Result<()> {
        let name = sandbox.file_name().unwrap_or_default();
        make_dirs(runs, PASSABLE)?;
        sandbox::point_latest(runs, &name.to_string_lossy())?;
        fs::rename(sandbox, runs.join(name))
    }
}

pub(super) fn make_dirs(dir: &Path, mode: u32) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(mode).create(dir)
}

pub(super) fn make_dir(id: &str, dir: &Path, mode: u32) -> Result<(), ContainerError> {
    make_dirs(dir, mode).map_err(io_error(id, dir, "create the directory"))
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
