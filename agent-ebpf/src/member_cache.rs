//! Caches the task or owner that a cgroup belongs to, which otherwise takes a hash lookup for each of its ancestors.
//!
//! An entry is one word, so that all CPUs can share it without a lock. It is valid for one generation of the hash
//! table. The agent starts a new generation after each change, and the programs read it before they look anything up.

use crate::Member;

/// The kernel numbers cgroups in sequence, so those that exist together rarely share an entry.
pub const ENTRIES: usize = 4096;
/// The size of the largest [`Member`] that fits.
pub const MEMBER_BITS: u32 = 18;
const GENERATION_BITS: u32 = 22;

/// Where a cgroup's entry is, and what its upper bits must be.
#[derive(Clone, Copy)]
pub struct Key {
    pub index: u32,
    tag: u64,
}

impl Key {
    #[inline(always)]
    pub const fn new(cgroup_id: u64, generation: u32) -> Self {
        // An entry of zeros must not match.
        let lap = cgroup_id / ENTRIES as u64 + 1;
        let generation = generation as u64 % (1 << GENERATION_BITS);
        Self {
            index: (cgroup_id % ENTRIES as u64) as u32,
            tag: (lap << GENERATION_BITS | generation) << MEMBER_BITS,
        }
    }

    #[inline(always)]
    pub const fn encode(self, member: Member) -> u64 {
        self.tag | member.0 as u64
    }

    /// `None`: the entry is of another cgroup or generation.
    #[inline(always)]
    pub const fn decode(self, entry: u64) -> Option<Member> {
        let member = entry ^ self.tag;
        if member >> MEMBER_BITS == 0 { Some(Member(member as u32)) } else { None }
    }
}
