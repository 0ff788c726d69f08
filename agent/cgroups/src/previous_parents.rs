//! The parent cgroups that agents with this state directory had before `cgroup_parent` was changed.
//! They go once no task runs there any more.

use std::path::Path;

use headroom_agent_state::checkpoint;
use tracing::{info, warn};

use super::{Owner, Tree};

const FILE: &str = "cgroup-parents";
/// The parents that are remembered at most; the oldest are forgotten first.
const MAX_PARENTS: usize = 16;

/// That of the last agent with these files. `None`: none has had cgroups.
pub fn last_parent(meta: &Path) -> Result<Option<String>, checkpoint::CheckpointError> {
    Ok(checkpoint::load::<Vec<String>>(&meta.join(FILE))?.and_then(|mut known| known.pop()))
}

/// Notes `tree`'s parent in `meta`, and removes the other parents that were noted and hold no task.
/// One that belongs to another agent by now is forgotten. Returns the trees that stay.
pub(super) fn remove_former_parents(tree: &Tree, owner: &Owner, meta: &Path) -> Vec<Tree> {
    let path = meta.join(FILE);
    let known: Vec<String> = match checkpoint::load(&path) {
        Ok(known) => known.unwrap_or_default(),
        Err(error) => {
            warn!("the agent's former cgroups are unknown: {error}");
            Vec::new()
        }
    };
    let mut kept: Vec<String> = known.clone();
    kept.retain(|parent| parent != tree.parent() && !is_gone(tree, parent, owner));
    let former = kept.iter().filter_map(|parent| tree.open_beside(parent).ok());
    let former: Vec<_> = former.filter(|former| former.has_containers().unwrap_or(true)).collect();
    kept.push(tree.parent().to_owned());
    kept.drain(..kept.len().saturating_sub(MAX_PARENTS));
    if kept != known
        && let Err(error) = checkpoint::save(&path, &kept)
    {
        warn!("a later agent will not find these cgroups: {error}");
    }
    former
}

/// Removes the agent's cgroups below `parent` that are empty, and returns whether all are gone.
fn is_gone(own: &Tree, parent: &str, owner: &Owner) -> bool {
    if own.parent().starts_with(&format!("{parent}/")) {
        return false;
    }
    let Ok(former) = own.open_beside(parent) else { return true };
    // Another agent may have taken the name over.
    let Ok(_ownership) = former.own(owner) else { return true };
    if former.has_containers().unwrap_or(true) {
        info!("tasks still run in the earlier cgroup {parent}");
        return false;
    }
    match former.remove() {
        Ok(()) => true,
        Err(error) => {
            warn!("cannot remove the earlier cgroup {parent}: {error}");
            false
        }
    }
}
