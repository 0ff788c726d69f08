//! The files that are being written or deleted. No file is both, so a deletion never hits a new copy.

use super::lock;
use headroom_server::store::ObjectId;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

/// For so long an upload waits for another one of the same file, whose sender may have stalled.
const DUPLICATE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
struct Activity {
    guards: usize,
    is_deletion: bool,
    /// Closed at its end.
    finished: watch::Sender<()>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct BusyFiles(Arc<Mutex<BTreeMap<ObjectId, Activity>>>);

/// The file is busy until this is dropped.
pub(super) struct BusyFile {
    files: BusyFiles,
    pub(super) id: ObjectId,
}

impl BusyFiles {
    /// `None`: it is busy.
    pub(super) fn try_delete(&self, id: &ObjectId) -> Option<BusyFile> {
        let mut files = lock(&self.0);
        if files.contains_key(id) {
            return None;
        }
        files.insert(id.clone(), Activity { guards: 1, is_deletion: true, ..Activity::default() });
        Some(BusyFile { files: self.clone(), id: id.clone() })
    }

    /// Waits for the turn to write a file. Tasks of an array often have equal results, and only one has to be sent.
    /// `None`: it is stored.
    pub(super) async fn write(
        &self,
        id: &ObjectId,
        is_stored: impl Fn() -> bool,
    ) -> Option<BusyFile> {
        let deadline = Instant::now() + DUPLICATE_TIMEOUT;
        while !is_stored() {
            let is_overdue = Instant::now() >= deadline;
            let mut finished = {
                let mut files = lock(&self.0);
                let activity = files.entry(id.clone()).or_default();
                if activity.guards == 0 || (is_overdue && !activity.is_deletion) {
                    activity.guards += 1;
                    return Some(BusyFile { files: self.clone(), id: id.clone() });
                }
                activity.finished.subscribe()
            };
            if is_overdue {
                let _ = finished.changed().await;
            } else {
                let _ = timeout_at(deadline, finished.changed()).await;
            }
        }
        None
    }
}

impl Drop for BusyFile {
    fn drop(&mut self) {
        let mut files = lock(&self.files.0);
        let Some(activity) = files.get_mut(&self.id) else { return };
        activity.guards -= 1;
        if activity.guards == 0 {
            files.remove(&self.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[tokio::test]
    async fn an_upload_keeps_a_deletion_off_and_serves_its_duplicates() {
        let files = BusyFiles::default();
        let id = ObjectId::derived("ann", "file");
        let is_stored = Cell::new(false);
        let first = files.write(&id, || is_stored.get()).await;
        assert!(first.is_some() && files.try_delete(&id).is_none());
        let finish = async {
            tokio::task::yield_now().await;
            is_stored.set(true);
            drop(first);
        };
        let (second, ()) = tokio::join!(files.write(&id, || is_stored.get()), finish);
        assert!(second.is_none() && files.try_delete(&id).is_some());
    }
}
