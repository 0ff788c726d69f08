//! Frees the cgroups of lent tasks that have exited.
//!
//! The kernel keeps a removed memory cgroup as long as one of its pages is cached, and thousands of them slow down
//! reclaim and `memory.stat` for everybody. Dirty pages cannot be dropped when the task exits, so the cache of the lent
//! parent is dropped later.

use headroom_agent_cgroups::Slice;
use headroom_types::time::Time;
use std::time::Duration;
use tracing::debug;

/// By then the kernel has written the tasks' dirty pages (`vm.dirty_expire_centisecs`).
const IDLE_TIME: Duration = Duration::from_secs(45);
/// Fewer cgroups are not worth the cache, which the next job may use.
const MIN_EXITS: u32 = 16;
/// With so many, the cache is dropped also while lent tasks run, at most once in the interval.
const MAX_EXITS: u32 = 1_000;
const BUSY_INTERVAL: Duration = Duration::from_secs(300);

#[derive(Default)]
pub(super) struct DyingCgroups {
    exits: u32,
    first_exit: Option<Time>,
    last_exit: Time,
}

impl DyingCgroups {
    pub(super) fn note_exit(&mut self, now: Time) {
        self.exits += 1;
        self.first_exit.get_or_insert(now);
        self.last_exit = now;
    }

    pub(super) fn step(&mut self, now: Time, parents: &[Slice], has_lent_tasks: bool) {
        let is_idle = !has_lent_tasks && now.since(self.last_exit) >= IDLE_TIME;
        let is_overdue = self.first_exit.is_some_and(|at| now.since(at) >= BUSY_INTERVAL);
        if (is_idle && self.exits >= MIN_EXITS) || (is_overdue && self.exits >= MAX_EXITS) {
            *self = Self::default();
            let parents = parents.to_vec();
            tokio::task::spawn_blocking(move || {
                if let Err(error) = parents.iter().try_for_each(|parent| parent.drop_cache()) {
                    debug!("cgroups of lent tasks stay until memory is short: {error}");
                }
            });
        }
    }
}
