//! One agent owns a cgroup parent: it ends the containers there that it has no documents of.
//!
//! Two groups in the parent name the owner: one has the id from its state directory, which people may
//! move, the other the directory's path, for messages and for agents that know no ids. They outlive the
//! agent, as tasks do, and go with the tree. A lock on the parent shows that the owner lives.

use super::{CgroupError, Class, Tree, group::children, group::make_dir};
use nix::fcntl::{Flock, FlockArg};
use std::{
    fs::{self, File, Permissions},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};
use thiserror::Error;

/// Begins the name of the group that has the path of the owner's state directory.
const PATH: &str = "owner:";
/// Begins the name of the group that has the owner's id.
const ID: &str = "owner-id:";
/// The end of a longer path names it well enough.
const MAX_PATH_BYTES: usize = 200;

/// Why an agent can't have a cgroup parent.
#[derive(Debug, Error)]
pub enum OwnerError {
    /// Another agent has it.
    #[error(
        "the cgroup parent {parent:?} belongs to the agent with the state directory {owner}, {why}; \
         start the agent with that --state-dir, or choose another --cgroup-parent"
    )]
    Owned {
        /// The parent's name.
        parent: String,
        /// The owner's state directory.
        owner: String,
        /// How that is known.
        why: &'static str,
    },
    /// The system refuses.
    #[error("cannot own the cgroup parent: {0}")]
    Cgroup(#[from] CgroupError),
}

/// The parent is this agent's for as long as this value lives.
#[derive(Debug)]
pub struct Ownership(#[allow(dead_code, reason = "dropping it unlocks")] Vec<Flock<File>>);

/// An agent that owns a cgroup parent, or wants to.
#[derive(Clone, Debug)]
pub struct Owner {
    id: String,
    state_dir: PathBuf,
}

impl Owner {
    /// The agent with this state directory; `id`: the random name that is stored there.
    #[must_use]
    pub fn new(id: &str, state_dir: &Path) -> Self {
        let state_dir = fs::canonicalize(state_dir).unwrap_or_else(|_| state_dir.to_owned());
        Self { id: id.to_owned(), state_dir }
    }

    fn markers(&self) -> [String; 2] {
        [format!("{ID}{}", self.id), marker(&self.state_dir)]
    }

    /// Whether the markers in a parent name this agent, or nobody.
    fn has(&self, markers: &[String]) -> bool {
        let [id, _] = self.markers();
        markers.is_empty() || markers.iter().any(|name| *name == id || self.is_at(name))
    }

    /// Whether a marker has the path of this agent's directory, or of a link to it.
    fn is_at(&self, marked: &str) -> bool {
        let leads_here = |path: &str| fs::canonicalize(path).is_ok_and(|at| at == self.state_dir);
        *marked == marker(&self.state_dir) || path_in(marked).is_some_and(|path| leads_here(&path))
    }
}

impl Tree {
    /// Makes this agent the owner of the parent, which it may be already. The parent of an agent that is
    /// gone and left no container can be had.
    ///
    /// # Errors
    /// Another agent lives there, or left containers.
    pub fn own(&self, owner: &Owner) -> Result<Ownership, OwnerError> {
        let own = owner.markers();
        let group = self.root();
        let mut locks = Vec::new();
        for dir in group.distinct_dirs() {
            // Whoever can open it can lock it, and keep the agent from starting. Tasks must pass it to read
            // their own limits.
            let passable = Permissions::from_mode(0o711);
            fs::set_permissions(dir, passable)
                .map_err(|e| CgroupError::file(dir, "set the mode of", e))?;
            let file = File::open(dir).map_err(|e| CgroupError::file(dir, "open", e))?;
            let lock = Flock::lock(file, FlockArg::LockExclusiveNonblock);
            let found = markers(dir)?;
            let owned = |why| OwnerError::Owned {
                parent: self.parent().to_owned(),
                owner: found.iter().find_map(|name| path_in(name)).unwrap_or("unknown".into()),
                why,
            };
            locks.push(lock.map_err(|_| owned("which runs"))?);
            if !owner.has(&found) && self.has_containers()? {
                return Err(owned("whose tasks are there"));
            }
            for other in found.iter().filter(|name| !own.contains(name)) {
                let other = dir.join(other);
                fs::remove_dir(&other).map_err(|e| CgroupError::file(&other, "remove", e))?;
            }
            own.iter().try_for_each(|name| make_dir(&dir.join(name)))?;
        }
        Ok(Ownership(locks))
    }

    pub(super) fn has_containers(&self) -> Result<bool, CgroupError> {
        let ids = Class::ALL.into_iter().map(|class| self.ids(class));
        Ok(ids.collect::<Result<Vec<_>, _>>()?.iter().any(|ids| !ids.is_empty()))
    }
}

fn markers(parent: &Path) -> Result<Vec<String>, CgroupError> {
    let name = |path: PathBuf| Some(path.file_name()?.to_str()?.to_owned());
    let names = children(parent)?.into_iter().filter_map(name);
    Ok(names.filter(|name| name.starts_with(PATH) || name.starts_with(ID)).collect())
}

/// A slash can't be in a name; it is written as a backslash.
fn marker(state_dir: &Path) -> String {
    let path = state_dir.to_string_lossy().replace('/', "\\").replace(char::is_control, "?");
    let excess = path.len().saturating_sub(MAX_PATH_BYTES);
    let from = (excess..=path.len()).find(|at| path.is_char_boundary(*at)).unwrap_or(0);
    format!("{PATH}{}", &path[from..])
}

/// The path in a marker; `None`: it has an id.
fn path_in(marker: &str) -> Option<String> {
    Some(marker.strip_prefix(PATH)?.replace('\\', "/"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn the_owner_s_state_directory_can_be_read_from_its_group() {
        let name = marker(Path::new("/var/lib/headroom"));
        assert_eq!(name, "owner:\\var\\lib\\headroom");
        assert_eq!(path_in(&name).as_deref(), Some("/var/lib/headroom"));
        let long = marker(&Path::new("/").join("ä".repeat(200)));
        assert!(long.len() <= 255 && long.ends_with('ä'), "{long}");
    }

    #[test]
    fn an_owner_is_known_by_its_id_and_by_its_path() {
        let root = tempfile::tempdir().expect("a directory");
        let [old, new, other] = ["old", "new", "other"].map(|name| root.path().join(name));
        fs::create_dir(&old).expect("a state directory");
        let before = Owner::new("a", &old).markers();
        fs::rename(&old, &new).expect("moved to a larger disk");
        let moved = Owner::new("a", &new);
        assert!(moved.has(&before));
        let path = &before[1..];
        assert!(!moved.has(path), "nobody knows where {path:?} went");
        symlink(&new, &old).expect("a link in its place");
        assert!(moved.has(path) && moved.has(&[]));
        assert!(Owner::new("a", &old).has(path));
        fs::create_dir(&other).expect("another state directory");
        assert!(!Owner::new("b", &other).has(&before));
        // Its state was deleted: the same directory has a new id.
        assert!(Owner::new("b", &new).has(&moved.markers()));
    }
}
