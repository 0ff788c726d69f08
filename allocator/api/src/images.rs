//! Has nodes copy images from their registries into the store, from where all nodes read them.
//!
//! The allocator talks to no registry, and stores nothing of its own about a copy: the files in the store say how far
//! one has got.
//!
//! | what may fail | what follows |
//! |---|---|
//! | the copying node, or its connection | another node goes on with the layers that are missing |
//! | the allocator | the next one orders a copy for each live job; that needs no registry if all is there |
//! | the registry | tasks fail to start with its message, and the copy is ordered again after a pause |
//! | the login expires | a finished copy serves all later starts; a retry of the job brings a new login |
//! | the store is full or away | each node pulls from the registry itself |
//! | a file of the store is lost | the next node that asks has it copied again |
//! | nobody needs the image any more | the ticket expires, and the node stops after its present layers |

mod copier;
mod copies;
mod nodes;
mod resolver;

pub(crate) use nodes::Audience;

use crate::{agents::Directory, store::FileStore};
use copies::{Copies, Outcome, Trigger};
use headroom_allocator_service::{
    convert::{scheduler::framework_in, wrong},
    driver::{CallError, Driver},
    jobs::spec,
};
use headroom_jobs::job::Job;
use headroom_proto::{
    images::{Reference, sha256_in},
    v1::{self, await_image_response::State, node_images_server::NodeImages},
};
use headroom_server::store::ObjectId;
use headroom_types::ids::{AgentId, FrameworkId};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};
use tokio::time::{interval, sleep_until, timeout, timeout_at};
use tonic::{Request, Response, Status};

/// How long `AwaitImage` waits for a copy.
const POLL_TIME: Duration = Duration::from_secs(1);
/// How long a submission with a login does. Short-lived passwords last for minutes or hours.
const SUBMISSION_WAIT: Duration = Duration::from_secs(5);
/// How often the images of live jobs are checked.
const INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub struct Images {
    driver: Driver,
    directory: Directory,
    store: FileStore,
    copies: Arc<Mutex<Copies>>,
    /// By registry: the node that has reached it last.
    routes: Arc<Mutex<BTreeMap<String, AgentId>>>,
}

/// An image of a registry that somebody needs.
#[derive(Clone, Debug)]
pub(crate) struct Need {
    /// Whose files in the store it becomes. Nobody else gets them.
    pub(crate) owner: String,
    pub(crate) image: v1::SandboxImage,
    pub(crate) audience: Audience,
}

impl Need {
    fn sha256(&self) -> &str {
        sha256_in(&self.image.reference).unwrap_or_default()
    }

    /// For each of a job's images, apart from archives.
    fn of_job(job: &Job) -> Vec<Self> {
        let mut specification = spec::specification(job);
        let tasks = specification.job.take().unwrap_or_default().tasks;
        let Ok((_, mut info)) = framework_in(Some(specification)) else { return Vec::new() };
        info.user.clone_from(&job.summary().user);
        let need = |one: &v1::JobTask| {
            let image = one.task.as_ref()?.image()?.clone();
            let audience = Audience::of_task(&info, one);
            let is_archive = ObjectId::of_uri(&image.reference).is_some();
            (!is_archive).then(|| Self { owner: job.summary().owner.clone(), image, audience })
        };
        tasks.iter().filter_map(need).collect()
    }
}

fn lock<T>(value: &Mutex<T>) -> MutexGuard<'_, T> {
    value.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Images {
    pub fn new(driver: Driver, directory: Directory, store: FileStore) -> Self {
        Self { driver, directory, store, copies: Arc::default(), routes: Arc::default() }
    }

    /// Begins to copy the images of a job that was submitted or retried, while its login is valid.
    pub(crate) async fn copy_for_job(&self, number: u64) {
        for need in self.needs_of(number).await.unwrap_or_default() {
            let copy = self.start(&need, Trigger::Submission);
            if let Some(mut copy) = copy.filter(|_| !need.image.login.is_empty()) {
                let _ = timeout(SUBMISSION_WAIT, copy.wait_for(Option::is_some)).await;
            }
        }
    }

    async fn needs_of(&self, number: u64) -> Result<Vec<Need>, CallError> {
        let needs = self.driver.peek_jobs(move |_, jobs| jobs.engine.job(number).map(Need::of_job));
        Ok(needs.await?.unwrap_or_default())
    }

    /// Keeps the images of live jobs and frameworks in the store, until the allocator stops.
    pub async fn serve(self) {
        let mut ticks = interval(INTERVAL);
        loop {
            ticks.tick().await;
            if self.keep_live_images().await == Err(CallError::Stopped) {
                return;
            }
        }
    }

    async fn keep_live_images(&self) -> Result<(), CallError> {
        let frameworks = lock(&self.copies).frameworks();
        let found = self.driver.peek_jobs(move |state, jobs| {
            // The newest job has the newest login.
            let mut newest = BTreeMap::new();
            for job in jobs.engine.unfinished_below(u64::MAX) {
                for hash in job.spec().tasks.iter().filter_map(|one| one.image_hash) {
                    newest.entry((job.summary().owner.clone(), hash)).or_insert(job.number());
                }
            }
            let live = frameworks.into_iter().filter(|id| state.frameworks.get(id).is_some());
            (newest, live.collect())
        });
        let (newest, live_frameworks) = found.await?;
        let is_stored = |owner: &str, blobs: &[String]| self.store.keeps_all(owner, blobs);
        lock(&self.copies).keep_for(&live_frameworks, Instant::now(), is_stored);
        for ((owner, hash), number) in newest {
            if !lock(&self.copies).renew(&owner, hash, Instant::now(), is_stored) {
                for need in self.needs_of(number).await? {
                    self.start(&need, Trigger::Timer);
                }
            }
        }
        lock(&self.copies).cancel_abandoned(Instant::now());
        Ok(())
    }

    /// What the task of a node needs, by the description of its framework.
    async fn need_of(
        &self,
        framework: FrameworkId,
        agent: AgentId,
        request: v1::AwaitImageRequest,
    ) -> Result<Need, Status> {
        let image = request.image.unwrap_or_default();
        image.reference.parse::<Reference>().map_err(|error| wrong("image.reference", error))?;
        let found = self.driver.peek_jobs(move |state, jobs| {
            let info = &state.frameworks.get(&framework)?.info;
            let job = jobs.engine.of_framework(framework);
            let owner = job.map_or(info.person(), |job| &job.summary().owner).to_owned();
            let tasks = job.into_iter().flat_map(|job| &job.spec().tasks);
            let hostnames = tasks.flat_map(|one| one.hostnames.clone()).collect();
            Some((owner, Audience::new(info, &request.user, hostnames).with_caller(agent)))
        });
        let unknown = || Status::not_found(format!("there is no framework {framework}"));
        let (owner, audience) = found.await?.ok_or_else(unknown)?;
        Ok(Need { owner, image, audience })
    }

    async fn await_copy(&self, need: &Need, framework: FrameworkId, agent: AgentId) -> State {
        let architecture = self.directory.image_nodes().remove(&agent).unwrap_or_default();
        let copy = self.start(need, Trigger::Node { framework, architecture: &architecture });
        let waited = async {
            match copy {
                Some(mut copy) => copy.wait_for(Option::is_some).await.ok()?.clone(),
                None => None,
            }
        };
        let deadline = tokio::time::Instant::now() + POLL_TIME;
        match timeout_at(deadline, waited).await.ok().flatten() {
            Some(Outcome::Stored { .. }) => State::IsStored(true),
            // With another login, the next call has it tried again.
            Some(Outcome::Failed { failure, login, .. }) if login == need.image.login => {
                State::Failure(failure)
            }
            _ => {
                sleep_until(deadline).await;
                State::Copying(self.progress(need).await)
            }
        }
    }
}

#[tonic::async_trait]
impl NodeImages for Images {
    async fn await_image(
        &self,
        request: Request<v1::AwaitImageRequest>,
    ) -> Result<Response<v1::AwaitImageResponse>, Status> {
        let request = request.into_inner();
        let framework = request.framework_id.parse().map_err(|it| wrong("framework_id", it))?;
        let agent = request.agent_id.parse().map_err(|it| wrong("agent_id", it))?;
        let mut need = self.need_of(framework, agent, request).await?;
        let state = match self.pin(&mut need).await {
            Ok(()) => self.await_copy(&need, framework, agent).await,
            Err(failure) => State::Failure(failure),
        };
        Ok(Response::new(v1::AwaitImageResponse {
            sha256: need.sha256().to_owned(),
            owner_key: ObjectId::key_of(&need.owner),
            state: Some(state),
            warning: String::new(),
        }))
    }
}
