//! Has images pulled when supervisors ask for them.
//!
//! A node unpacks one image at a time for a user, so that no layer is pulled twice. A pull belongs to no task: it serves
//! all that wait, and survives their preemption.

mod await_image;
mod orders;
mod process;

use crate::{
    config::Config,
    link::{
        helper::Helpers,
        puller::{Failure, Order, Origin, Target, Work},
    },
};
use await_image::Stored;
use headroom_agent_core::{
    disk_space::{MIN_FREE_BYTES, Space},
    failure::{FailureCause, StartFailure},
};
use headroom_agent_fetcher::Fetch;
use headroom_agent_runtime::{
    caches::{
        self, HeldImage,
        eviction::{self, InUse},
    },
    containers::{ContainerSpec, ImageSpec, Layout, free_and_floor, user::TaskUser},
};
use headroom_client::Allocators;
use headroom_linux::mutex::lock;
use headroom_proto::{
    images::{MAX_REPORTED_IMAGES, key_of},
    jobs::INPUT_SCHEME,
    v1 as wire,
};
use process::{StoreAccess, failure_of, temporary};
use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    sync::{Semaphore, watch},
    task::spawn_blocking,
    time::sleep,
};
use tracing::{info, warn};

/// A pull is cancelled when no task has waited for it for so long.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);
/// The next tasks of a job get the same failure for so long, and spare the registry.
const FAILURE_KEPT_FOR: Duration = Duration::from_secs(20);
const LIST_INTERVAL: Duration = Duration::from_secs(30);
const MAX_RESOLVERS: usize = 8;
const MAX_COPIERS: usize = 4;
/// If the store fails a pull, it is asked for the image so often. The last try goes to the registry.
const MAX_STORE_PULLS: usize = 2;

/// `Ok` has a notice, or is empty.
type Outcome = Result<String, StartFailure>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct PullKey {
    /// The user's images.
    dir: PathBuf,
    reference: String,
    /// Another job, or a retry, may have another one.
    login: String,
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
    copiers: Semaphore,
    /// The copies into the store that run, by the IDs of their requests.
    copies: Mutex<BTreeMap<u64, wire::NodeImage>>,
    /// Those of the agent's settings.
    allocators: Option<Allocators>,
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
            copiers: Semaphore::new(MAX_COPIERS),
            copies: Mutex::default(),
            allocators: config.allocator.clone(),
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
        images.extend(lock(&self.copies).values().cloned());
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
        let key = PullKey {
            dir,
            reference: image.reference.clone(),
            login: image.login.clone(),
            framework: spec.framework.clone(),
        };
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
                    turn,
                    principal,
                    progress: Default::default(),
                };
                tokio::spawn(async move {
                    let pulling = this.pull(&key, (&spec, &image), archive);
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
        if is_cached(key, spec) {
            return Ok(String::new());
        }
        self.list_cached();
        info!(image = key.reference, task = spec.task, "pulling an image");
        let mut notices = Vec::new();
        let unpacked = match archive.await? {
            Some(path) => self.unpack(key, spec, (Origin::Archive(path), None)).await,
            None => self.pull_through_store(key, (spec, image), &mut notices).await,
        };
        notices.push(unpacked.map_err(|failure| StartFailure::decode(&failure.start_failure))?);
        notices.retain(|notice| !notice.is_empty());
        Ok(notices.join("; "))
    }

    async fn pull_through_store(
        &self,
        key: &PullKey,
        (spec, image): (&ContainerSpec, &ImageSpec),
        notices: &mut Vec<String>,
    ) -> Result<String, Failure> {
        for _ in 0..MAX_STORE_PULLS {
            let stored = self.await_image(spec, image, |it| self.set_progress(key, it), notices);
            let Some(Stored { sha256, access }) = stored.await? else { break };
            match self.unpack(key, spec, (Origin::Store(sha256), Some(access))).await {
                Err(failure) if failure.is_store_problem || is_interrupted(&failure) => {}
                unpacked => return unpacked,
            }
        }
        self.unpack(key, spec, (Origin::Registry, None)).await
    }

    fn set_progress(&self, key: &PullKey, progress: wire::PullProgress) {
        if let Some(pull) = lock(&self.pulls).get_mut(key) {
            pull.progress = progress;
        }
    }

    async fn unpack(
        &self,
        key: &PullKey,
        spec: &ContainerSpec,
        (origin, store): (Origin, Option<StoreAccess>),
    ) -> Result<String, Failure> {
        let turn = lock(&self.pulls).get(key).map(|pull| Arc::clone(&pull.turn));
        let _turn = match turn {
            Some(turn) => turn.acquire_owned().await.ok(),
            None => None,
        };
        // A pull for another job may have brought it meanwhile.
        if is_cached(key, spec) {
            return Ok(String::new());
        }
        let (_, floor) =
            free_and_floor(self.layout.state(), self.fetch.floor_bytes).unwrap_or_default();
        let login = if matches!(origin, Origin::Registry) { &*key.login } else { "" };
        let target = Target {
            dir: key.dir.clone(),
            principal: spec.principal.clone(),
            origin,
            max_bytes: self.max_bytes,
            floor: (floor.bytes.max(MIN_FREE_BYTES), floor.inodes),
        };
        let order = self.order(&key.reference, login, Work::Unpack(target))?;
        let order = Order { user: spec.user.clone(), ..order };
        let run = || async {
            let progress = |progress| self.set_progress(key, progress);
            self.run(spec.class, &order, store.as_ref(), progress).await.map(|done| done.text)
        };
        let outcome = run().await;
        if outcome.as_ref().is_err_and(|failure| cause_of(failure) == Some(FailureCause::NoSpace)) {
            // A manifest does not say how much its layers unpack to.
            let layout = self.layout.clone();
            let wanted = Space { bytes: self.max_bytes, inodes: 0 };
            let freed = spawn_blocking(move || eviction::free(&layout, wanted, InUse::Stays)).await;
            if freed.is_ok_and(|freed| freed.bytes > 0) {
                return run().await;
            }
        }
        outcome
    }
}

fn is_cached(key: &PullKey, spec: &ContainerSpec) -> bool {
    spec.image.as_ref().is_some_and(|image| !image.force_pull)
        && HeldImage::find(&key.dir, &key.reference).is_some()
}

fn cause_of(failure: &Failure) -> Option<FailureCause> {
    StartFailure::decode(&failure.start_failure).cause
}

fn is_interrupted(failure: &Failure) -> bool {
    cause_of(failure) == Some(FailureCause::InputUnavailable)
}

fn node_image(
    reference: &str,
    principal: &str,
    pull: Option<wire::PullProgress>,
) -> Option<wire::NodeImage> {
    Some(wire::NodeImage { principal: principal.to_owned(), key: key_of(reference)?, pull })
}
