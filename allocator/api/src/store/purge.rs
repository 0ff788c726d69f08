//! Deletes the files that the index has doomed.

use super::{FileStore, blocking, busy::BusyFile, index::Medium};
use headroom_allocator_service::state::bucket::Bucket;
use std::{fs, io};
use tokio::task::JoinSet;
use tonic::Status;

/// So many files are deleted at once, after one check that the bucket is still this cluster's.
const BATCH_FILES: usize = 32;

impl FileStore {
    /// Leaves out the files that are being stored again.
    pub(super) async fn purge(&self) -> Result<(), Status> {
        while !self.index().doomed.is_empty() {
            let _no_listing = self.purging.lock().await;
            let owns_bucket = self.owns_bucket().await?;
            let batch = self.next_batch();
            if batch.is_empty() || self.medium().is_none() {
                break;
            }
            let mut deletions = JoinSet::new();
            for file in batch {
                deletions.spawn(self.clone().delete(file, owns_bucket));
            }
            for deleted in deletions.join_all().await {
                deleted?;
            }
        }
        Ok(())
    }

    fn next_batch(&self) -> Vec<BusyFile> {
        self.index()
            .doomed
            .iter()
            .filter_map(|id| self.busy.try_delete(id))
            .take(BATCH_FILES)
            .collect()
    }

    async fn delete(self, file: BusyFile, owns_bucket: bool) -> Result<(), Status> {
        let store = self.clone();
        // The thread owns `file`, because it goes on if this call is cancelled.
        let delete = move |bucket: Option<&Bucket>| -> io::Result<()> {
            // If it stays, the next listing finds it.
            let _ = fs::remove_file(file.id.path_in(&store.dir));
            if let Some(bucket) = bucket {
                bucket.remove(&file.id)?;
            }
            store.index().doomed.remove(&file.id);
            drop(file);
            Ok(())
        };
        if owns_bucket {
            self.with_bucket(|bucket| delete(Some(bucket))).await
        } else {
            blocking(|| delete(None)).await.map_err(|error| self.failed(Medium::Directory, &error))
        }
    }
}
