//! Makes what a container finds on the disk: its sandbox, its volumes and its user's cache.

use super::{Containerizer, PASSABLE, io_error, make_dir, make_dirs};
use crate::containers::user::TaskUser;
use crate::containers::{
    ContainerError, ContainerSpec, LATEST, Layout, SupervisorCgroup, SupervisorSpec,
};
use crate::containers::{docker::DockerContext, layout::PRIVATE, nesting, volume};
use headroom_agent_fetcher::Fetch;
use headroom_linux::{boot::boot_id, safe_path};
use nix::unistd::{Gid, Uid};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The user of an image may be in root's group without being root.
const DOCKER_SANDBOX_OF_ROOT: u32 = 0o750;

impl Containerizer {
    /// Makes the sandbox, and says what the supervisor needs.
    pub(super) fn describe(&self, spec: &ContainerSpec) -> Result<SupervisorSpec, ContainerError> {
        let sandbox = self.layout.make_sandbox(spec, None)?;
        // Few tasks need it, and those only for sockets. Those of a batch get their own.
        let is_process = spec.docker.is_none() && !spec.is_outer() && spec.batch.is_empty();
        let home = || self.layout.make_short_way(&spec.id, &sandbox).ok();
        Ok(SupervisorSpec {
            home: is_process.then(home).flatten(),
            cgroup: self.tree.as_ref().map(|tree| SupervisorCgroup {
                parent: tree.parent().to_owned(),
                controllers: tree.controllers(),
            }),
            docker: spec.docker.as_ref().map(|_| self.docker_launch(spec)).transpose()?,
            fetch: self.fetch(spec)?,
            rotation: self.rotation,
            boot_id: boot_id().unwrap_or_default(),
            disk_floor_bytes: self.fetch.floor_bytes,
            spec: spec.clone(),
            sandbox,
        })
    }

    fn docker_launch(&self, spec: &ContainerSpec) -> Result<DockerContext, ContainerError> {
        let user = ids_of(spec);
        let volumes = volume::make_all(&self.layout, spec, user)?;
        Ok(DockerContext::new(&self.docker, self.layout.state(), volumes))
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
            let dir = headroom_agent_fetcher::user_dir(&self.layout.cache(), uid.as_raw());
            make_dir(&spec.id, &self.layout.cache(), PASSABLE)?;
            make_dir(&spec.id, &dir, PRIVATE)?;
            let given = volume::give(&dir, Some((uid, gid)));
            given.map_err(io_error(&spec.id, &dir, "change the owner of the directory"))?;
            fetch.cache = Some(dir);
        }
        Ok(Some(fetch))
    }
}

impl Layout {
    /// `user`: that of `spec`, if the caller has looked it up.
    pub(crate) fn make_sandbox(
        &self,
        spec: &ContainerSpec,
        user: Option<&TaskUser>,
    ) -> Result<PathBuf, ContainerError> {
        let sandbox = self.sandbox(spec);
        let parent = sandbox.parent().unwrap_or(self.state());
        make_dir(&spec.id, parent, PASSABLE)?;
        let user = user.map(TaskUser::ids).or_else(|| ids_of(spec));
        let mode = match () {
            // Those in it need not be of the same user.
            () if spec.is_outer() => PASSABLE,
            () if spec.docker.is_some() && user.is_none_or(|(uid, _)| uid.is_root()) => {
                DOCKER_SANDBOX_OF_ROOT
            }
            () => PRIVATE,
        };
        self.declare_results(spec).map_err(io_error(
            &spec.id,
            &self.outputs(),
            "list the results in",
        ))?;
        make_dirs(&sandbox, mode).map_err(io_error(&spec.id, &sandbox, "create the sandbox"))?;
        let linked = self.make_findable(spec, &sandbox);
        linked.map_err(io_error(&spec.id, parent, "link the sandbox in"))?;
        // Docker mounts them instead.
        if spec.docker.is_none() {
            volume::link(self, spec, &sandbox, user)?;
        }
        // Nothing runs in an outer container itself: its sandbox stays the agent's.
        let given = volume::give(&sandbox, user.filter(|_| !spec.is_outer()));
        given.map_err(io_error(&spec.id, &sandbox, "change the owner of the sandbox"))?;
        if let Some(job) = spec.job.as_ref().filter(|job| !job.checkpoint_directory.is_empty()) {
            let make =
                |root| Ok(safe_path::open_or_make(&root, job.checkpoint_directory.as_ref(), user)?);
            let made = fs::File::open(&sandbox).map(Into::into).and_then(make);
            made.map_err(io_error(&spec.id, &sandbox, "create the checkpoint directory in"))?;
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
        point_latest(sandbox.parent().unwrap_or(self.state()), &spec.id)
    }
}

/// The numbers of the user that the container names. An unknown one is the supervisor's to report,
/// as the task's failure.
fn ids_of(spec: &ContainerSpec) -> Option<(Uid, Gid)> {
    let user = TaskUser::of(spec).ok().filter(|_| spec.user.is_some())?;
    Some(user.map_or((Uid::effective(), Gid::effective()), |user| user.ids()))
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::containers::docker::DockerSpec;
    use crate::containers::spec::tests::spec;

    #[test]
    fn a_user_that_only_an_image_knows_has_no_rights_on_the_node() {
        if !headroom_test_support::is_privileged() {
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
