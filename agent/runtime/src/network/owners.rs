//! Tells the filter whose task each cgroup is.

use headroom_agent_ebpf::network::MAX_OWNED_CGROUPS;
use headroom_agent_measure::probe::FilterPrograms;
use headroom_tls::Fingerprint;
use std::{
    collections::BTreeMap,
    fs,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

/// Removed cgroups are looked for when the table has doubled, and has grown by this many.
const MIN_GROWTH: usize = 64;

/// Whose tasks may reach each other.
#[derive(Debug)]
pub enum TaskOwner {
    /// A person or token.
    Principal(String),
    /// For users of the allocator's machine: the account that the task runs as.
    Account(String),
}

impl TaskOwner {
    /// Never 0, which the filter takes for nobody.
    fn id(&self) -> u64 {
        let text = match self {
            Self::Principal(name) => format!("principal {name}"),
            Self::Account(name) => format!("account {name}"),
        };
        // SHA-256 comes first, so that nobody can construct a name with the ID of another.
        let mut hasher = DefaultHasher::new();
        Fingerprint::of(text.as_bytes()).to_string().hash(&mut hasher);
        hasher.finish().max(1)
    }
}

/// The cgroups in the kernel's table.
#[derive(Debug, Default)]
pub(super) struct Registered {
    dirs: BTreeMap<u64, PathBuf>,
    next_pruning_at: usize,
}

impl Registered {
    pub(super) fn add(
        &mut self,
        dir: &Path,
        owner: &TaskOwner,
        programs: &FilterPrograms,
    ) -> io::Result<()> {
        if self.dirs.len() >= self.next_pruning_at {
            let removed = self.dirs.extract_if(.., |id, dir| cgroup_id(dir).ok() != Some(*id));
            for (id, _) in removed {
                programs.set_owner(id, None)?;
            }
            self.next_pruning_at =
                (2 * self.dirs.len() + MIN_GROWTH).min(MAX_OWNED_CGROUPS as usize);
        }
        let id = cgroup_id(dir)?;
        programs.set_owner(id, Some(owner.id()))?;
        self.dirs.insert(id, dir.to_owned());
        Ok(())
    }
}

fn cgroup_id(dir: &Path) -> io::Result<u64> {
    Ok(fs::metadata(dir)?.ino())
}
