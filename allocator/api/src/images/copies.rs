//! The copies of images that run or have ended, and when another one is due. It does no I/O.

use headroom_proto::{
    images::{registry_of, sha256_in},
    v1,
};
use headroom_types::ids::{AgentId, FrameworkId};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::{oneshot, watch};

const MAX_RUNNING: usize = 64;
const MAX_RUNNING_PER_OWNER: usize = 4;
/// Beyond it, the one that was not needed for longest is forgotten.
const MAX_COPIES: usize = 4_096;
/// All nodes get the same failure for so long, which spares the registry.
const FAILURE_KEPT_FOR: Duration = Duration::from_secs(20);
/// The same if the registry asks for a longer pause. It may only say when its whole period ends.
const MAX_FAILURE_KEPT_FOR: Duration = Duration::from_secs(900);
/// A copy is cancelled when nobody has needed it for so long.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);

#[derive(Clone, Debug)]
pub(super) enum Outcome {
    Stored {
        blobs: Arc<[String]>,
        architectures: BTreeSet<String>,
    },
    Failed {
        failure: v1::ResolvedImage,
        login: String,
        at: Instant,
    },
    /// None was connected that copies images, as after a restart of the allocator.
    NoNode,
}

/// Why an image is asked for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Trigger<'a> {
    Submission,
    /// A task starts.
    Node {
        framework: FrameworkId,
        architecture: &'a str,
    },
    /// A live job has it.
    Timer,
}

/// A copy that has to be carried out.
pub(super) struct Order {
    pub(super) outcome: watch::Sender<Option<Outcome>>,
    pub(super) cancelled: oneshot::Receiver<()>,
}

#[derive(Debug)]
struct Entry {
    reference: String,
    outcome: watch::Receiver<Option<Outcome>>,
    _cancel: oneshot::Sender<()>,
    needed_at: Instant,
    /// When somebody has last started a job or a task with it.
    used_at: Instant,
    framework: Option<FrameworkId>,
    copier: Option<AgentId>,
}

impl Entry {
    fn is_running(&self) -> bool {
        self.outcome.borrow().is_none()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    owner: String,
    hash: String,
    /// One that stalls or refuses must not hold up another that has the same image.
    registry: String,
}

impl Key {
    fn of(owner: &str, image: &v1::SandboxImage) -> Option<Self> {
        Some(Self {
            owner: owner.to_owned(),
            hash: sha256_in(&image.reference)?.to_owned(),
            registry: registry_of(&image.reference).to_owned(),
        })
    }
}

#[derive(Debug, Default)]
pub(super) struct Copies(BTreeMap<Key, Entry>);

/// Whether the store has these files of an owner.
pub(super) trait IsStored: Fn(&str, &[String]) -> bool {}
impl<F: Fn(&str, &[String]) -> bool> IsStored for F {}

fn is_recent(failure: &v1::ResolvedImage, age: Duration) -> bool {
    let asked = Duration::from_millis(failure.retry_after_ms);
    age < asked.clamp(FAILURE_KEPT_FOR, MAX_FAILURE_KEPT_FOR)
}

impl Outcome {
    /// Whether it answers this request, apart from what the store has lost since.
    fn holds(&self, trigger: Trigger<'_>, new_login: Option<&str>, now: Instant) -> bool {
        match (self, trigger) {
            (Self::Stored { architectures, .. }, Trigger::Node { architecture, .. }) => {
                architecture.is_empty() || architectures.contains(architecture)
            }
            (Self::Stored { .. }, _) => true,
            (Self::NoNode, _) | (Self::Failed { .. }, Trigger::Submission) => false,
            (Self::Failed { login, .. }, _) if new_login.is_some_and(|new| new != login) => false,
            // A registry may lock an account whose old password keeps coming.
            (Self::Failed { failure, .. }, Trigger::Timer) if !failure.is_temporary => true,
            (Self::Failed { failure, at, .. }, _) => is_recent(failure, now - *at),
        }
    }
}

impl Copies {
    /// Returns where the outcome will be, and an order if a copy has to begin. `None`: too many run.
    pub(super) fn request(
        &mut self,
        (owner, image): (&str, &v1::SandboxImage),
        trigger: Trigger<'_>,
        now: Instant,
        is_stored: impl IsStored,
    ) -> Option<(watch::Receiver<Option<Outcome>>, Option<Order>)> {
        let key = Key::of(owner, image)?;
        let holds = self.0.get(&key).is_some_and(|entry| {
            is_current(entry, owner, &is_stored)
                && entry
                    .outcome
                    .borrow()
                    .iter()
                    .all(|it| it.holds(trigger, Some(&image.login), now))
        });
        let order = if holds { None } else { Some(self.begin(key.clone(), image, now)?) };
        let entry = self.0.get_mut(&key)?;
        entry.needed_at = now;
        if !matches!(trigger, Trigger::Timer) {
            entry.used_at = now;
            entry.reference.clone_from(&image.reference);
        }
        if let Trigger::Node { framework, .. } = trigger {
            entry.framework = Some(framework);
        }
        Some((entry.outcome.clone(), order))
    }

    fn begin(&mut self, key: Key, image: &v1::SandboxImage, now: Instant) -> Option<Order> {
        let running = || self.0.iter().filter(|(_, entry)| entry.is_running());
        let of_owner = running().filter(|(other, _)| other.owner == key.owner).count();
        if of_owner >= MAX_RUNNING_PER_OWNER || running().count() >= MAX_RUNNING {
            return None;
        }
        if self.0.len() >= MAX_COPIES && !self.0.contains_key(&key) {
            let ended = self.0.iter().filter(|(_, entry)| !entry.is_running());
            let oldest = ended.min_by_key(|(_, entry)| entry.needed_at)?.0.clone();
            self.0.remove(&oldest);
        }
        let (outcome, receiver) = watch::channel(None);
        let (cancel, cancelled) = oneshot::channel();
        let entry = Entry {
            reference: image.reference.clone(),
            outcome: receiver,
            _cancel: cancel,
            needed_at: now,
            used_at: self.0.get(&key).map_or(now, |earlier| earlier.used_at),
            framework: None,
            copier: None,
        };
        self.0.insert(key, entry);
        Some(Order { outcome, cancelled })
    }

    /// Notes that a live job has the image whose hash begins so. Returns false if a copy is due.
    pub(super) fn renew(
        &mut self,
        owner: &str,
        hash: u64,
        now: Instant,
        is_stored: impl IsStored,
    ) -> bool {
        let prefix = format!("{hash:016x}");
        let first = Key { owner: owner.to_owned(), hash: prefix.clone(), registry: String::new() };
        let is_same = |key: &Key| key.owner == owner && key.hash.starts_with(&prefix);
        let mut holds = false;
        for (_, entry) in self.0.range_mut(first..).take_while(|(key, _)| is_same(key)) {
            entry.needed_at = now;
            holds |= is_current(entry, owner, &is_stored)
                && entry.outcome.borrow().iter().all(|it| it.holds(Trigger::Timer, None, now));
        }
        holds
    }

    pub(super) fn frameworks(&self) -> BTreeSet<FrameworkId> {
        self.0.values().filter_map(|entry| entry.framework).collect()
    }

    /// Keeps the images of these frameworks, which no record names.
    pub(super) fn keep_for(
        &mut self,
        live: &BTreeSet<FrameworkId>,
        now: Instant,
        is_stored: impl IsStored,
    ) {
        for (Key { owner, .. }, entry) in &mut self.0 {
            entry.framework.take_if(|framework| !live.contains(framework));
            if entry.framework.is_some() && is_current(entry, owner, &is_stored) {
                entry.needed_at = now;
            }
        }
    }

    pub(super) fn cancel_abandoned(&mut self, now: Instant) {
        self.0.retain(|_, entry| !entry.is_running() || now < entry.needed_at + ABANDONED_AFTER);
    }

    pub(super) fn last_digest(&self, owner: &str, tag: &str) -> Option<String> {
        let of_tag = self.0.iter().filter(|(key, entry)| {
            key.owner == owner && entry.reference.rsplit_once('@').is_some_and(|it| it.0 == tag)
        });
        of_tag.max_by_key(|(_, entry)| entry.used_at).map(|(key, _)| key.hash.clone())
    }

    pub(super) fn set_copier(&mut self, owner: &str, image: &v1::SandboxImage, agent: AgentId) {
        if let Some(entry) = Key::of(owner, image).and_then(|key| self.0.get_mut(&key)) {
            entry.copier = Some(agent);
        }
    }

    pub(super) fn copier(&self, owner: &str, image: &v1::SandboxImage) -> Option<AgentId> {
        self.0.get(&Key::of(owner, image)?)?.copier
    }
}

/// False if the store has lost a part of it.
fn is_current(entry: &Entry, owner: &str, is_stored: &impl IsStored) -> bool {
    match &*entry.outcome.borrow() {
        Some(Outcome::Stored { blobs, .. }) => is_stored(owner, blobs),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: Trigger<'_> =
        Trigger::Node { framework: FrameworkId::from_number(1), architecture: "amd64" };

    fn image(number: usize, login: &str) -> v1::SandboxImage {
        let reference = format!("app@sha256:{number:064x}");
        v1::SandboxImage { reference, login: login.to_owned(), ..Default::default() }
    }

    fn order(
        copies: &mut Copies,
        image: &v1::SandboxImage,
        trigger: Trigger<'_>,
        now: Instant,
    ) -> Option<Order> {
        copies.request(("ann", image), trigger, now, |_: &str, _: &[String]| true)?.1
    }

    fn stored(architecture: &str) -> Option<Outcome> {
        let architectures = [architecture.to_owned()].into();
        Some(Outcome::Stored { blobs: Arc::default(), architectures })
    }

    #[test]
    fn an_image_is_copied_again_only_for_another_architecture_or_a_lost_file() {
        let mut copies = Copies::default();
        let app = image(1, "");
        let now = Instant::now();
        let first = order(&mut copies, &app, Trigger::Submission, now).expect("a copy");
        assert!(order(&mut copies, &app, NODE, now).is_none());
        first.outcome.send_replace(stored("arm64"));
        assert!(order(&mut copies, &app, Trigger::Submission, now).is_none());
        order(&mut copies, &app, NODE, now).expect("a copy").outcome.send_replace(stored("amd64"));
        assert!(order(&mut copies, &app, NODE, now).is_none());
        assert!(copies.renew("ann", 0, now, |_: &str, _: &[String]| true));
        assert!(!copies.renew("ann", 0, now, |_: &str, _: &[String]| false));
        assert!(!copies.renew("bob", 0, now, |_: &str, _: &[String]| true));
    }

    #[test]
    fn a_registry_that_has_refused_is_left_alone_unless_the_login_is_new() {
        let now = Instant::now();
        let is_tried = |is_temporary, retry_after_ms, login, trigger, after_s| {
            let mut copies = Copies::default();
            let failure = v1::ResolvedImage { is_temporary, retry_after_ms, ..Default::default() };
            let failed = Outcome::Failed { failure, login: "old".to_owned(), at: now };
            let first = order(&mut copies, &image(1, "old"), NODE, now).expect("a copy");
            first.outcome.send_replace(Some(failed));
            order(&mut copies, &image(1, login), trigger, now + Duration::from_secs(after_s))
                .is_some()
        };
        assert!(!is_tried(true, 0, "old", NODE, 19) && is_tried(true, 0, "old", NODE, 20));
        assert!(!is_tried(true, 21_600_000, "old", NODE, 899));
        assert!(is_tried(true, 21_600_000, "new", NODE, 0));
        assert!(!is_tried(false, 0, "old", Trigger::Timer, 99_999));
        assert!(is_tried(false, 0, "old", Trigger::Submission, 0));
    }

    #[test]
    fn copies_are_bounded_and_cancelled_when_nobody_needs_them() {
        let mut copies = Copies::default();
        let now = Instant::now();
        let mut orders: Vec<_> =
            (0..9).filter_map(|at| order(&mut copies, &image(at, ""), NODE, now)).collect();
        assert_eq!(orders.len(), MAX_RUNNING_PER_OWNER);
        copies.cancel_abandoned(now + ABANDONED_AFTER);
        assert_eq!(orders[0].cancelled.try_recv(), Err(oneshot::error::TryRecvError::Closed));
        for at in 0..=MAX_COPIES {
            let copy = order(&mut copies, &image(at, ""), NODE, now).expect("a copy");
            copy.outcome.send_replace(stored("amd64"));
        }
        assert_eq!(copies.0.len(), MAX_COPIES);
    }
}
