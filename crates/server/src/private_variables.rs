//! Variables that carry a job's secrets and tickets, or keep its submitter's key out of it.

use std::env;

/// The names of the secrets of the job in which a process runs, whichever of them it passes on.
pub const OWN_SECRETS_VARIABLE: &str = "HEADROOM_JOB_SECRETS";
/// Where the submitter's sign-in is. The node hides that, if the task gets a directory above it.
pub const SIGN_IN_DIR_VARIABLE: &str = "HEADROOM_SIGN_IN_DIR";
/// A worker of a Python executor proves with it that it belongs to its pool.
pub const TICKET_VARIABLE: &str = "HEADROOM_WORKER_TICKET";

/// Whether this variable of this process holds a secret of its job.
#[must_use]
pub fn is_own_secret(name: &str) -> bool {
    env::var(OWN_SECRETS_VARIABLE).is_ok_and(|list| list.split(',').any(|secret| secret == name))
}
