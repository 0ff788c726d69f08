//! `headroom simulate schedule`: replays a trace's jobs through the allocator's real decisions.
//!
//! [`headroom_allocator_core::machine::Machine`] makes offers, accounts for resources and promotes tasks. The
//! simulated nodes use the agent's code: `core/reclaim` and `core/forecast`. Only the environment
//! is simulated: time, nodes that share CPUs, and generic Mesos frameworks with queues.
//!
//! Those frameworks are not a model of the job engine. Batch logs go through the engine itself, in [`batch`].

mod arguments;
pub mod batch;
pub mod bound;
mod cluster;
mod error;
mod example;
mod framework;
mod jobs;
mod node;
mod output;
mod policy;
mod record;
mod setup;
mod summary;
mod surf;
pub mod workload;

pub use arguments::{Arguments, RunContext, ScheduleError, Switch, compare, run, simulate};
pub use cluster::ClusterError;
pub use error::JobsError;
pub use jobs::read;
pub use policy::Policy;
pub use record::{JobRecord, Record, Series};
pub use setup::Setup;
pub use summary::{Bounds, Distribution, SizeClass, Summary, summarise};

use workload::Workload;

/// Replays a workload. `progress` receives the number of finished jobs after every step.
///
/// # Errors
/// The core rejected a command, or some jobs are never placed.
pub fn replay(
    setup: &Setup,
    workload: &Workload,
    progress: impl FnMut(usize),
) -> Result<Record, ClusterError> {
    cluster::Cluster::new(setup, workload)?.run(progress)
}
