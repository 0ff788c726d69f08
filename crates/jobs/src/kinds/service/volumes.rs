//! What only a running container shows of a service: its image, and the volumes that it has on its node.
//!
//! Docker would replace a missing volume by an empty one. So each later launch names them, and the node refuses it
//! without them.

use crate::{attempt::Container, job::Job};
use std::sync::Arc;

pub(crate) fn note_container(
    job: &mut Job,
    position: usize,
    hostname: &str,
    container: &Container,
) {
    // It is no instance of a service, or has not started.
    if container.image_id.is_empty() {
        return;
    }
    let spec = Arc::clone(job.spec());
    job.tasks.update(position, |task| {
        let is_current = !task.is_outdated();
        let learned = task.learned.get_or_insert_default();
        learned.has_anonymous_volumes = container.has_anonymous_volumes;
        learned.moves = learned.moves_after_start_on(hostname);
        hostname.clone_into(&mut learned.hostname);
        if is_current {
            learned.image_id.clone_from(&container.image_id);
            learned.volumes.clone_from(&spec.task(position).service.volumes);
        }
    });
    job.remember_home(position, hostname);
}

/// The named volumes that a task's node must have, and whether it must have its anonymous ones. Those of other services
/// there are among them, or a new service could create them empty.
#[must_use]
pub fn required(job: &Job, position: usize) -> Option<(Vec<String>, bool)> {
    let home = job.home(position)?;
    let neighbours = job.tasks.detailed(0).filter(|(other, _)| job.home(*other) == Some(home));
    let names =
        neighbours.flat_map(|(_, task)| &task.learned).flat_map(|learned| learned.volumes.clone());
    let learned = job.tasks.get(position).learned.as_ref();
    Some((names.collect(), learned.is_some_and(|learned| learned.has_anonymous_volumes)))
}
