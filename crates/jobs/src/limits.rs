//! The bounds on what the engine keeps. At a bound it refuses new work or forgets history, but it never drops a result
//! or a checkpoint. The simulator sets them low to check that.

use std::time::Duration;

const DAY_MS: u64 = 24 * 3_600_000;

/// How often a job reads what the core does not announce.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(1);

const ATTEMPTS_PER_TASK: usize = 4;
const MIN_ATTEMPTS: usize = 1_024;
const MAX_LIVE_BYTES: usize = 64 << 20;
const MAX_FINISHED_JOBS: usize = 20_000;
const MAX_FINISHED_BYTES: usize = 64 << 20;
const MAX_FINISHED_ATTEMPTS: usize = 250_000;
const MAX_JOBS_WITH_FILES: usize = 20_000;
const MAX_TASKS_WITH_FILES: usize = 500_000;
const MAX_BYTES_WITH_FILES: usize = 256 << 20;

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// A job's history has so many attempts for each task, and at least `min_attempts`. The last one of each task is
    /// kept in addition.
    pub attempts_per_task: usize,
    pub min_attempts: usize,
    /// The size of the rows and large specifications of one user's unfinished jobs.
    pub live_bytes: usize,
    /// The history of all users: finished jobs, the size of their specifications and rows, and their attempts.
    pub finished_jobs: usize,
    pub finished_bytes: usize,
    pub finished_attempts: usize,
    /// Jobs that have results or checkpoints are no history. These bound them for each user: their number, their
    /// tasks, and the size of their specifications and rows.
    pub jobs_with_files: usize,
    pub tasks_with_files: usize,
    pub bytes_with_files: usize,
    /// The number of results or checkpoints in one order to a node.
    pub uploads_per_order: usize,
    pub job_retention_ms: u64,
    /// For results, output, and the checkpoints of finished jobs.
    pub store_retention_ms: u64,
    /// How often a job with running tasks reads what the core does not announce. Replays of months make it longer.
    pub poll_interval: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            attempts_per_task: ATTEMPTS_PER_TASK,
            min_attempts: MIN_ATTEMPTS,
            live_bytes: MAX_LIVE_BYTES,
            finished_jobs: MAX_FINISHED_JOBS,
            finished_bytes: MAX_FINISHED_BYTES,
            finished_attempts: MAX_FINISHED_ATTEMPTS,
            jobs_with_files: MAX_JOBS_WITH_FILES,
            tasks_with_files: MAX_TASKS_WITH_FILES,
            bytes_with_files: MAX_BYTES_WITH_FILES,
            uploads_per_order: 512,
            job_retention_ms: 30 * DAY_MS,
            store_retention_ms: 30 * DAY_MS,
            poll_interval: POLL_INTERVAL,
        }
    }
}
