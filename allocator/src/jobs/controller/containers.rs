//! What only a running container tells of a service: its image, and whether it keeps data on its node.

use super::JobController;
use crate::jobs::{placement, task_updates, used_volumes};
use headroom_allocator_core::command::MAX_FRAMEWORK_INFO_BYTES;
use headroom_proto::v1::ContainerStatus;

/// A job that is nearer to the bound of its size does without image IDs. All its tasks may report one in one turn.
const BYTES_FOR_IMAGE_IDS: usize = 12 << 10;

impl JobController {
    pub(super) fn note_container(&mut self, at: usize, container: &ContainerStatus) {
        self.instances[at].can_overlap = container.can_overlap;
        // It is no instance of a service, or has not started.
        if container.image_id.is_empty() {
            return;
        }
        let one = &mut self.job.tasks[at];
        let has_space = self.info.job.len() + BYTES_FOR_IMAGE_IDS < MAX_FRAMEWORK_INFO_BYTES;
        let is_current = !one.outdated;
        if let Some(docker) = task_updates::docker_mut(one).filter(|_| is_current && has_space)
            && docker.image_id != container.image_id
        {
            docker.image_id.clone_from(&container.image_id);
            self.has_changed = true;
        }
        self.has_changed |= one.has_own_volumes != container.has_own_volumes;
        one.has_own_volumes = container.has_own_volumes;
        let used = used_volumes::of_running(one);
        if is_current && has_space && one.used_volumes != used {
            one.used_volumes = used;
            self.has_changed = true;
        }
        self.stay_with_volumes(at);
    }

    /// Ties a task with anonymous volumes to the node that it is on.
    pub(super) fn stay_with_volumes(&mut self, at: usize) {
        let one = &self.job.tasks[at];
        let place = self.instances[at].place.as_ref();
        let Some(place) =
            place.filter(|_| one.has_own_volumes && placement::home(&self.job, one).is_none())
        else {
            return;
        };
        placement::tie_to_volumes(&mut self.job);
        match self.job.on_one_node {
            true => self.job.hostname.clone_from(&place.hostname),
            false => {
                _ = self.job.homes.insert(self.job.tasks[at].data.clone(), place.hostname.clone())
            }
        }
        self.has_changed = true;
    }
}
