//! Whether the kernel's scheduler lets lent tasks yield to all others.

use super::observation;
use crate::config::Switch;
use headroom_agent_cgroups::Tree;
use std::{fs, path::Path};
use tracing::{debug, warn};

/// Where the kernel describes schedulers that somebody has loaded in place of its own (Linux 6.12).
pub(super) const SCHED_EXT: &str = "/sys/kernel/sched_ext";

/// Whether such a scheduler decides about all tasks. It need not know that lent tasks yield to others.
pub(super) fn rules_all_tasks(sched_ext: &Path) -> bool {
    let read = |name| fs::read_to_string(sched_ext.join(name)).unwrap_or_default();
    !matches!(read("state").trim(), "" | "disabled") && read("switch_all").trim() != "0"
}

/// Gives lent tasks the lowest CPU priority, or the usual one if nothing is reclaimed. Returns whether
/// the kernel did so.
pub(super) fn demote_lent(tree: &Tree, reclaim: Switch) -> bool {
    let failures = tree.with_predecessors().filter(|tree| !demote(tree, reclaim));
    failures.count() == 0
}

fn demote(tree: &Tree, reclaim: Switch) -> bool {
    observation::release(&tree.revocable());
    let set = tree.revocable().set_idle(reclaim == Switch::On);
    match &set {
        Ok(how) => debug!(?how, "set the CPU priority of lent tasks"),
        Err(error) => warn!("nothing is lent, because lent tasks would disturb others: {error}"),
    }
    set.is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scheduler_for_all_tasks_is_noticed() {
        let dir = tempfile::tempdir().expect("a directory");
        let is_ruled = |state: &str, all: &str| {
            fs::write(dir.path().join("state"), state).expect("a state");
            fs::write(dir.path().join("switch_all"), all).expect("a switch");
            rules_all_tasks(dir.path())
        };
        assert!(!rules_all_tasks(dir.path()), "the kernel has none");
        assert!(is_ruled("enabled\n", "1\n") && is_ruled("enabling\n", "1\n"));
        assert!(!is_ruled("disabled\n", "0\n") && !is_ruled("enabled\n", "0\n"));
    }
}
