//! `headroom simulate schedule --format swf`: replays a batch system's log through the job engine and the core, and
//! through EASY backfill as a baseline.

mod easy;
mod error;
mod job;
mod nodes;
mod replay;
mod summary;

pub use error::BatchError;
pub use nodes::NodeGroup;
pub use summary::{Comparison, Metrics, Ratios};

use crate::trace::swf::Log;
use headroom_allocator_core::machine::Settings;
use job::Job;
use nodes::Nodes;

/// How a log is replayed.
#[derive(Clone, Debug)]
pub(super) struct Options {
    pub(super) nodes: Vec<NodeGroup>,
    /// Whether Headroom knows the jobs' time limits. The baseline always does.
    pub(super) time_limits: bool,
    /// The replay sets the margins and the step itself.
    pub(super) settings: Settings,
}

/// Replays a log through both schedulers. `progress` receives the number of jobs that Headroom has finished.
pub(super) fn compare(
    log: &Log,
    options: &Options,
    progress: impl FnMut(usize),
) -> Result<Comparison, BatchError> {
    let nodes = Nodes::new(&options.nodes)?;
    let jobs = Job::all_that_fit(&log.jobs, &nodes)?;
    let mut left_out = log.left_out;
    left_out.larger_than_cluster = log.jobs.len() - jobs.len();
    if jobs.is_empty() {
        return Err(BatchError::NoJobs(left_out));
    }
    let outcomes =
        replay::run(&jobs, &nodes, options.settings.clone(), options.time_limits, progress)?;
    let headroom = Metrics::of(&jobs, &outcomes);
    let easy = Metrics::of(&jobs, &easy::run(&jobs, &nodes));
    Ok(Comparison {
        jobs: jobs.len(),
        users: job::count_users(&jobs),
        wide_jobs: jobs.iter().filter(|job| job.is_wide).count(),
        gangs: jobs.iter().filter(|job| job.shape.tasks > 1).count(),
        node_sizes: options.nodes.clone(),
        time_limits: options.time_limits,
        left_out,
        adjusted: log.adjusted,
        ratio: Ratios::of(&headroom, &easy),
        headroom,
        easy,
    })
}
