//! Tells the watcher of disk space which lent tasks run.

mod finished;
mod watcher;

use super::{Message, TaskManager};
use crate::config::Config;
use headroom_agent_cgroups::Class;
use headroom_agent_core::{exit::Outcome, tasks::End};
use headroom_agent_runtime::containers::{ContainerError, batch::Sandboxes, private_dir};
use std::sync::mpsc::Sender;
use tokio::sync::mpsc::WeakSender;
use watcher::{Change, Watched};

/// The task manager's handle of the watcher.
#[derive(Debug)]
pub(super) struct DiskSpace(Sender<Change>);

impl DiskSpace {
    pub(super) fn start(
        config: &Config,
        inbox: WeakSender<Message>,
    ) -> Result<Self, ContainerError> {
        watcher::start(config, inbox).map(Self).map_err(|source| ContainerError::Io {
            id: "-".to_owned(),
            path: config.state_dir.clone(),
            operation: "start a thread that watches",
            source,
        })
    }
}

impl TaskManager {
    /// Call this when a container has started, or has another size or class.
    pub(super) fn watch_disk_space(&self, handle: u64) {
        let Some((task, container)) = self.tasks.get(handle).zip(self.containers.get(&handle))
        else {
            return;
        };
        let spec = container.spec();
        if spec.is_outer() {
            return;
        }
        if spec.class == Class::Guaranteed {
            let _ = self.disk_space.0.send(Change::Promoted(handle));
            return;
        }
        let shared = spec.outer().into_iter().flat_map(|outer| &outer.shared);
        let shared = shared.filter_map(|it| self.containerizer.layout().shared(spec, it));
        let shared: Vec<_> = shared.collect();
        // Nobody can tell whose files are in a directory that a group shares.
        let has_own_limit = shared.is_empty() && !spec.shares_limits();
        let requested_bytes =
            self.tasks.held_by(task).disk_milli_mib().saturating_mul(1 << 20) / 1_000;
        let watched = Watched {
            sandbox: container.sandbox().to_owned(),
            batch: Sandboxes::of(self.containerizer.layout(), spec),
            other_dirs: [vec![private_dir(container.dir())], shared].concat(),
            checkpoint_paths: match spec.checkpoint_directory() {
                Some(_) => spec.saved_paths(),
                None => Vec::new(),
            },
            cgroup: container.cgroup().cloned(),
            is_in_group: spec.outer().is_some(),
            is_docker: spec.docker.is_some(),
            limit_bytes: Some(requested_bytes).filter(|bytes| *bytes > 0 && has_own_limit),
        };
        let _ = self.disk_space.0.send(Change::Watch(handle, Box::new(watched)));
    }

    /// Frees what a container that has exited needs no more.
    pub(super) fn release_disk_space(&self, handle: u64, end: &End) {
        let Some(spec) = self.containers.get(&handle).map(|it| it.spec()) else { return };
        // The supervisor of a batch has discarded those of its tasks.
        let layout = self.containerizer.layout();
        if spec.isolation.is_some()
            && (layout.discard_private_dir(&spec.id) || !spec.batch.is_empty())
        {
            self.remover.wake();
        }
        let was_killed = matches!(&end.exit, Ok(Some(exit)) if exit.kill_requested);
        let has_succeeded = !was_killed
            && matches!(&end.exit, Ok(Some(exit)) if exit.outcome == Outcome::Exited(0))
            && self.tasks.get(handle).is_some_and(|task| task.kill.is_none());
        if has_succeeded && spec.checkpoint_directory().is_some() {
            layout.forget_checkpoint(&spec.id);
        }
        let _ = self.disk_space.0.send(Change::Exited(handle, was_killed));
    }
}
