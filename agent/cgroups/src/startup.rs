//! Sets up the cgroups of a starting agent.

use std::path::Path;

use tracing::{info, warn};

use super::naming::{effective_parent, is_managed_by_systemd};
use super::previous_parents::remove_former_parents;
use super::{Controller, Hierarchy, Owner, OwnerError, Ownership, Tree, systemd::Systemd};

/// Creates or adopts the cgroups for the setting `cgroup_parent`. `meta`: the directory of the agent's own files.
/// `None`: the agent may not create any; tasks then run without limits, and the log has the reason.
///
/// # Errors
/// They belong to another agent.
pub fn set_up(
    configured: &str,
    owner: &Owner,
    meta: &Path,
) -> Result<Option<(Tree, Ownership)>, OwnerError> {
    let created = Hierarchy::detect()
        .and_then(|found| Tree::create(&found, &effective_parent(&found, configured)));
    let mut tree = match created {
        Ok(tree) => tree,
        Err(error) => {
            warn!("no cgroups: {error}; tasks run without limits, and nothing is measured or lent");
            return Ok(None);
        }
    };
    let ownership = tree.own(owner)?;
    // Only the owner may change the slices.
    if let Some(systemd) = connect(tree.hierarchy()) {
        tree.register_with(systemd);
    }
    info!("tasks run in the cgroups {} and {}", tree.guaranteed().name(), tree.revocable().name());
    let former = remove_former_parents(&tree, owner, meta);
    Ok(Some((tree.with_former(former), ownership)))
}

fn connect(hierarchy: &Hierarchy) -> Option<Systemd> {
    let mount = hierarchy.mount_point(Controller::Unified)?;
    let started = is_managed_by_systemd(hierarchy).then(|| Systemd::start(mount))?;
    started.inspect_err(|error| warn!("cannot start the thread that calls systemd: {error}")).ok()
}
