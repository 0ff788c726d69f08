//! Whether the agent can keep lent work from evicting the owners' page cache.

use super::Finding;
use headroom_agent_cgroups::{Controller, Hierarchy};

pub(super) fn check() -> Finding {
    let hierarchy = Hierarchy::detect();
    let is_there = hierarchy.is_ok_and(|found| found.mount_point(Controller::Memory).is_some());
    let found = match is_there {
        true => "the memory controller bounds the cache of lent work",
        false => "the memory controller is not available",
    };
    let cost = "lent work can evict the files that services use often";
    let fix = "boot with cgroup_enable=memory, and without cgroup_disable=memory";
    Finding::new("page cache", found).or(is_there, cost, fix)
}
