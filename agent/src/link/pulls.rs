//! Has images pulled when supervisors ask for them, and tags resolved when the allocator does.
//!
//! A user has one pull at a time, so that no layer is pulled twice. It belongs to no task: it serves all that wait, and
//! survives their preemption.

use crate::{
    cgroup::Class,
    config::Config,
    link::{
        helper::Helpers,
        puller::{Order, Report, Target},
    },
    meter::Workload,
    runtime::{
        caches::{
            self, HeldImage,
            eviction::{self, InUse},
        },
        containers::{ContainerSpec, ImageSpec, Layout, docker::credentials, free_and_floor},
        supervisor::{NOBODY, TaskUser},
    },
    sandbox::fetcher::{Fetch, image::Login},
    sys::{full_disk, mutex::lock},
};
use headroom_agent_core::{
    disk_space::{MIN_FREE_BYTES, Space},
    failure::{FailureCause, StartFailure},
};
use headroom_proto::{
    images::{MAX_REPORTED_IMAGES, key_of},
    jobs::INPUT_SCHEME,
    v1::{self as wire, agent_message::Message as Up},
};
use prost::Message as _;
use std::{
    collections::BTreeMap,
    io,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader},
    sync::{Semaphore, mpsc, watch},
    task::spawn_blocking,
    time::{sleep, timeout},
};
use tracing::{info, warn};

/// A pull is cancelled when no task has waited for it for so long.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);
/// The next tasks of a job get the same failure for so long, and spare the registry.
const FAILURE_KEPT_FOR: Duration = Duration::from_secs(20);
const LIST_INTERVAL: Duration = Duration::from_secs(30);
/// The allocator waits a little longer.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(8);
const MAX_RESOLVERS: usize = 8;
const MAX_REPORT_BYTES: u64 = 64 << 10;
const MAX_MESSAGE_CHARS: usize = 600;

/// `Ok` has a notice, or is empty.
type Outcome = Result<String, StartFailure>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct PullKey {
    /// The user's images.
    dir: PathBuf,
    reference: String,
    /// Another job may have another login.
    framework: String,
}

#[derive(Debug)]
struct Pull {
    outcome: watch::Sender<Option<Outcome>>,
    /// Shared by the pulls of one user.
    turn: Arc<Semaphore>,
    principal: String,
    progress: wire::PullProgress,
}

#[derive(Debug)]
pub(crate) struct Pulls {
    layout: Layout,
    helpers: Helpers,
    fetch: Fetch,
    max_bytes: u64,
    /// At most one for each task that has started in the last minute, or is starting.
    pulls: Mutex<BTreeMap<PullKey, Pull>>,
    cached: Mutex<Vec<wire::NodeImage>>,
    resolvers: Semaphore,
}

impl Pulls {
    pub(crate) fn new(config: &Config, helpers: Helpers) -> Self {
        Self {
            layout: config.layout(),
            helpers,
            fetch: config.fetch(),
            max_bytes: config.cache_bounds().images_bytes,
            pulls: Mutex::default(),
            cached: Mutex::default(),
            resolvers: Semaphore::new(MAX_RESOLVERS),
        }
    }

    /// For the node's report. It reads no disk.
    pub(super) fn images(&self) -> Vec<wire::NodeImage> {
        let pulls = lock(&self.pulls);
        let running = pulls.iter().filter(|(_, pull)| pull.outcome.borrow().is_none());
        let mut images: Vec<_> = running
            .filter_map(|(key, pull)| {
                node_image(&key.reference, &pull.principal, Some(pull.progress))
            })
            .collect();
        // Of several entries for one image, the allocator takes the last.
        images.sort_by_key(|image| image.pull.map(|pull| pull.total_bytes));
        images.extend(lock(&self.cached).iter().cloned());
        images.truncate(MAX_REPORTED_IMAGES);
        images
    }

    /// Notices evictions, for ever.
    pub(super) async fn follow_cache(self: Arc<Self>) {
        loop {
            self.list_cached();
            sleep(LIST_INTERVAL).await;
        }
    }

    fn list_cached(&self) {
        let images = caches::list_images(&self.layout);
        let images =
            images.iter().filter_map(|image| node_image(&image.reference, &image.principal, None));
        *lock(&self.cached) = images.take(MAX_REPORTED_IMAGES).collect();
    }

    /// Waits until the cache has a container's image. `archive` downloads its file, if it has one.
    pub(super) async fn get(
        self: &Arc<Self>,
        spec: ContainerSpec,
        archive: impl Future<Output = Result<Option<PathBuf>, StartFailure>> + Send + 'static,
    ) -> Outcome {
        let image = spec.image.clone().unwrap_or_default();
        let user = TaskUser::of(&spec)?;
        let dir = self.layout.images_of(&spec, user.as_ref());
        caches::make_dir_of(user.as_ref(), &dir).map_err(|error| failure_of(&error))?;
        let key =
            PullKey { dir, reference: image.reference.clone(), framework: spec.framework.clone() };
        let mut outcome = {
            let mut pulls = lock(&self.pulls);
            let of_user = pulls.iter().find(|(other, _)| other.dir == key.dir);
            let turn = of_user
                .map_or_else(|| Arc::new(Semaphore::new(1)), |(_, pull)| Arc::clone(&pull.turn));
            let pull = pulls.entry(key.clone()).or_insert_with(|| {
                let (this, outcome) = (Arc::clone(self), watch::Sender::new(None));
                let principal = spec.principal.clone();
                let pull = Pull {
                    outcome: outcome.clone(),
                    turn: Arc::clone(&turn),
                    principal,
                    progress: Default::default(),
                };
                tokio::spawn(async move {
                    let pulling = async {
                        let _turn = turn.acquire().await;
                        this.pull(&key, (&spec, &image), archive).await
                    };
                    this.drive(&key, pulling, &outcome).await;
                });
                pull
            });
            pull.outcome.subscribe()
        };
        let outcome = outcome.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
        outcome.unwrap_or_else(|| Err(temporary("the pull of its image was cancelled".to_owned())))
    }

    async fn drive(
        &self,
        key: &PullKey,
        pulling: impl Future<Output = Outcome>,
        waiting: &watch::Sender<Option<Outcome>>,
    ) {
        let abandoned = async {
            while !waiting.is_closed() {
                waiting.closed().await;
                sleep(ABANDONED_AFTER).await;
            }
        };
        let name = if key.reference.starts_with(INPUT_SCHEME) {
            "from its archive"
        } else {
            &key.reference
        };
        let outcome = tokio::select! {
            outcome = pulling => Some(outcome),
            () = abandoned => None,
        };
        self.list_cached();
        if let Some(Err(StartFailure { cause, message })) = outcome {
            let message = format!("cannot pull the image {name}: {message}");
            warn!("{message}");
            waiting.send_replace(Some(Err(StartFailure { cause, message })));
            sleep(FAILURE_KEPT_FOR).await;
        } else {
            waiting.send_replace(outcome);
        }
        lock(&self.pulls).remove(key);
    }

    async fn pull(
        &self,
        key: &PullKey,
        (spec, image): (&ContainerSpec, &ImageSpec),
        archive: impl Future<Output = Result<Option<PathBuf>, StartFailure>>,
    ) -> Outcome {
        if !image.force_pull && HeldImage::find(&key.dir, &key.reference).is_some() {
            return Ok(String::new());
        }
        self.list_cached();
        info!(image = key.reference, task = spec.task, "pulling an image");
        let (_, floor) =
            free_and_floor(self.layout.state(), self.fetch.floor_bytes).unwrap_or_default();
        let target = Target {
            dir: key.dir.clone(),
            principal: spec.principal.clone(),
            archive: archive.await?,
            max_bytes: self.max_bytes,
            floor: (floor.bytes.max(MIN_FREE_BYTES), floor.inodes),
        };
        let order = Order {
            user: spec.user.clone(),
            target: Some(target),
            ..self.order(&image.reference, &image.login)?
        };
        let outcome = self.run(spec.class, &order, Some(key)).await;
        if outcome.as_ref().is_err_and(|failure| failure.cause == Some(FailureCause::NoSpace)) {
            // A manifest does not say how much its layers unpack to.
            let (layout, wanted) =
                (self.layout.clone(), Space { bytes: self.max_bytes, inodes: 0 });
            let freed = spawn_blocking(move || eviction::free(&layout, wanted, InUse::Stays)).await;
            if freed.is_ok_and(|freed| freed.bytes > 0) {
                return self.run(spec.class, &order, Some(key)).await;
            }
        }
        outcome
    }

    /// Answers the allocator. Somebody waits for that, and it is little work, so it does not count as lent.
    pub(super) async fn resolve(
        self: Arc<Self>,
        request: wire::ResolveImage,
        up: mpsc::Sender<wire::AgentMessage>,
    ) {
        let image = request.image.unwrap_or_default();
        let resolving = async {
            let _turn = self.resolvers.acquire().await;
            self.run(Class::Guaranteed, &self.order(&image.reference, &image.login)?, None).await
        };
        let stalled = || {
            format!(
                "the registry has not answered in {} s; check that the nodes reach it",
                RESOLVE_TIMEOUT.as_secs()
            )
        };
        let answer = match timeout(RESOLVE_TIMEOUT, resolving)
            .await
            .unwrap_or_else(|_| Err(temporary(stalled())))
        {
            Ok(sha256) => wire::ResolvedImage { sha256, ..Default::default() },
            Err(StartFailure { cause, message }) => wire::ResolvedImage {
                problem: message,
                is_temporary: cause.is_some(),
                ..Default::default()
            },
        };
        let chunk = wire::FileChunk {
            request_id: request.request_id,
            data: answer.encode_to_vec(),
            ..Default::default()
        };
        let _ = up.send(wire::AgentMessage { message: Some(Up::FileChunk(chunk)) }).await;
    }

    /// The operator's `docker_config` does not count: anybody could pull with it.
    fn order(&self, reference: &str, login: &str) -> Result<Order, StartFailure> {
        let login =
            credentials::of_caller(reference, login, None)?.map(|it| match it.identitytoken {
                Some(token) if !token.is_empty() => Login::RefreshToken(token),
                _ => Login::Password {
                    user: it.username.unwrap_or_default(),
                    password: it.password.unwrap_or_default(),
                },
            });
        Ok(Order {
            reference: reference.to_owned(),
            login,
            user: Some(NOBODY.to_owned()),
            fetch: self.fetch.clone(),
            target: None,
        })
    }

    async fn run(&self, class: Class, order: &Order, key: Option<&PullKey>) -> Outcome {
        let started = self.helpers.start(Workload::Pull, class, order).await;
        let (mut child, _running) = started.map_err(|error| failure_of(&error))?;
        let mut reports =
            BufReader::new(child.stdout.take().ok_or_else(|| "it has no output".to_owned())?);
        loop {
            let mut line = String::new();
            let _ = (&mut reports).take(MAX_REPORT_BYTES).read_line(&mut line).await;
            match serde_json::from_str(&line) {
                Ok(Report::Progress { done_bytes, total_bytes }) => {
                    if let Some(key) = key
                        && let Some(pull) = lock(&self.pulls).get_mut(key)
                    {
                        pull.progress = wire::PullProgress { done_bytes, total_bytes };
                    }
                }
                Ok(Report::Done(text)) => return Ok(text),
                Ok(Report::Failed(text)) => {
                    // Parts of it are the registry's.
                    let StartFailure { cause, message } = StartFailure::decode(&text);
                    let message = message
                        .chars()
                        .filter(|it| !it.is_control())
                        .take(MAX_MESSAGE_CHARS)
                        .collect();
                    return Err(StartFailure { cause, message });
                }
                Err(_) => {
                    return Err(temporary(
                        "its process was killed, most likely for lack of memory".to_owned(),
                    ));
                }
            }
        }
    }
}

fn node_image(
    reference: &str,
    principal: &str,
    pull: Option<wire::PullProgress>,
) -> Option<wire::NodeImage> {
    Some(wire::NodeImage { principal: principal.to_owned(), key: key_of(reference)?, pull })
}

const fn temporary(message: String) -> StartFailure {
    StartFailure { cause: Some(FailureCause::InputUnavailable), message }
}

fn failure_of(error: &io::Error) -> StartFailure {
    StartFailure {
        cause: full_disk::cause(error),
        message: format!("cannot start the pull: {error}"),
    }
}
