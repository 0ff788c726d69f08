//! Finds a node that reaches an image's registry, and the digest that a tag has there.

use super::{Images, Need, lock, nodes::Candidate};
use headroom_allocator_service::jobs::spec;
use headroom_proto::{
    images::{is_sha256, registry_of, sha256_in},
    v1::{self, ResolvedImage},
};
use std::{
    hash::{BuildHasher as _, RandomState},
    time::Duration,
};
use tokio::{
    task::JoinSet,
    time::{Instant, timeout_at},
};

/// A node without a route may stay silent. So after each such pause, twice as many are asked.
const PAUSE: Duration = Duration::from_millis(500);
const MAX_OPEN_NODES: usize = 64;
/// Slurm's commands wait for 30 s.
const TIMEOUT: Duration = Duration::from_secs(23);
/// A registry that has refused so many nodes is not asked by others.
const MAX_REFUSALS: usize = 2;
const MAX_ROUTES: usize = 256;
/// So many jobs are searched for an earlier digest.
const MAX_EARLIER_JOBS: usize = 1_000;

fn temporary(problem: impl Into<String>) -> ResolvedImage {
    ResolvedImage { problem: problem.into(), is_temporary: true, ..ResolvedImage::default() }
}

/// A node that fails is like one that does not reach the registry.
pub(super) fn answer_of(
    node: &Candidate,
    answer: Result<ResolvedImage, impl ToString>,
) -> Result<ResolvedImage, ResolvedImage> {
    let mut failure = match answer {
        Ok(answer) if is_sha256(&answer.sha256) => return Ok(answer),
        Ok(failure) => failure,
        Err(error) => ResolvedImage { is_unreachable: true, ..temporary(error.to_string()) },
    };
    if failure.is_unreachable {
        failure.problem = format!("on {}: {}", node.hostname, failure.problem);
    }
    Err(failure)
}

/// The failure that says most: the registry's own, to a node with the login.
fn summary(mut failures: Vec<(Candidate, ResolvedImage)>, asked: usize) -> ResolvedImage {
    failures.sort_by_key(|(node, failure)| (!node.gets_login, failure.is_unreachable));
    let Some((node, mut failure)) = failures.into_iter().next() else {
        return temporary(
            "no node has got an answer in time; check that the nodes reach the registry",
        );
    };
    if failure.is_unreachable && asked > 1 {
        failure.problem += &format!(" ({asked} nodes have tried)");
    } else if !node.gets_login && !failure.is_unreachable {
        failure.problem += " (no node that may run the job has answered, and others get no login)";
    }
    failure
}

impl Images {
    pub(super) async fn candidates(&self, need: &Need) -> Vec<Candidate> {
        let route = lock(&self.routes).get(registry_of(&need.image.reference)).copied();
        let able = self.directory.image_nodes();
        let audience = need.audience.clone();
        let turn = RandomState::new().hash_one(()) as usize;
        let found = self
            .driver
            .peek(move |machine, _| audience.candidates(machine.state(), &able, route, turn));
        found.await.unwrap_or_default()
    }

    /// Returns the first of the nodes to get an answer, and the image's hash.
    pub(super) async fn find(
        &self,
        image: &v1::SandboxImage,
        nodes: Vec<Candidate>,
    ) -> Result<(Candidate, String), ResolvedImage> {
        let deadline = Instant::now() + TIMEOUT;
        let mut unasked = nodes.into_iter();
        let mut open = JoinSet::new();
        let mut failures = Vec::new();
        let mut width = 1;
        let mut refusals = 0;
        while Instant::now() < deadline && refusals < MAX_REFUSALS {
            for node in unasked.by_ref().take(width - open.len()) {
                let directory = self.directory.clone();
                let image = node.view_of(image);
                open.spawn(async move { (directory.resolve_image(node.agent, image).await, node) });
            }
            let (answer, node) = match timeout_at(Instant::now() + PAUSE, open.join_next()).await {
                Ok(Some(Ok(answered))) => answered,
                Ok(_) => break,
                Err(_) => {
                    width = MAX_OPEN_NODES.min(2 * width);
                    continue;
                }
            };
            let failure = match answer_of(&node, answer) {
                Ok(found) => {
                    self.note_route(image, &node);
                    return Ok((node, found.sha256));
                }
                Err(failure) => failure,
            };
            if node.gets_login && !failure.is_unreachable {
                let is_final = !failure.is_temporary || failure.retry_after_ms > 0;
                refusals += if is_final { MAX_REFUSALS } else { 1 };
            }
            failures.push((node, failure));
        }
        let asked = failures.len() + open.len();
        Err(summary(failures, asked))
    }

    fn note_route(&self, image: &v1::SandboxImage, node: &Candidate) {
        let mut routes = lock(&self.routes);
        if routes.len() >= MAX_ROUTES {
            routes.pop_first();
        }
        routes.insert(registry_of(&image.reference).to_owned(), node.agent);
    }

    /// Adds the digest to a reference that has only a tag.
    pub(crate) async fn pin(&self, need: &mut Need) -> Result<(), ResolvedImage> {
        let tag = need.image.reference.clone();
        if sha256_in(&tag).is_some() {
            return Ok(());
        }
        let nodes = self.candidates(need).await;
        if nodes.is_empty() {
            let problem = if self.directory.image_nodes().is_empty() {
                "no node runs images; that needs an agent of this release, as root, on Linux 5.12"
            } else {
                "no node that runs images allows its user (allowed_users, allow_root)"
            };
            return Err(ResolvedImage { is_store_problem: true, ..temporary(problem) });
        }
        let mut failure = match self.find(&need.image, nodes).await {
            Ok((_, hash)) => {
                need.image.reference = format!("{tag}@sha256:{hash}");
                return Ok(());
            }
            Err(failure) => failure,
        };
        // The tag may have moved since, so only the user can choose that image.
        if failure.is_temporary
            && let Some(hash) = self.last_digest(&need.owner, &tag).await
        {
            failure.problem = format!(
                "{}; the image that you have used last is {tag}@sha256:{hash}",
                failure.problem
            );
        }
        Err(failure)
    }

    async fn last_digest(&self, owner: &str, tag: &str) -> Option<String> {
        if let Some(hash) = lock(&self.copies).last_digest(owner, tag) {
            return Some(hash);
        }
        let owner = owner.to_owned();
        let prefix = format!("{tag}@sha256:");
        let found = self.driver.peek_jobs(move |_, jobs| {
            let own = jobs.engine.all_below(u64::MAX).filter(|job| job.summary().owner == owner);
            let tasks = own.flat_map(|job| &job.spec().tasks).filter(|it| it.image_hash.is_some());
            tasks.take(MAX_EARLIER_JOBS).find_map(|one| {
                Some(spec::template(one).image()?.reference.strip_prefix(&prefix)?.to_owned())
            })
        });
        found.await.ok()?
    }
}
