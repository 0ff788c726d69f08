//! Lists the store, and carries out what [`super::ownership`] decides about it.

use super::{
    FileStore, blocking,
    index::{Listing, Medium, Named},
    ownership::{Access, CLUSTER_OBJECT, OWNER_OBJECT, Obstacle, Survey, Verdict, identity},
};
use headroom_allocator_core::{effect::Effect, epoch::Epoch, record::Record};
use headroom_allocator_service::{
    config::Config,
    state::{
        bucket::Bucket,
        store_claim::{Location, StoreClaim, registry_fingerprint},
    },
};
use headroom_server::store::{self as files, MARKER_FILE};
use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::atomic::Ordering,
    time::{Instant, SystemTime},
};
use tonic::Status;
use tracing::{info, warn};
use uuid::Uuid;

/// The registry's side of the decision.
#[derive(Debug)]
pub struct Opener {
    /// As it is durable.
    claim: StoreClaim,
    fingerprint: String,
    adoption_code: Option<String>,
}

impl Opener {
    pub fn new(config: &Config, epoch: Epoch, records: &[Record]) -> Self {
        Self {
            claim: StoreClaim::of(records),
            fingerprint: registry_fingerprint(config, epoch),
            adoption_code: config.store_adopt.clone(),
        }
    }

    /// Also for a store that is open, to find the files that have vanished or returned.
    pub(super) async fn open(&mut self, store: &FileStore) -> Result<(), Status> {
        let _no_deletions = store.purging.lock().await;
        store.suspects_losses.store(false, Ordering::Relaxed);
        let named = store.named().await?;
        let mut listing = store.list().await?;
        let survey = store.survey(&listing, &named).await?;
        let access = self.decide(store, survey).await?;
        if matches!(access, Access::Guest(_)) {
            // The owner's other files count against nobody's bound here.
            listing.files.retain(|id, (_, medium)| {
                *medium == Medium::Directory || named.class(id).is_some()
            });
        }
        if !matches!(access, Access::Refused(_)) {
            if named.all().next().is_some() {
                store.mark_directory();
            }
            store.index().reconcile(listing, &named);
            store.sweep(Instant::now()).await?;
        }
        if store.medium().is_none() {
            store.problem.send_replace(None);
        }
        if store.access.send_replace(access.clone()) != access
            && let Access::Refused(warning) | Access::Guest(warning) = access
        {
            warn!("{warning}");
        }
        Ok(())
    }

    async fn decide(&mut self, store: &FileStore, survey: Survey) -> Result<Access, Status> {
        let identity = identity(&self.claim, &self.fingerprint);
        let verdict = survey.verdict(&self.claim, &identity);
        let name =
            store.name(if store.bucket.is_some() { Medium::Bucket } else { Medium::Directory });
        let mut adoptions = self.claim.adoptions;
        if let Verdict::Blocked(obstacle) = &verdict {
            let code = survey.adoption_code(&self.claim, &identity);
            if self.adoption_code.as_ref() != Some(&code) {
                let advice = format!(
                    "{obstacle}, restart the allocator with the setting store_adopt = \"{code}\""
                );
                return Ok(match obstacle {
                    Obstacle::OtherOwner => {
                        Access::Guest(format!("the store {name} is read-only: {advice}"))
                    }
                    _ => Access::Refused(format!("cannot use the store {name}: {advice}")),
                });
            }
            adoptions += 1;
        }
        let access = match survey.owner {
            Some(owner) if verdict == Verdict::Own => Access::Owner(owner),
            _ if store.bucket.is_some() => Access::Owner(self.take_bucket(store).await?),
            _ => Access::Directory,
        };
        let claim = StoreClaim { location: survey.location, adoptions, ..self.claim.clone() };
        if claim != self.claim {
            self.record(store, claim).await?;
            info!("this cluster now owns the store {name}");
        }
        Ok(access)
    }

    /// Returns the new text of [`OWNER_OBJECT`].
    async fn take_bucket(&mut self, store: &FileStore) -> Result<String, Status> {
        let name = self.claim.name.clone().unwrap_or_else(|| Uuid::new_v4().to_string());
        let owner = self.record_lease(store, name.clone(), None).await?;
        let written = store.with_bucket(move |bucket| {
            bucket.write(OWNER_OBJECT, owner.as_bytes())?;
            bucket.write(CLUSTER_OBJECT, name.as_bytes())?;
            Ok(owner)
        });
        written.await
    }

    /// Returns the next text of [`OWNER_OBJECT`]. `present`: the one that it has, if that is this registry's.
    async fn record_lease(
        &mut self,
        store: &FileStore,
        name: String,
        present: Option<&str>,
    ) -> Result<String, Status> {
        let mut claim = StoreClaim { name: Some(name), ..self.claim.clone() };
        // However many writes fail, the word that the bucket has must stay known.
        if let Some((_, word)) = present.and_then(|owner| owner.rsplit_once(' ')) {
            claim.leases.retain(|known| known != word);
            claim = claim.with_lease(word.to_owned());
        }
        let word = Uuid::new_v4().to_string();
        self.record(store, claim.with_lease(word.clone())).await?;
        Ok(format!("{} {word}", identity(&self.claim, &self.fingerprint)))
    }

    /// Makes each clone of this registry from before now a guest in the bucket.
    pub(super) async fn renew_lease(&mut self, store: &FileStore) -> Result<(), Status> {
        let Access::Owner(present) = store.access.borrow().clone() else { return Ok(()) };
        let Some(name) = self.claim.name.clone() else { return Ok(()) };
        let owner = self.record_lease(store, name, Some(&present)).await?;
        let _renewing = store.renewing.lock().await;
        if !store.has_lease().await? {
            return Ok(());
        }
        let text = owner.clone();
        // If only the answer is lost, the next check opens the store anew, and finds a word that it knows.
        store.with_bucket(move |bucket| bucket.write(OWNER_OBJECT, text.as_bytes())).await?;
        store.access.send_replace(Access::Owner(owner));
        Ok(())
    }

    async fn record(&mut self, store: &FileStore, claim: StoreClaim) -> Result<(), Status> {
        // A registry that is read-only takes no records.
        if let Some(trouble) = store.driver.trouble() {
            return Err(Status::unavailable(trouble));
        }
        let records = claim.records();
        let stored = store.driver.change_jobs(move |_, core| {
            for record in records {
                core.effects.push(Effect::Persist(record));
            }
            Ok(())
        });
        stored.await?;
        self.claim = claim;
        Ok(())
    }
}

fn is_same_file(one: &Path, other: &Path) -> bool {
    let inode = |path: &Path| fs::metadata(path).ok().map(|found| (found.dev(), found.ino()));
    inode(one).is_some_and(|found| Some(found) == inode(other))
}

impl FileStore {
    async fn list(&self) -> Result<Listing, Status> {
        let sequence = self.index().sequence();
        let dir = self.dir.clone();
        // The directory comes first, so that a file that moves to the bucket meanwhile is seen.
        let local = blocking(move || files::list(&dir)).await;
        let local = local.map_err(|error| self.failed(Medium::Directory, &error))?;
        let mut files = BTreeMap::new();
        if self.bucket.is_some() {
            for file in self.with_bucket(Bucket::list).await? {
                files.insert(file.id.clone(), (file, Medium::Bucket));
            }
        }
        for file in local {
            files.insert(file.id.clone(), (file, Medium::Directory));
        }
        Ok(Listing { files, sequence, at: SystemTime::now() })
    }

    async fn survey(&self, listing: &Listing, named: &Named) -> Result<Survey, Status> {
        let mut survey = Survey {
            location: Location::Directory,
            lacking: named.needed().filter(|id| !listing.files.contains_key(id)).count(),
            is_directory_blank: false,
            shared_with: None,
            cluster: None,
            owner: None,
        };
        // One of several may never have led.
        if !self.is_one_of_several {
            let marker = fs::read_to_string(self.dir.join(MARKER_FILE)).ok().map(PathBuf::from);
            let has_files = named.all().any(|id| listing.files.contains_key(id));
            // Input files that vanish from an open store fail their jobs, which can be submitted again.
            let has_lost_only_inputs = self.medium().is_some() && named.results.is_empty();
            survey.is_directory_blank = marker.is_none() && !has_files && !has_lost_only_inputs;
            // The directory may be a link to a larger disk, which a copy of the state directory has too.
            survey.shared_with = marker.filter(|other| {
                other.is_absolute()
                    && !is_same_file(other, self.state_dir())
                    && is_same_file(&super::dir(other), &self.dir)
            });
        }
        if let Some(bucket) = &self.bucket {
            survey.location = Location::Bucket(bucket.url.to_string());
            survey.cluster = self.with_bucket(|bucket| bucket.read(CLUSTER_OBJECT)).await?;
            survey.owner = self.with_bucket(|bucket| bucket.read(OWNER_OBJECT)).await?;
        }
        Ok(survey)
    }

    fn state_dir(&self) -> &Path {
        self.dir.parent().unwrap_or(&self.dir)
    }

    /// A failure is harmless, because a directory is also known by its files.
    pub(super) fn mark_directory(&self) {
        if files::create_dir(&self.dir).is_ok()
            && let Ok(state_dir) = self.state_dir().canonicalize()
        {
            let _ = fs::write(self.dir.join(MARKER_FILE), state_dir.to_string_lossy().as_bytes());
        }
    }

    /// Asks the bucket whether this cluster still owns it. If another one has taken it, the store is opened anew.
    pub(super) async fn owns_bucket(&self) -> Result<bool, Status> {
        let _no_renewal = self.renewing.lock().await;
        self.has_lease().await
    }

    async fn has_lease(&self) -> Result<bool, Status> {
        let access = self.access.borrow().clone();
        let Access::Owner(expected) = access else { return Ok(false) };
        let is_owner =
            self.with_bucket(|bucket| bucket.read(OWNER_OBJECT)).await? == Some(expected);
        if !is_owner {
            self.access.send_replace(Access::Opening);
        }
        Ok(is_owner)
    }
}
