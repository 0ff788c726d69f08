//! Whether the store works and what it holds, for `headroom status`, events and metrics.

use super::{
    FileStore,
    index::Medium,
    lock,
    ownership::{Access, OWNER_OBJECT},
    quota::{Demand, HOW_TO_FREE, NoSpace, Purpose},
    to_status,
};
use headroom_allocator_service::access::rights::Rights;
use headroom_server::store::{ObjectId, PartialFile, StoreError};
use std::{
    fmt::Display,
    time::{Duration, Instant},
};
use tonic::Status;
use tracing::{info, warn};

pub(super) const SEPARATE_STORES: &str = "each allocator has a store of its own, so results and checkpoints are lost \
     with the leader's machine; give all allocators one S3 bucket with the setting `store`";
const DISK_FULL: &str =
    "the allocator's disk is too full for the store, so results stay on their nodes";
const PROBE_OBJECT: &str = "probe";
/// A node repeats a refused upload sooner than this, unless nobody wants it any more.
const REFUSAL_LIFETIME: Duration = Duration::from_secs(300);
/// Maximum number of users that `status` names. The metric counts all.
const MAX_NAMED_USERS: usize = 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Health {
    Opening,
    Working,
    Failing(String),
}

/// The values are `None` until they are known.
#[derive(Clone, Copy, Debug, Default)]
pub struct StoreMetrics {
    pub(crate) is_working: Option<bool>,
    pub(crate) is_owned: Option<bool>,
    pub(crate) bytes: Option<u64>,
    pub(crate) files: Option<usize>,
    pub(crate) lost_files: Option<usize>,
    pub(crate) full_users: Option<usize>,
}

#[derive(Debug)]
pub(super) struct RefusedUpload {
    bytes: u64,
    at: Instant,
}

impl FileStore {
    pub(super) fn name(&self, medium: Medium) -> String {
        match &self.bucket {
            Some(bucket) if medium == Medium::Bucket => bucket.url.to_string(),
            _ => self.dir.display().to_string(),
        }
    }

    /// Notes that the store fails, and returns the error for the caller.
    pub(super) fn failed(&self, medium: Medium, error: &dyn Display) -> Status {
        let problem = format!("cannot use the store {}: {error}", self.name(medium));
        if self.problem.send_replace(Some(problem.clone())).is_none() {
            warn!("{problem}");
        }
        Status::unavailable(problem)
    }

    /// As [`Self::failed`], if the error is the store's and not the sender's.
    pub(super) fn write_failed(&self, error: StoreError) -> Status {
        match &error {
            StoreError::Direct(problem) => return self.failed(Medium::Bucket, problem),
            StoreError::Write { source, .. } => _ = self.failed(Medium::Directory, source),
            _ => {}
        }
        to_status(error)
    }

    /// Notices a takeover, an outage, and its end. A read does not prove that end, because a full store can be read.
    pub(super) async fn probe(&self) -> Result<(), Status> {
        let owns_bucket = self.owns_bucket().await?;
        if self.medium().is_none() || self.problem.borrow().is_none() {
            return Ok(());
        }
        if owns_bucket {
            self.with_bucket(|bucket| bucket.write(PROBE_OBJECT, b"probe")).await?;
        } else {
            if self.bucket.is_some() {
                self.with_bucket(|bucket| bucket.read(OWNER_OBJECT)).await?;
            }
            let mut file = PartialFile::create(&self.dir).await.map_err(to_status)?;
            file.write(b"probe").await.map_err(to_status)?;
            file.flushed_path().await.map_err(to_status)?;
        }
        self.problem.send_replace(None);
        info!("the store works again");
        Ok(())
    }

    pub(crate) fn health(&self) -> Health {
        if let Some(problem) = self.problem.borrow().clone() {
            return Health::Failing(problem);
        }
        let access = self.access.borrow().clone();
        let uses_disk = self.bucket.is_none() || matches!(access, Access::Guest(_));
        match access {
            Access::Refused(reason) => Health::Failing(reason),
            _ if uses_disk && self.dir.exists() && self.free_bytes(Purpose::Result) == 0 => {
                Health::Failing(DISK_FULL.to_owned())
            }
            Access::Opening => Health::Opening,
            _ => Health::Working,
        }
    }

    /// Why the store takes no files.
    pub(crate) fn warning(&self) -> Option<String> {
        if let Health::Failing(problem) = self.health() { Some(problem) } else { None }
    }

    pub(super) const fn has_separate_stores(&self) -> bool {
        self.is_one_of_several && self.bucket.is_none()
    }

    pub(super) fn note_refusal(&self, user: &str, bytes: u64) {
        let mut refusals = lock(&self.refusals);
        refusals.retain(|_, refusal| refusal.at.elapsed() < REFUSAL_LIFETIME);
        if refusals.insert(user.to_owned(), RefusedUpload { bytes, at: Instant::now() }).is_none() {
            warn!(user, "a user's part of the store is full");
        }
    }

    /// The users whose last refused upload would still be refused, and why.
    fn full_users(&self) -> Vec<(String, NoSpace)> {
        let mut users = Vec::new();
        for (user, refusal) in lock(&self.refusals).iter() {
            let owner_key = &ObjectId::key_of(user);
            let demand = Demand {
                owner_key,
                purpose: Purpose::Result,
                bytes: refusal.bytes,
                needs_disk: false,
                shares_disk: false,
            };
            if refusal.at.elapsed() < REFUSAL_LIFETIME
                && let Err(reason) = self.index().quota.check(demand, 0)
            {
                users.push((user.clone(), reason));
            }
        }
        users
    }

    /// What this caller should know besides [`Self::warning`].
    pub(crate) fn other_warnings(&self, rights: &Rights) -> Vec<String> {
        let mut warnings = Vec::new();
        if let Access::Guest(warning) = &*self.access.borrow() {
            warnings.push(warning.clone());
        }
        if let Some(lost @ 1..) = self.metrics().lost_files {
            warnings.push(format!(
                "the store has lost {lost} of the files that jobs name; nodes send again what they still have, and \
                 `headroom inspect JOB` shows what a job lacks"
            ));
        }
        let visible = self.full_users().into_iter().filter(|(user, _)| rights.may_see_user(user));
        for (user, reason) in visible.take(MAX_NAMED_USERS) {
            let advice = match reason {
                NoSpace::ResultBytes { mib } => {
                    format!("have an operator raise store_user_mib from {mib}, or {HOW_TO_FREE}")
                }
                _ => format!("they are too many files, so {HOW_TO_FREE}"),
            };
            warnings.push(format!(
                "the store is full for {user}, whose results wait on their nodes; {advice}"
            ));
        }
        if self.has_separate_stores() {
            warnings.push(SEPARATE_STORES.to_owned());
        }
        warnings
    }

    pub fn metrics(&self) -> StoreMetrics {
        let health = self.health();
        let is_working = (health != Health::Opening).then_some(health == Health::Working);
        if self.medium().is_none() {
            return StoreMetrics { is_working, ..StoreMetrics::default() };
        }
        let is_owned = !matches!(*self.access.borrow(), Access::Guest(_));
        let full_users = self.full_users().len();
        let index = self.index();
        StoreMetrics {
            is_working,
            is_owned: Some(is_owned),
            bytes: Some(index.bytes()),
            files: Some(index.file_count()),
            lost_files: Some(index.lost_count()),
            full_users: Some(full_users),
        }
    }
}
