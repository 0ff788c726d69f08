//! Compares the store's files with those that the records name.

use super::{FileStore, images, index::Named, lock};
use headroom_allocator_service::driver::CallError;
use headroom_server::store::ObjectId;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::task::spawn_blocking;

/// However many uploads of nodes find the store full, the pause between two sweeps is this many times as long as one.
const PAUSE_FACTOR: u32 = 20;
const MIN_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Sweep {
    /// What an eviction needs: of the results, only those that are input files too.
    named: Arc<Named>,
    recent_until: Instant,
}

impl FileStore {
    /// Takes the URIs that a queue has begun or ceased to name.
    pub fn pin(&self, changes: Vec<(String, bool)>) {
        let mut pinned = lock(&self.pinned);
        for (uri, is_named) in changes {
            let Some(Ok(id)) = ObjectId::of_uri(&uri) else { continue };
            let before = pinned.remove(&id).unwrap_or(0);
            let count = if is_named { before + 1 } else { before.saturating_sub(1) };
            if count > 0 {
                pinned.insert(id, count);
            }
        }
    }

    /// Returns when the records that it has read are durable.
    pub(super) async fn named(&self) -> Result<Named, CallError> {
        let read_at = Instant::now();
        let read = self
            .driver
            .query_jobs(move |_, jobs, _| (jobs.engine.named_files(), images::named(&jobs.engine)));
        let (files, images) = read.await?;
        let results = files.uploaded.iter().filter_map(|id| id.parse().ok()).collect();
        let mut inputs = self.files_of_images(images).await;
        for (uri, is_needed) in files.inputs {
            if let Some(Ok(id)) = ObjectId::of_uri(&uri) {
                *inputs.entry(id).or_insert(false) |= is_needed;
            }
        }
        inputs.extend(lock(&self.pinned).keys().map(|id| (id.clone(), true)));
        Ok(Named { inputs, results, read_at })
    }

    /// Dooms the files that no record names, and notes the missing ones, unless a sweep has begun after `since`.
    pub(super) async fn sweep(&self, since: Instant) -> Result<Arc<Named>, CallError> {
        self.sweep_unless(|last| last.named.read_at > since).await
    }

    pub(super) async fn sweep_unless_recent(&self) -> Result<Arc<Named>, CallError> {
        self.sweep_unless(|last| Instant::now() < last.recent_until).await
    }

    async fn sweep_unless(
        &self,
        is_enough: impl FnOnce(&Sweep) -> bool,
    ) -> Result<Arc<Named>, CallError> {
        let mut last = Arc::clone(&self.last_sweep).lock_owned().await;
        if let Some(last) = &*last
            && is_enough(last)
        {
            return Ok(Arc::clone(&last.named));
        }
        let mut named = self.named().await?;
        let store = self.clone();
        let swept = spawn_blocking(move || {
            store.index().find_missing(&named);
            // What is in memory may be more than what the registry has.
            if store.driver.trouble().is_none() {
                let mut index = store.index();
                index.sweep(&named, Instant::now());
                named.results.retain(|id| named.inputs.contains_key(id));
            }
            let pause = MIN_PAUSE.max(named.read_at.elapsed() * PAUSE_FACTOR);
            let named = Arc::new(named);
            *last = Some(Sweep { named: Arc::clone(&named), recent_until: Instant::now() + pause });
            named
        });
        swept.await.map_err(|_| CallError::Stopped)
    }
}
