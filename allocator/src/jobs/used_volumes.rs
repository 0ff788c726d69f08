//! The volumes that a job's services have run with. Docker would replace a missing one by an empty one, so each later
//! launch names them, and the node refuses it without them.

use super::{placement, task_updates::docker};
use headroom_proto::v1::{Job, JobTask, UsedVolumes};

/// Those of a task that runs by its description. With a driver or options, a volume's data is not in Docker's directory.
pub(super) fn of_running(one: &JobTask) -> Option<UsedVolumes> {
    let named = docker(one)?.volumes.iter().filter(|volume| !volume.volume_name.is_empty());
    let local = named
        .filter(|named| ["", "local"].contains(&&*named.driver) && named.driver_options.is_empty());
    let used = UsedVolumes {
        names: local.map(|named| named.volume_name.clone()).collect(),
        has_anonymous: one.has_own_volumes,
    };
    (used != UsedVolumes::default()).then_some(used)
}

/// Those that its node must have. They include those of other services there, or a new one could create them empty.
pub(super) fn required(job: &Job, one: &JobTask) -> Option<UsedVolumes> {
    let home = placement::home(job, one)?;
    let neighbours = job.tasks.iter().filter(|other| placement::home(job, other) == Some(home));
    Some(UsedVolumes {
        names: neighbours
            .flat_map(|other| &other.used_volumes)
            .flat_map(|used| used.names.clone())
            .collect(),
        has_anonymous: one.used_volumes.as_ref().is_some_and(|used| used.has_anonymous),
    })
}
