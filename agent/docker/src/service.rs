//! The steps that an instance of a Compose service adds to the start of a container.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bollard::models::{ContainerCreateBody, Mount, MountType};
use headroom_agent_runtime::{
    containers::{
        Check, Layout, Monitoring, SupervisorSpec,
        docker::{DockerSpec, Instance, InstanceStatus, Network, Overlap, SANDBOX},
    },
    supervisor::CheckResults,
};
use headroom_linux::log_line;

use super::checks::CheckRunner;
use super::instance::conflicts::{OVERLAP_LABEL, Starting};
use super::instance::health::{Monitor, start_check};
use super::instance::listing::Listed;
use super::instance::routing::Routing;
use super::instance::{saved_files, volumes};
use super::pull::Image;
use super::{Daemon, DockerError};

/// A container that may be created now.
pub(super) struct Service<'a> {
    instance: &'a Instance,
    status: InstanceStatus,
    check: Option<Check>,
    predecessor: Option<Listed>,
    pub(super) routing: Arc<Routing>,
}

impl<'a> Service<'a> {
    /// Adds the instance's volumes to the container, and waits until nobody else writes its data.
    pub(super) async fn admit(
        daemon: &Daemon,
        instance: &'a Instance,
        launch: &SupervisorSpec,
        image: &Image,
        body: &mut ContainerCreateBody,
    ) -> Result<Self, DockerError> {
        let paths = volumes::take_paths(body, image.config.volumes.as_deref().unwrap_or_default());
        let has_own_volumes = !paths.is_empty();
        if has_own_volumes {
            daemon.check_anonymous_volumes(instance).await?;
        }
        let mounts = body.host_config.get_or_insert_default().mounts.get_or_insert_default();
        for path in paths {
            mounts.push(daemon.own_volume(instance, path).await?);
        }
        let sources = |kind| {
            let is_written = move |mount: &&Mount| {
                let is_sandbox = mount.target.as_deref() == Some(SANDBOX);
                mount.typ == Some(kind) && mount.read_only != Some(true) && !is_sandbox
            };
            mounts.iter().filter(is_written).filter_map(|mount| mount.source.clone())
        };
        let (framework, task) = (&launch.spec.framework, &launch.spec.task);
        let volumes = sources(MountType::VOLUME).collect();
        let writes_host_paths = sources(MountType::BIND).next().is_some();
        let starting = Starting { instance, framework, task, volumes, writes_host_paths };
        let predecessor =
            starting.wait_for_turn(daemon, Duration::from_millis(launch.spec.grace_ms)).await?;
        let can_overlap = instance.overlap != Overlap::Never && !has_own_volumes;
        let labels = body.labels.get_or_insert_default();
        labels.extend(instance.labels());
        labels.extend(can_overlap.then(|| (OVERLAP_LABEL.to_owned(), String::new())));
        let check = start_check(body.healthcheck.as_ref(), image.config.healthcheck.as_ref());
        let has_own_check = launch.spec.monitoring.check.is_some() && check.is_none();
        let reports_health = (check.is_some() || predecessor.is_some()) && !has_own_check;
        let image_id = image.id.clone();
        let status = InstanceStatus { image_id, has_own_volumes, can_overlap, reports_health };
        Ok(Self { instance, status, check, predecessor, routing: Arc::default() })
    }

    /// Gives the container the files of the instance's last one, if that has crashed. `dir`: the container's.
    pub(super) async fn restore_files(
        &self,
        daemon: &Daemon,
        dir: &Path,
        launch: &SupervisorSpec,
        image: &Image,
        body: &mut ContainerCreateBody,
    ) -> Result<(), DockerError> {
        let Some(layout) = Layout::of_container(dir) else { return Ok(()) };
        match saved_files::mark(&layout, self.instance, &launch.spec, image, body)? {
            Some(tag) if self.predecessor.is_none() => {
                daemon.restore_files(&layout, &tag, body).await
            }
            _ => Ok(()),
        }
    }

    /// Chooses its addresses, once its networks exist. `dir`: the container's; `cgroup`: the task's, of v2.
    pub(super) async fn route(
        &mut self,
        daemon: &Daemon,
        (dir, launch): (&Path, &SupervisorSpec),
        docker: &DockerSpec,
        cgroup: Option<&Path>,
    ) -> Result<(), DockerError> {
        let Some(meta) = Layout::of_container(dir).map(|layout| layout.meta()) else {
            return Ok(());
        };
        let first = docker.network_name.iter().filter(|_| docker.network == Network::User);
        let networks = first.chain(docker.more_networks.iter().map(|(name, _)| name));
        let networks: Vec<_> = networks.map(String::as_str).collect();
        let predecessor = self.predecessor.as_ref();
        let mut routing =
            Routing::choose(daemon, &meta, self.instance, &networks, predecessor).await?;
        let begun =
            cgroup.map(|cgroup| routing.begin((&meta, &launch.boot_id), cgroup, predecessor));
        if let Some(Err(error)) = begun {
            log_line!("cannot redirect its connections: {error}");
            self.status.can_overlap &= self.instance.overlap == Overlap::Always;
        }
        self.routing = Arc::new(routing);
        Ok(())
    }

    /// Writes down what the agent reports of the started container. Returns who follows its health, unless the task's
    /// own check does.
    pub(super) async fn started(
        mut self,
        dir: &Path,
        cgroup: Option<&Path>,
        runner: Option<CheckRunner>,
    ) -> Option<Monitor> {
        let pid = runner.as_ref().map(|runner| runner.main);
        let is_seamless =
            cgroup.zip(pid).is_some_and(|(cgroup, pid)| self.routing.is_seamless(cgroup, pid));
        self.status.can_overlap &= is_seamless || self.instance.overlap == Overlap::Always;
        if let Err(error) = self.status.write(dir) {
            log_line!("cannot record the container's image and volumes: {error}");
        }
        // One that has exited already must not take over.
        let runner = runner?;
        if self.status.has_own_volumes {
            runner.daemon.release_volumes(self.instance).await;
        }
        if !self.status.reports_health {
            self.routing.take_over();
            return None;
        }
        let mut predecessor = None;
        if let Some(Listed { name, .. }) = &self.predecessor {
            // One that has exited since has no ports to wait for.
            let state = runner.daemon.state(name).await.ok().flatten();
            predecessor = Some(state.and_then(|state| i32::try_from(state.pid?).ok()).unwrap_or(0));
        }
        let results = CheckResults::new(dir, &Monitoring::default());
        Some(Monitor { runner, results, check: self.check, predecessor, routing: self.routing })
    }
}
