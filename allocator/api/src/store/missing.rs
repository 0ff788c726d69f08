//! Files that records name and the store lacks.

use super::{FileStore, ownership::Access, quota::Class};
use headroom_jobs::engine::MissingFiles;
use headroom_server::store::{MARKER_FILE, ObjectId};
use std::{sync::atomic::Ordering, time::Duration};
use tonic::Status;
use tracing::warn;

/// For so long a new leader expects the last one to come back with the files that only that one has.
const RETURN_TIMEOUT: Duration = Duration::from_secs(15 * 60);

impl FileStore {
    fn expects_returns(&self) -> bool {
        self.is_one_of_several && self.opened.elapsed() < RETURN_TIMEOUT
    }

    /// Gives the engine all missing results and checkpoints, unless it has them, or the store is not open.
    pub(super) async fn report_missing(&self) {
        let _in_order = self.reporting.lock().await;
        if self.medium().is_none() || !std::mem::take(&mut self.index().is_report_due) {
            return;
        }
        let ids = self.index().missing().iter().map(ObjectId::to_string).collect();
        let missing = MissingFiles { ids, may_return: self.expects_returns() };
        let reported = self.driver.change_jobs(move |jobs, core| {
            jobs.engine.set_missing(core.now, &missing);
            Ok(())
        });
        if reported.await.is_err() {
            self.index().is_report_due = true;
        }
    }

    /// Fails if the whole store is gone, as when its disk is unmounted. No task may skip its checkpoint for that.
    async fn check_markers(&self) -> Result<(), Status> {
        if *self.access.borrow() == Access::Directory && !self.dir.join(MARKER_FILE).exists() {
            self.access.send_replace(Access::Opening);
        }
        self.owns_bucket().await?;
        self.listed().await.map(drop)
    }

    /// Returns the error for the file's reader.
    pub(super) async fn note_lost(&self, id: &ObjectId) -> Status {
        let is_result = self.index().class(id) == Some(Class::Result);
        if is_result && let Err(status) = self.check_markers().await {
            return status;
        }
        // The next listing counts the others.
        if !self.suspects_losses.swap(true, Ordering::Relaxed) {
            warn!(file = %id, "a file of the store is lost");
        }
        self.index().lose(id);
        self.report_missing().await;
        Status::data_loss("the store's copy of the file is lost")
    }

    /// Returns the error for the file's reader.
    pub(super) async fn note_damaged(&self, id: &ObjectId) -> Status {
        warn!(file = %id, "a file of the store is damaged");
        {
            let mut index = self.index();
            index.lose(id);
            index.doomed.insert(id.clone());
        }
        self.report_missing().await;
        Status::data_loss("the store's copy of the file is damaged")
    }

    /// The error for a node that asks for a file that the store does not have.
    pub(super) async fn explain_absence(&self, id: &ObjectId) -> Status {
        if self.expects_returns() {
            return Status::unavailable(
                "only an allocator that has led before has a file of this job",
            );
        }
        if !self.index().missing().contains(id) {
            return Status::not_found(super::MISSING);
        }
        // The engine has to know before it starts the task again.
        self.report_missing().await;
        Status::data_loss("the store has lost a checkpoint or a result that the task needs")
    }
}
