//! A started container: ending it, its exit, and the cleanup.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use headroom_agent_cgroups::{CgroupError, ContainerCgroup};
use headroom_agent_core::{exit::Exit, status_update::Checked};
use headroom_linux::boot::boot_id;

use super::launch::io_error;
use crate::containers::docker;
use crate::{
    containers::{
        ContainerError, ContainerSpec, Layout, SupervisorSpec,
        state_files::{CHECKS_FILE, STARTING_FILE},
    },
    supervisor::SupervisorHandle,
};

/// A started container, running or not.
#[derive(Debug)]
pub struct Container {
    pub(super) dir: PathBuf,
    pub(super) launch: SupervisorSpec,
    pub cgroup: Option<ContainerCgroup>,
    /// The cgroup in the other class. It exists only if the container was promoted from that class.
    pub other: Option<ContainerCgroup>,
    pub(super) supervisor: Option<SupervisorHandle>,
}

impl Container {
    pub(super) fn new(
        dir: &Path,
        launch: SupervisorSpec,
        [cgroup, other]: [Option<ContainerCgroup>; 2],
        supervisor: Option<SupervisorHandle>,
    ) -> Container {
        Container { dir: dir.to_owned(), launch, cgroup, other, supervisor }
    }

    /// The container's specification.
    pub fn spec(&self) -> &ContainerSpec {
        &self.launch.spec
    }

    /// Directory of the container's files.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The task's working directory, which contains its `stdout` and `stderr`.
    pub fn sandbox(&self) -> &Path {
        &self.launch.sandbox
    }

    /// The cgroup, if the agent can create cgroups.
    pub fn cgroup(&self) -> Option<&ContainerCgroup> {
        self.cgroup.as_ref()
    }

    /// The supervisor, if it was running when this was created; wait for its pidfd. Without a
    /// supervisor, either `exit` has the container's end, or the container is lost.
    pub fn supervisor(&self) -> Option<&SupervisorHandle> {
        self.supervisor.as_ref()
    }

    /// Says where its Docker is, if it is a Docker container.
    #[must_use]
    pub fn docker_context(&self) -> Option<&docker::DockerContext> {
        self.launch.docker.as_ref()
    }

    /// This file exists until the task executes its program.
    pub fn starting_file(&self) -> PathBuf {
        self.dir.join(STARTING_FILE)
    }

    /// When the agent made the container, if the file system knows that.
    pub fn created_unix_ms(&self) -> Option<u64> {
        let created = fs::metadata(&self.dir).and_then(|data| data.created()).ok()?;
        u64::try_from(created.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_millis()).ok()
    }

    /// The time since then, by the wall clock.
    pub fn age(&self) -> Option<std::time::Duration> {
        age_of(&self.dir)
    }

    /// Whether the task has not yet executed its program.
    pub fn is_starting(&self) -> bool {
        self.starting_file().exists()
    }

    /// Whether the node has restarted since the container was started.
    pub fn is_of_earlier_boot(&self) -> bool {
        let then = &self.launch.boot_id;
        !then.is_empty() && boot_id().is_ok_and(|now| now != *then)
    }

    /// Ends the container within `grace_ms` (the specification's grace period if absent). Another
    /// call can only shorten the time.
    pub fn kill(&self, grace_ms: Option<u64>) -> Result<(), ContainerError> {
        // Without a supervisor, `cleanup` ends the processes.
        let Some(supervisor) = &self.supervisor else { return Ok(()) };
        supervisor.kill(grace_ms).map_err(|source| self.failed(source))
    }

    /// Kills all processes without the help of the supervisor. Does not wait for their ends: some wait
    /// for a device for ever.
    pub fn force(&self) -> Result<(), ContainerError> {
        for cgroup in self.cgroup.iter().chain(&self.other).filter(|cgroup| cgroup.exists()) {
            cgroup.kill_once().map_err(|source| self.cgroup_failed(source))?;
        }
        let Some(supervisor) = &self.supervisor else { return Ok(()) };
        supervisor.kill_descendants().map_err(|source| self.failed(source))
    }

    /// The container's network addresses, if it has its own.
    pub fn addresses(&self) -> Option<docker::Addresses> {
        docker::Addresses::read(&self.dir)
    }

    /// The file with the results of checks, if the task has any.
    pub fn checks_file(&self) -> Option<PathBuf> {
        let spec = &self.launch.spec;
        // The image of a service may have a check.
        let is_service = spec.docker.as_ref().is_some_and(|docker| docker.instance.is_some());
        (spec.monitoring.checks() || is_service).then(|| self.dir.join(CHECKS_FILE))
    }

    /// The last results of checks, if there are any. An unreadable file counts as none.
    pub fn checked(&self) -> Option<Checked> {
        headroom_agent_state::checkpoint::load(&self.checks_file()?).ok().flatten()
    }

    /// The container's exit, if it has ended.
    pub fn exit(&self) -> Result<Option<Exit>, ContainerError> {
        let path = self.dir.join(crate::containers::state_files::EXIT_FILE);
        headroom_agent_state::checkpoint::load(&path)
            .map_err(|source| ContainerError::Checkpoint { id: self.id(), source })
    }

    /// Kills remaining processes and removes the cgroups. Call this when `exit` is there or the
    /// supervisor has ended, after reading the final usage.
    pub fn cleanup(&self) -> Result<(), ContainerError> {
        for cgroup in self.cgroup.iter().chain(&self.other) {
            cgroup.clear().map_err(|source| self.cgroup_failed(source))?;
        }
        Ok(())
    }

    /// Moves the container's files to a directory that a thread empties (see [`crate::containers::Remover`]).
    /// Call this after `cleanup`, when every update is acknowledged. The sandbox stays.
    pub fn forget(self) -> Result<(), ContainerError> {
        // The sandbox's age counts from now (see `sandboxes`).
        let _ = fs::File::open(&self.launch.sandbox)
            .and_then(|sandbox| sandbox.set_modified(SystemTime::now()));
        let layout =
            Layout::of_container(&self.dir).ok_or(io::Error::from(io::ErrorKind::InvalidInput));
        let moved = layout.and_then(|layout| {
            layout.remove_short_way(&self.launch.spec.id, &self.launch.sandbox);
            layout.remove(&self.dir)
        });
        moved.map(drop).map_err(io_error(&self.id(), &self.dir, "remove"))
    }

    pub fn id(&self) -> String {
        self.launch.spec.id.clone()
    }

    fn cgroup_failed(&self, source: CgroupError) -> ContainerError {
        ContainerError::Cgroup { id: self.id(), source }
    }

    fn failed(
        &self,
        source: crate::containers::supervisor_error::SupervisorError,
    ) -> ContainerError {
        ContainerError::Supervisor { id: self.id(), source }
    }
}

/// As [`Container::age`], by the directory of its state files.
pub fn age_of(dir: &Path) -> Option<std::time::Duration> {
    Some(fs::metadata(dir).and_then(|data| data.created()).ok()?.elapsed().unwrap_or_default())
}
