//! Docker restarts a service in the same container, so its files outside of volumes outlive a crash. Here the node saves
//! them for the next container. So a restart goes back to that node, and its launch says which files are its own.

use crate::job::Job;

/// Whether it is an instance of a Compose service with a restart policy.
fn has_saved_files(job: &Job, position: usize) -> bool {
    let spec = job.spec().task(position);
    spec.service.keeps_volumes && (spec.always || spec.retries > 0)
}

/// The node that may have the files of the task's last container.
pub(crate) fn node(job: &Job, position: usize) -> Option<&str> {
    let learned = job.tasks.get(position).learned.as_ref()?;
    let is_known = has_saved_files(job, position) && !learned.hostname.is_empty();
    is_known.then_some(&learned.hostname)
}

/// What a launch on `hostname` has in common with the earlier ones whose files it gets. It changes with the task's
/// description, and with each move: the files that a task has left on a node are stale when it returns.
#[must_use]
pub fn key(job: &Job, position: usize, hostname: &str) -> Option<String> {
    let learned = job.tasks.get(position).learned.as_ref();
    let moves = learned.map_or(0, |learned| learned.moves_after_start_on(hostname));
    let fingerprint = &job.spec().task(position).fingerprint;
    has_saved_files(job, position).then(|| format!("{fingerprint} {moves}"))
}
