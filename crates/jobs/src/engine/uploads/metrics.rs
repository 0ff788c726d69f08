//! How far the uploads are behind.

use crate::engine::Engine;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UploadMetrics {
    /// The tasks whose results only their node has.
    pub waiting_results: usize,
    /// The tasks whose next start needs a checkpoint that the store does not have yet.
    pub waiting_checkpoints: usize,
    /// The unfinished tasks whose last checkpoint was not stored.
    pub failing_checkpoints: usize,
    /// The longest time that a running task with checkpoints has gone without a new one.
    pub oldest_checkpoint_age_ms: Option<u64>,
}

impl Engine {
    #[must_use]
    pub fn upload_metrics(&self, now_ms: u64) -> UploadMetrics {
        let mut metrics = UploadMetrics {
            waiting_results: self.uploads.only_on_node.len(),
            ..UploadMetrics::default()
        };
        for job in self.unfinished_below(u64::MAX).filter(|job| job.spec().has_checkpoints()) {
            metrics.waiting_checkpoints +=
                job.checkpoints().filter(|(_, it)| it.is_pending()).count();
            metrics.failing_checkpoints += job.checkpoint_problems().count();
            for launch in job.launches.values().filter(|launch| launch.runs) {
                let Some(&position) = launch.positions.first() else { continue };
                let newest =
                    job.tasks.get(position).checkpoints.as_ref().and_then(|it| it.newest_stored());
                let since_ms = launch.started_ms.max(newest.map(|it| it.saved_ms));
                let age_ms = since_ms.map(|since_ms| now_ms.saturating_sub(since_ms));
                metrics.oldest_checkpoint_age_ms = metrics.oldest_checkpoint_age_ms.max(age_ms);
            }
        }
        metrics
    }
}
