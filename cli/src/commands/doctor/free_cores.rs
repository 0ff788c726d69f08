//! Whether the agent can keep cores free of lent work here.

use std::path::Path;

use headroom_agent_cgroups::Hierarchy;

use super::{BTF, Finding};

pub(super) fn check() -> Finding {
    let hierarchy = Hierarchy::detect();
    let reason = hierarchy.map_or(Some("no cgroups are mounted"), |found| found.why_no_cpusets());
    let no_waits = (!Path::new(BTF).exists()).then_some("waits cannot be measured without BTF");
    let reason = reason.or(no_waits);
    let found = reason.unwrap_or("lent work leaves the cores of an owner that waits too long");
    let cost = "only the idle class protects owners on the CPU";
    let fix = "use Linux 6.2 or later, with CONFIG_CPUSETS and CONFIG_DEBUG_INFO_BTF";
    Finding::new("free cores", found).or(reason.is_none(), cost, fix)
}
