//! Bringing a container up: its image, the container, its output, and that it is in the task's group.

use std::fs::{self, File};
use std::path::PathBuf;
use std::pin::pin;
use std::sync::{Arc, OnceLock};

use bollard::models::ContainerCreateBody;
use headroom_agent_runtime::{
    containers::{
        SupervisorSpec,
        docker::{DockerContext, DockerSpec, Network},
        state_files::STARTING_FILE,
        user::TaskUser,
    },
    outputs::Outputs,
    peers::{Forwarder, SocketLookup},
    supervisor::Members,
};
use headroom_linux::log_line;

use super::body::{body, name};
use super::checks::{self, CheckRunner, Duty};
use super::error::refused;
use super::instance::routing::Routing;
use super::main_process::{MainProcess, is_ending};
use super::mounts::mounts;
use super::output::Copy;
use super::service::Service;
use super::{Daemon, DockerError, credentials, image, job_network, names};

/// A container, as its supervisor knows it.
pub(super) struct Container {
    pub(super) dir: PathBuf,
    pub(super) launch: SupervisorSpec,
    pub(super) members: Members,
    pub(super) outputs: Outputs,
    /// The name that it is created with.
    first_name: String,
    /// Set before it gets another name.
    pub(super) docker_id: OnceLock<String>,
    /// Of an instance of a service, once it has its addresses.
    pub(super) routing: OnceLock<Arc<Routing>>,
}

/// A container that runs.
pub(super) struct Running {
    pub(super) daemon: Daemon,
    pub(super) copy: Copy,
    /// `None`: it ended before the supervisor could open it.
    pub(super) main: Option<MainProcess>,
    pub(super) duty: Option<Duty>,
}

impl Container {
    pub(super) fn new(
        dir: PathBuf,
        launch: SupervisorSpec,
        members: Members,
        outputs: Outputs,
    ) -> Self {
        let (first_name, (docker_id, routing)) = (name(&launch.spec.id), Default::default());
        Self { dir, launch, members, outputs, first_name, docker_id, routing }
    }

    /// What Docker knows it by.
    pub(super) fn name(&self) -> &str {
        self.docker_id.get().unwrap_or(&self.first_name)
    }

    /// Brings the container up; the error is a sentence for the task's owner.
    pub(super) async fn start(&self) -> Result<Running, String> {
        let (Some(docker), Some(place)) = (&self.launch.spec.docker, &self.launch.docker) else {
            return Err("it is not described; the agent is of another version".into());
        };
        let Some(group) = self.members.group_name() else {
            return Err("an agent that may not make control groups cannot limit containers of \
                        Docker, and runs none"
                .into());
        };
        let owner = TaskUser::of(&self.launch.spec)?.map(|user| user.ids());
        let mounts = mounts(docker, &self.launch.sandbox, &place.volumes, owner)?;
        let body = body(&self.launch, docker, place, &format!("/{group}"), mounts)?;
        self.bring_up(docker, place, body).await.map_err(|error| error.to_string())
    }

    async fn bring_up(
        &self,
        docker: &DockerSpec,
        place: &DockerContext,
        mut body: ContainerCreateBody,
    ) -> Result<Running, DockerError> {
        let daemon = Daemon::connect(&place.socket).await?;
        daemon.check().await?;
        let (sandbox, of_agent) = (&self.launch.sandbox, place.config.as_deref());
        let login = |image: &str| credentials::of_image(image, sandbox, of_agent);
        let image = daemon.have_image(docker, login).await?;
        body.image = Some(image.name.clone());
        let mut service = None;
        if let Some(instance) = &docker.instance {
            let admitted =
                Service::admit(&daemon, instance, &self.launch, &image, &mut body).await?;
            admitted.restore_files(&daemon, &self.dir, &self.launch, &image, &mut body).await?;
            service = Some(admitted);
        }
        if docker.is_unified {
            image::complete(&mut body, image.config);
        }
        let _networks = job_network::prepare(&daemon, &self.dir, docker, &place.owner).await?;
        if let Some(service) = &mut service {
            service
                .route(&daemon, (&self.dir, &self.launch), docker, self.members.unified_dir())
                .await?;
            let _ = self.routing.set(Arc::clone(&service.routing));
        }
        let joined = self.create(&daemon, docker, &place.owner, body).await?;
        // Before it starts, so that not a byte is missed.
        let copy = self.attach(&daemon).await?;
        let main = self.run(&daemon, docker).await?;
        if main.is_some() {
            self.after_start(&daemon, docker, joined).await?;
        }
        let duty = self.duty(&daemon, docker, main.as_ref().map(|main| main.pid), service).await;
        if let Err(e) = fs::remove_file(self.dir.join(STARTING_FILE)) {
            log_line!("cannot report that the task is running: {e}");
        }
        Ok(Running { daemon, copy, main, duty })
    }

    /// Gives up the connections of an instance whose container has exited, or never started.
    pub(super) async fn stop_routing(&self) {
        let instance = self.launch.spec.docker.as_ref().and_then(|docker| docker.instance.as_ref());
        if let (Some(routing), Some(instance), Some(place)) =
            (self.routing.get(), instance, &self.launch.docker)
            && let Ok(daemon) = Daemon::connect(&place.socket).await
        {
            routing.finish(&daemon, instance).await;
        }
    }

    /// Starts the container, and writes down where it is reached.
    async fn run(
        &self,
        daemon: &Daemon,
        docker: &DockerSpec,
    ) -> Result<Option<MainProcess>, DockerError> {
        let (mut forwarder, mut lookup) = (None, None);
        if let Some(names) = &docker.names {
            let what = format!("open port {} of the node for its job", names.port);
            let opened = Forwarder::open(&self.dir, names.clone()).await;
            forwarder = Some(opened.map_err(|error| refused(&what, &error.to_string()))?);
        }
        let mut started = pin!(daemon.start(self.name()));
        tokio::select! {
            started = &mut started => started?,
            caught = names::catch_early(&self.members), if forwarder.is_some() => {
                lookup = caught.ok();
                started.await?;
            }
        }
        let main = self.find_in_group(daemon).await?;
        self.members.set_io_class(self.launch.spec.class);
        if matches!(docker.network, Network::Host | Network::None) {
            return Ok(main);
        }
        let mut addresses = daemon.addresses(self.name()).await?;
        if let (Some(forwarder), Some(main)) = (forwarder, &main) {
            let lookup = lookup.map_or_else(|| SocketLookup::attach(main.pid), Ok);
            names::forward(forwarder, lookup, &mut addresses)?;
        }
        if let Err(e) = addresses.write(&self.dir) {
            log_line!("cannot report its address: {e}");
        }
        Ok(main)
    }

    /// What is to be done for the container. `pid`: its first process, unless that has exited already.
    async fn duty(
        &self,
        daemon: &Daemon,
        docker: &DockerSpec,
        pid: Option<i32>,
        service: Option<Service<'_>>,
    ) -> Option<Duty> {
        let runner = || self.runner(daemon, docker, pid?);
        let mut asked = self.launch.spec.monitoring.clone();
        let monitor = match service {
            Some(service) => service.started(&self.dir, self.members.unified_dir(), runner()).await,
            None => None,
        };
        let Some(monitor) = monitor else {
            return Some(checks::begin(self.dir.clone(), asked, runner()?));
        };
        // Docker runs the same check.
        asked.check = None;
        let others = checks::begin(self.dir.clone(), asked, runner()?);
        Some(Box::pin(async move {
            tokio::select! {
                cause = others => cause,
                never = monitor.run() => never,
            }
        }))
    }

    fn runner(&self, daemon: &Daemon, docker: &DockerSpec, pid: i32) -> Option<CheckRunner> {
        let network = match docker.network {
            Network::Host => None,
            // It has ended already.
            _ => Some(File::open(format!("/proc/{pid}/ns/net")).ok()?),
        };
        Some(CheckRunner {
            daemon: daemon.clone(),
            name: self.name().to_owned(),
            main: pid,
            members: self.members.clone(),
            network,
            stderr: self.outputs.stderr.clone(),
        })
    }

    /// Carries what it writes from now on into the sandbox.
    pub(super) async fn attach(&self, daemon: &Daemon) -> Result<Copy, DockerError> {
        let stream = daemon.attach(self.name()).await?;
        Ok(Copy::start(stream, &self.outputs))
    }

    /// The container's first process, if it has not ended already. One outside our group would have no
    /// limits: rather none.
    async fn find_in_group(&self, daemon: &Daemon) -> Result<Option<MainProcess>, DockerError> {
        let Some((pid, stop_signal)) = daemon.main_process(self.name()).await? else {
            return Ok(None);
        };
        let Some(main) = MainProcess::open(pid, stop_signal.as_deref()) else { return Ok(None) };
        let is_ours = || self.members.pids().contains(&pid);
        // It may have ended between the two looks.
        if is_ours() || is_ending(pid) || is_ours() {
            return Ok(Some(main));
        }
        Err(refused("run it", "it put the container outside the control group it was given"))
    }
}
