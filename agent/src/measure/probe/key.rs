//! Identifies a task by its cgroups, and adds up their counters.

use headroom_agent_ebpf::Identity;

use super::mapped::Mapped;

/// Maximum number of cgroups per task: its own, and those it creates inside.
pub const MAX_CGROUPS_PER_TASK: usize = 64;

/// Counters that can be added up.
pub trait Counters: Default + Clone {
    /// Adds the counters of `other`.
    fn merge(&mut self, other: &Self);
}

/// Identifies a task by the inode numbers of its cgroup directories in one controller. Keep the key
/// as long as the task exists: it caches css IDs, and remembers the counts of deleted cgroups.
#[derive(Debug, Default)]
pub struct CgroupKey<C> {
    members: Vec<Member<C>>,
    retired: C,
    found: bool,
}

#[derive(Debug)]
struct Member<C> {
    inode: u64,
    /// The css ID. 0: not known yet.
    slot: u32,
    serial: u64,
    last: C,
}

impl<C: Counters> CgroupKey<C> {
    /// Creates a key for a task with one cgroup.
    pub fn new(inode: u64) -> Self {
        let mut key = Self { members: Vec::with_capacity(1), retired: C::default(), found: false };
        key.add(inode);
        key
    }

    /// Whether the programs have ever counted one of the cgroups.
    pub(crate) fn is_found(&self) -> bool {
        self.found
    }

    /// The css IDs and serial numbers of the cgroups that an earlier read has found.
    pub(crate) fn slots(&self) -> impl Iterator<Item = (usize, u64)> {
        let found = self.members.iter().filter(|member| member.slot != 0);
        found.map(|member| (member.slot as usize, member.serial))
    }

    /// Adds a cgroup inside the task's. Returns false if there are too many; the cgroup is then not
    /// counted.
    pub fn add(&mut self, inode: u64) -> bool {
        if self.members.iter().any(|member| member.inode == inode) {
            return true;
        }
        if self.members.len() == MAX_CGROUPS_PER_TASK {
            return false;
        }
        self.members.push(Member { inode, slot: 0, serial: 0, last: C::default() });
        true
    }

    /// Removes a deleted cgroup and keeps its counts.
    pub fn remove(&mut self, inode: u64) {
        if let Some(index) = self.members.iter().position(|member| member.inode == inode) {
            let member = self.members.swap_remove(index);
            self.retired.merge(&member.last);
        }
    }

    /// Counts the cgroups in `found` in place of those in `known`. Those beyond the limit are not counted.
    /// They are added once others have been deleted.
    pub(crate) fn follow(&mut self, known: &mut Vec<u64>, found: &[u64]) {
        for gone in known.iter().filter(|inode| !found.contains(inode)) {
            self.remove(*gone);
        }
        *known = found.iter().copied().filter(|inode| self.add(*inode)).collect();
    }

    /// Returns the sum over all cgroups. `read` returns the counters of a css ID, or `None` if a
    /// newer cgroup has taken over the ID.
    pub(crate) fn read(
        &mut self,
        ids: &Mapped<Identity>,
        read: impl Fn(u32, u64) -> Option<C>,
    ) -> C {
        let mut total = self.retired.clone();
        for member in &mut self.members {
            if member.slot == 0
                && let Some((slot, identity)) = find(ids, member.inode)
            {
                member.slot = slot;
                member.serial = identity.serial;
                self.found = true;
            }
            if member.slot != 0 {
                let owner = ids.copy(member.slot as usize);
                if owner.is_some_and(|owner| owner.serial == member.serial) {
                    if let Some(counters) = read(member.slot, member.serial) {
                        member.last = counters;
                    }
                } else {
                    // Another cgroup has taken over the css ID. If this cgroup gets a new one, it
                    // starts at zero.
                    let last = std::mem::take(&mut member.last);
                    self.retired.merge(&last);
                    total.merge(&last);
                    member.slot = 0;
                }
            }
            total.merge(&member.last);
        }
        total
    }
}

/// Finds the css ID of a cgroup by a linear search (16 bytes per ID), because the kernel has no
/// function for this. It is repeated on each read until the cgroup has run.
fn find(ids: &Mapped<Identity>, inode: u64) -> Option<(u32, Identity)> {
    (0..ids.len())
        .filter_map(|slot| Some((slot as u32, ids.copy(slot)?)))
        .filter(|(_, identity)| identity.cgroup_id == inode && identity.serial != 0)
        .max_by_key(|(_, identity)| identity.serial)
}
