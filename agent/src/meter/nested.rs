//! Cgroups below that of a task, such as those of a Docker container. The scheduler program counts
//! them separately.

use crate::{
    cgroup::{Controller, Group},
    measure::probe::SchedKey,
};

/// The known cgroups below a task's own, by inode.
pub(super) struct Nested {
    group: Group,
    sched: Vec<u64>,
}

impl Nested {
    pub(super) fn new(group: Group) -> Self {
        Self { group, sched: Vec::new() }
    }

    /// Whether no cgroup has been found yet. The meter then searches in every step.
    pub(super) fn is_awaited(&self) -> bool {
        self.sched.is_empty()
    }

    /// Adds new cgroups and removes deleted ones, whose counts are kept.
    pub(super) fn update(&mut self, sched: Option<&mut SchedKey>) {
        if let Some(key) = sched {
            key.follow(&mut self.sched, &self.group.inodes_below(Controller::Cpu));
        }
    }
}
