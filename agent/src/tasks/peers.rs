//! Hands the list of a job's tasks to the supervisors that forward its connections.

use super::TaskManager;
use crate::peers;
use headroom_proto::v1 as wire;
use tracing::warn;

impl TaskManager {
    pub(super) fn tell_peers(&self, told: &wire::Peers) {
        for container in self.containers.values() {
            let spec = container.spec();
            let has_names = spec.docker.as_ref().is_some_and(|docker| docker.names.is_some());
            if has_names
                && spec.framework == told.framework_id
                && let Err(fault) = peers::store(container.dir(), told)
            {
                warn!(
                    task = spec.task,
                    "it does not learn where the others of its job are: {fault}"
                );
            }
        }
    }
}
