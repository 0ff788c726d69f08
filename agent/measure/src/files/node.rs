//! Counters of the whole node.

use std::{fs, path::Path};

use super::{FileId, Reader};
use headroom_agent_core::unavailable::Absence;
use headroom_linux::{
    cpu_list,
    parse::{self, CpuTimes, MemInfo},
};
use nix::unistd::Pid;

/// The node's counters at the last read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeSample {
    /// CPU time since boot, in ticks ([`headroom_linux::clock::ticks_per_second`]).
    pub cpu: Option<CpuTimes>,
    pub memory: Option<MemInfo>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Cpu,
    Memory,
    /// After the memory, whose metrics it corrects.
    ZfsCache,
}

const FILES: [(Kind, &str, &str); 3] = [
    (Kind::Cpu, "cpu", "/proc/stat"),
    (Kind::Memory, "memory", "/proc/meminfo"),
    (Kind::ZfsCache, "zfs_cache", "/proc/spl/kstat/zfs/arcstats"),
];

/// The node's memory now.
#[must_use]
pub fn memory_info() -> Option<MemInfo> {
    parse::mem_info(&fs::read("/proc/meminfo").ok()?)
}

/// The open files of the node.
#[derive(Debug)]
pub struct NodeFiles {
    ids: Vec<FileId>,
    kinds: Vec<usize>,
    /// Whether the agent may use only some of the CPUs.
    is_confined: bool,
    absences: Vec<Absence>,
}

impl NodeFiles {
    /// Opens all files that this node has.
    pub fn open(reader: &mut Reader) -> NodeFiles {
        let is_confined =
            (1..cpu_list::online().len()).contains(&cpu_list::allowed(Pid::this()).len());
        let mut node =
            NodeFiles { is_confined, ids: Vec::new(), kinds: Vec::new(), absences: Vec::new() };
        for (index, (kind, what, path)) in FILES.iter().enumerate() {
            // /proc/stat grows with the number of interrupts and CPUs, ZFS' file with each release. Only
            // their first lines are needed.
            let opened = match kind {
                Kind::Cpu | Kind::ZfsCache => reader.open_prefix(Path::new(path)),
                _ => reader.open(Path::new(path)),
            };
            match opened {
                Ok(id) => {
                    node.ids.push(id);
                    node.kinds.push(index);
                }
                // Most nodes have no ZFS.
                Err(_) if *kind == Kind::ZfsCache => {}
                Err(e) => node.absences.push(Absence::new(*what, e.to_string())),
            }
        }
        node
    }

    /// Reads all files in one batch.
    pub fn sample(&mut self, reader: &mut Reader) -> NodeSample {
        let mut sample = self.sample_from(0, reader);
        // Tasks inherit the agent's CPUs. What runs on the others takes nothing from them.
        if self.is_confined {
            let allowed = cpu_list::allowed(Pid::this());
            sample.cpu =
                fs::read("/proc/stat").ok().and_then(|text| parse::cpu_times_of(&text, &allowed));
        }
        sample
    }

    /// Reads only the memory: /proc/stat takes several times as long.
    pub fn memory(&mut self, reader: &mut Reader) -> Option<MemInfo> {
        let first = self.kinds.iter().position(|index| FILES[*index].0 != Kind::Cpu);
        self.sample_from(first.unwrap_or(self.kinds.len()), reader).memory
    }

    fn sample_from(&mut self, first: usize, reader: &mut Reader) -> NodeSample {
        let mut sample = NodeSample::default();
        let mut kinds = self.kinds[first..].iter();
        let absences = &mut self.absences;
        reader.read(&self.ids[first..], |_, read| {
            let Some((kind, what, _)) = kinds.next().and_then(|index| FILES.get(*index)) else {
                return;
            };
            let reason = match read {
                Ok(text) if sample.update(*kind, text) => return,
                Ok(_) => "the file has an unknown format".to_owned(),
                Err(e) => e.to_string(),
            };
            if !absences.iter().any(|absence| absence.what == *what) {
                absences.push(Absence::new(*what, reason));
            }
        });
        sample
    }

    /// The unavailable counters, with the reasons.
    pub fn absences(&self) -> &[Absence] {
        &self.absences
    }
}

impl NodeSample {
    fn update(&mut self, kind: Kind, text: &[u8]) -> bool {
        match kind {
            Kind::Cpu => {
                self.cpu = parse::cpu_times(text);
                self.cpu.is_some()
            }
            Kind::Memory => {
                self.memory = parse::mem_info(text);
                self.memory.is_some()
            }
            // The kernel does not count this cache as available, unlike that of other file systems.
            Kind::ZfsCache => parse::arc_shrinkable_bytes(text).is_some_and(|bytes| {
                if let Some(memory) = &mut self.memory {
                    let available = memory.available_bytes.saturating_add(bytes);
                    memory.available_bytes = available.min(memory.total_bytes);
                    if let Some(cache) = &mut memory.cache {
                        cache.bytes += bytes;
                        cache.active_bytes += parse::arc_hot_bytes(text).min(bytes);
                    }
                }
                true
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_of_zfs_is_page_cache_and_its_frequently_used_part_is_hot() {
        let memory =
            MemInfo { total_bytes: 1_000, cache: Some(Default::default()), ..MemInfo::default() };
        let mut sample = NodeSample { cpu: None, memory: Some(memory) };
        assert!(sample.update(Kind::ZfsCache, b"c_min 4 100\nsize 4 800\nmfu_size 4 300\n"));
        let cache = sample.memory.and_then(|memory| memory.cache).expect("a cache");
        assert_eq!((cache.bytes, cache.active_bytes), (700, 200));
    }

    #[test]
    fn only_the_agents_cpus_are_counted() {
        let stat =
            b"cpu  110 0 0 90 0 0 0 0\ncpu0 10 0 0 90 0 0 0 0\ncpu1 100 0 0 0 0 0 0 0\nintr 5\n";
        let times = parse::cpu_times_of(stat, &[0].into()).expect("times");
        assert_eq!((times.busy_ticks, times.idle_ticks), (10, 90));
    }
}
