//! Tasks that are changed while they run: services, and the instances of Compose projects.

pub(crate) mod peers;
pub mod redeploy;
pub(crate) mod replace;
pub(crate) mod rollback;
pub mod saved_files;
pub(crate) mod sizes;
pub mod volumes;

use std::time::Duration;

/// After so long without resources, the cluster has no capacity for a task as it is.
const NO_CAPACITY_AFTER: Duration = Duration::from_secs(10);
