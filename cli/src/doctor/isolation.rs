//! What the kernel lacks for isolating lent tasks.

use super::Finding;
use headroom_agent::{
    config::Config,
    runtime::supervisor::{LANDLOCK_ABI_SOCKET_FILES, can_isolate, landlock_abi},
};

/// `None`: this node isolates no tasks.
pub(super) fn isolation(config: &Config) -> Option<Finding> {
    if !config.isolates() {
        return None;
    }
    if !can_isolate() {
        return Some(Finding::new("isolation", "the kernel has no mount_setattr").or(
            false,
            "lent tasks from other machines fail to start",
            "start Linux 5.12 or later, or set isolation = \"off\"",
        ));
    }
    let problems = config.path_problems();
    if !problems.is_empty() {
        return Some(Finding::new("isolation", problems.join("; ")).or(
            false,
            "isolated tasks may lack these paths",
            "check them in agent.toml",
        ));
    }
    let abi = landlock_abi();
    Some(Finding::new("isolation", format!("namespaces, Landlock ABI {abi}")).or(
        abi >= LANDLOCK_ABI_SOCKET_FILES,
        "isolated tasks reach Unix sockets outside hidden paths, and before ABI 6 abstract ones",
        "add the directories of such sockets to hidden_paths",
    ))
}
