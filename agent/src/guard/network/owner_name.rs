//! Names the owner of a cgroup that a kernel program has seen.

use headroom_agent_cgroups::{Controller, Tree};
use headroom_agent_core::owners::{OwnerKind, is_container_id, owner};
use headroom_linux::file::open_cgroup;
use std::{
    fs::{self, File},
    os::fd::AsRawFd as _,
    path::PathBuf,
};

/// How much of a container's ID is shown, as in `docker ps`.
const SHORT_ID: usize = 12;

pub(super) fn owner_name(tree: &Tree, cgroup_id: u64) -> String {
    let path = path_of(tree, cgroup_id).unwrap_or_default();
    let is_in = |tree: &Tree| {
        path.starts_with(tree.guaranteed().name()) || path.starts_with(tree.revocable().name())
    };
    if tree.with_predecessors().any(is_in) {
        return "a guaranteed task".to_owned();
    }
    match path.iter().find_map(|name| owner(&name.to_string_lossy())) {
        Some(owner) if is_container_id(&owner.name) => owner.name[..SHORT_ID].to_owned(),
        Some(owner) if owner.kind == OwnerKind::Login => format!("user {}", owner.name),
        Some(owner) => owner.name,
        None => "the node's services".to_owned(),
    }
}

/// Relative to the root of the v2 tree.
fn path_of(tree: &Tree, cgroup_id: u64) -> Option<PathBuf> {
    let root = tree.hierarchy().mount_point(Controller::Unified)?;
    let mount = File::open(root).ok()?;
    let cgroup = open_cgroup(&mount, cgroup_id)?;
    let path = fs::read_link(format!("/proc/self/fd/{}", cgroup.as_raw_fd())).ok()?;
    Some(path.strip_prefix(root).ok()?.to_owned())
}
