//! The table that tells the kernel programs which task or owner a cgroup belongs to. Each change invalidates their
//! cache of it.

use aya::{
    Ebpf,
    maps::{Array, HashMap, MapData, MapError},
};
use headroom_agent_ebpf::{Member, SchedClass, member_cache::MEMBER_BITS};

use super::{MAX_SLOTS, error::LoadError, object::take_map};

const _: () = assert!(Member::new(SchedClass::Lent, MAX_SLOTS - 1).0 >> MEMBER_BITS == 0);

pub(super) struct Members {
    by_cgroup: HashMap<MapData, u64, u32>,
    generation: Array<MapData, u32>,
}

impl Members {
    pub(super) fn open(ebpf: &mut Ebpf) -> Result<Self, LoadError> {
        Ok(Self {
            by_cgroup: take_map(ebpf, "SCHED_MEMBERS")?,
            generation: take_map(ebpf, "GENERATION")?,
        })
    }

    pub(super) fn get(&self, cgroup: u64) -> Option<Member> {
        self.by_cgroup.get(&cgroup, 0).ok().map(Member)
    }

    pub(super) fn insert(&mut self, cgroup: u64, member: Member) -> Result<(), MapError> {
        self.by_cgroup.insert(cgroup, member.0, 0)?;
        self.invalidate_cache()
    }

    pub(super) fn remove(&mut self, cgroup: u64) -> Result<(), MapError> {
        self.by_cgroup.remove(&cgroup)?;
        self.invalidate_cache()
    }

    fn invalidate_cache(&mut self) -> Result<(), MapError> {
        let next = self.generation.get(&0, 0)?.wrapping_add(1);
        self.generation.set(0, next, 0)
    }
}

#[cfg(test)]
mod tests {
    use headroom_agent_ebpf::member_cache::{ENTRIES, Key};

    use super::*;

    #[test]
    fn a_cache_entry_answers_only_for_its_cgroup_and_generation() {
        for (cgroup, generation) in [(2, 0), (1 << 33, u32::MAX)] {
            let key = Key::new(cgroup, generation);
            let colliding = Key::new(cgroup + ENTRIES as u64, generation);
            assert_eq!(colliding.index, key.index);
            assert_eq!(key.decode(0), None);
            for member in [Member::NONE, Member::new(SchedClass::Lent, MAX_SLOTS - 1)] {
                let entry = key.encode(member);
                assert_eq!(key.decode(entry), Some(member));
                assert_eq!(colliding.decode(entry), None);
                assert_eq!(Key::new(cgroup, generation.wrapping_add(1)).decode(entry), None);
            }
        }
    }
}
