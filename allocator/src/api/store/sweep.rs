//! Deletes the files that no record names, and finds those that the store has lost.

use super::{
    FileStore,
    index::{Class, Named},
};
use crate::{driver::CallError, state::bucket::Bucket};
use headroom_allocator_core::{effect::Effect, record::Record};
use headroom_server::store::{self as files, ObjectId};
use std::{
    collections::BTreeSet,
    fs,
    time::{Duration, SystemTime},
};
use tokio::time::sleep;
use tonic::Status;

const SWEEP_INTERVAL: Duration = Duration::from_secs(60);
const LISTING_RETRY: Duration = Duration::from_secs(2);
/// The registry's record with the name by which a bucket knows it. That name goes with every copy of the registry.
const NAME_RECORD: &str = "job_counter/store";

/// The name that these records have for a bucket.
pub(crate) fn registry_name(records: &[Record]) -> Option<String> {
    records.iter().find_map(|record| match record {
        Record::Job(key, Some(json)) if key == NAME_RECORD => serde_json::from_str(json).ok(),
        _ => None,
    })
}

impl FileStore {
    /// Returns when the records that it has read are durable.
    pub(super) async fn named(&self) -> Result<Named, CallError> {
        let kept_ms = self.kept_ms;
        let files = self
            .driver
            .query_jobs(move |_, jobs, now| jobs.engine.named_files(now.unix_ms, kept_ms))
            .await?;
        let mut named = Named {
            results: files.uploaded.iter().filter_map(|id| id.parse().ok()).collect(),
            ..Named::default()
        };
        for (uri, is_needed) in files.inputs {
            ObjectId::of_uri(&uri)
                .into_iter()
                .flatten()
                .for_each(|id| *named.inputs.entry(id).or_default() |= is_needed);
        }
        Ok(named)
    }

    pub(super) async fn sweep(&self) -> Result<Named, CallError> {
        let (now, named) = (SystemTime::now(), self.named().await?);
        // What is in memory may be more than what the registry has.
        if self.driver.trouble().is_none() {
            self.index().sweep(&named, now);
        }
        Ok(named)
    }

    /// Deletes the doomed files. Nobody can store one of them again before that.
    pub(super) async fn purge(&self) -> Result<(), Status> {
        let _one_at_a_time = self.purging.lock().await;
        let doomed = self.index().doomed.clone();
        for id in doomed {
            let _ = fs::remove_file(id.path_in(&self.dir));
            let removed = id.clone();
            self.with_bucket(move |bucket| bucket.remove(&removed)).await?;
            self.index().doomed.remove(&id);
        }
        Ok(())
    }

    async fn list_bucket(&self, name: Option<String>) -> Result<(), CallError> {
        let name = match name {
            _ if self.bucket.is_none() => return Ok(()),
            Some(name) => name,
            None => {
                let name = uuid::Uuid::new_v4().to_string();
                let record =
                    Record::Job(NAME_RECORD.to_owned(), Some(format!("\"{name}\"").into()));
                let stored = self.driver.change_jobs(move |_, core| {
                    core.effects.push(Effect::Persist(record));
                    Ok(())
                });
                stored.await?;
                name
            }
        };
        loop {
            let name = name.clone();
            if let Ok(listed) = self
                .with_bucket(move |bucket| bucket.claim(&name).and_then(|()| bucket.list()))
                .await
            {
                listed
                    .into_iter()
                    .flatten()
                    .for_each(|file| _ = self.index().insert(file, Class::Input));
                return Ok(());
            }
            sleep(LISTING_RETRY).await;
        }
    }

    /// Runs for as long as the allocator leads. `name`: as [`registry_name`] has it.
    pub(crate) async fn maintain(self, name: Option<String>) {
        // From before the store was a bucket, or from a backup.
        let mut local = if self.bucket.is_some() { files::scan(&self.dir) } else { Vec::new() };
        while self.list_bucket(name.clone()).await.is_err() {
            sleep(LISTING_RETRY).await;
        }
        let mut missing = BTreeSet::new();
        loop {
            let named = match self.sweep().await {
                Ok(named) => named,
                Err(CallError::Stopped) => return,
                // A commit has failed. If the disk is full, the next sweep may be what frees it.
                Err(_) => {
                    sleep(LISTING_RETRY).await;
                    continue;
                }
            };
            self.is_listed.send_replace(true);
            let _ = self.purge().await;
            while let Some(file) = local.last()
                && (!file.id.path_in(&self.dir).exists()
                    || self.move_to_bucket(&file.id, file.bytes).await.is_ok())
            {
                local.pop();
            }
            let known = std::mem::take(&mut missing);
            missing.extend(named.results.into_iter().filter(|id| !self.index().contains(id)));
            self.upload_again(missing.difference(&known)).await;
            if self.bucket_problem.borrow().is_some() {
                // Nobody else may be trying.
                let _ = self.with_bucket(Bucket::owner).await;
            }
            sleep(SWEEP_INTERVAL).await;
        }
    }

    pub(super) async fn upload_again(&self, ids: impl Iterator<Item = &ObjectId>) {
        let ids: BTreeSet<_> = ids.map(ObjectId::to_string).collect();
        if !ids.is_empty() {
            let ordered = self.driver.change_jobs(move |jobs, _| {
                jobs.engine.upload_again(|id| ids.contains(id));
                Ok(())
            });
            let _ = ordered.await;
        }
    }
}
