//! Answers what `headroom job run` asks of the node's Docker (docker.proto).
//!
//! A pull takes longer than anybody waits for one answer. So the work goes on here, and the caller asks again with the
//! same token. All of it can be repeated: after a restart of the agent it begins anew.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use headroom_agent_runtime::containers::docker::{
    DockerSpec, Options, Settings,
    instance::{NUMBER_LABEL, PROJECT_LABEL, SERVICE_LABEL},
};
use headroom_proto::v1::{
    DockerOptions, DockerReply, DockerRequest, FindProject, NodeContainer, NodeVolume,
    PrepareImage, ProjectOnNode, PullPolicy, docker_reply::Result as Outcome, docker_request::Kind,
};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::error::refused;
use super::instance::volumes::data_volume;
use super::{Daemon, DockerError, credentials};

/// Further requests get an error.
const MAX_REQUESTS: usize = 256;
/// The allocator waits 5 s for an answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// How long an outcome waits for a caller that has gone.
const KEPT_FOR: Duration = Duration::from_secs(60);

type Work = BTreeMap<String, watch::Receiver<Option<Outcome>>>;

#[derive(Clone, Debug)]
pub struct Requests {
    settings: Settings,
    /// By token.
    work: Arc<Mutex<Work>>,
}

impl Requests {
    #[must_use]
    pub fn new(settings: Settings) -> Self {
        Self { settings, work: Arc::default() }
    }

    pub async fn answer(&self, request: DockerRequest) -> DockerReply {
        let token = request.token.clone();
        let Some(mut outcome) = self.begin(request) else {
            let busy = format!("the agent has {MAX_REQUESTS} open requests for Docker; try again");
            return DockerReply { result: Some(Outcome::Error(busy)) };
        };
        let _ = timeout(ANSWER_WITHIN, outcome.wait_for(Option::is_some)).await;
        let result = outcome.borrow().clone();
        if result.is_some() {
            self.work().remove(&token);
        }
        DockerReply { result }
    }

    fn begin(&self, request: DockerRequest) -> Option<watch::Receiver<Option<Outcome>>> {
        let mut work = self.work();
        if work.contains_key(&request.token) || work.len() >= MAX_REQUESTS {
            return work.get(&request.token).cloned();
        }
        let (done, outcome) = watch::channel(None);
        work.insert(request.token.clone(), outcome.clone());
        let this = self.clone();
        tokio::spawn(async move {
            let outcome = Box::pin(this.carry_out(request.kind)).await;
            done.send_replace(Some(
                outcome.unwrap_or_else(|error| Outcome::Error(error.to_string())),
            ));
            sleep(KEPT_FOR).await;
            this.work().remove(&request.token);
        });
        Some(outcome)
    }

    async fn carry_out(&self, kind: Option<Kind>) -> Result<Outcome, DockerError> {
        let daemon = Daemon::connect(&self.settings.socket).await?;
        match kind {
            Some(Kind::FindProject(wanted)) => find(&daemon, &wanted).await.map(Outcome::Project),
            Some(Kind::PrepareImage(wanted)) => self.prepare(&daemon, wanted).await,
            None => Ok(Outcome::Error("this agent does not know the request; upgrade it".into())),
        }
    }

    async fn prepare(&self, daemon: &Daemon, wanted: PrepareImage) -> Result<Outcome, DockerError> {
        let options =
            DockerOptions { platform: wanted.platform.clone(), ..DockerOptions::default() };
        let docker = DockerSpec {
            options: Some(Options(Box::new(options))),
            force_pull: wanted.policy() == PullPolicy::Always,
            never_pull: wanted.policy() == PullPolicy::Never,
            image: wanted.image,
            ..DockerSpec::default()
        };
        docker.validate().map_err(|why| refused("pull it", &why))?;
        let of_agent = self.settings.config.as_deref();
        let login = |image: &str| credentials::of_caller(image, &wanted.login, of_agent);
        Ok(Outcome::ImageId(daemon.have_image(&docker, login).await?.id))
    }

    fn work(&self) -> MutexGuard<'_, Work> {
        self.work.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn find(daemon: &Daemon, wanted: &FindProject) -> Result<ProjectOnNode, DockerError> {
    let (project, containers) = (&wanted.project, daemon.containers().await?);
    let composed = || containers.iter().filter(|one| one.compose_service(project).is_some());
    daemon.adopt_volumes(wanted, &containers).await?;
    let volumes = daemon.volumes(None).await?;
    let volumes = volumes.iter().filter_map(|volume| {
        let label = |key| volume.labels.get(key).cloned().unwrap_or_default();
        let (is_own, name) = (label(PROJECT_LABEL) == *project, data_volume(volume));
        let writers = containers.iter().filter(|one| !one.is_task() && one.writes(name));
        (is_own || wanted.volumes.contains(&volume.name)).then(|| NodeVolume {
            name: name.to_owned(),
            service: label(SERVICE_LABEL),
            number: label(NUMBER_LABEL).parse().unwrap_or_default(),
            writers: writers.map(|one| one.name.clone()).collect(),
        })
    });
    let compose_containers = composed().map(|one| NodeContainer {
        name: one.name.clone(),
        is_running: one.is_running,
        has_anonymous_volumes: one.volumes.iter().any(|volume| volume.is_anonymous()),
    });
    Ok(ProjectOnNode {
        volumes: volumes.collect(),
        compose_containers: compose_containers.collect(),
    })
}
