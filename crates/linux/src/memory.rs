//! How the kernel manages this machine's memory.

use nix::sys::mman::{MapFlags, ProtFlags, mmap_anonymous};
use nix::unistd::{SysconfVar, sysconf};
use std::{fs, num::NonZeroUsize, sync::atomic::AtomicU64};

pub fn page_bytes() -> u64 {
    sysconf(SysconfVar::PAGE_SIZE).ok().flatten().map_or(4_096, i64::unsigned_abs)
}

/// Bit 0 is its main switch (Documentation/admin-guide/mm/multigen_lru.rst).
pub fn has_multi_generation_lru() -> bool {
    let text = fs::read_to_string("/sys/kernel/mm/lru_gen/enabled").unwrap_or_default();
    u32::from_str_radix(text.trim().trim_start_matches("0x"), 16).is_ok_and(|bits| bits & 1 != 0)
}

pub fn has_swap() -> bool {
    nix::sys::sysinfo::sysinfo().is_ok_and(|info| info.swap_total() > 0)
}

/// Keeps the kernel from evicting the code that the agent has run: in a shortage it would have to be read from
/// the disk. Without `CAP_IPC_LOCK` this fails, and the agent works all the same.
pub fn keep_code_in_memory() {
    let maps = fs::read_to_string("/proc/self/maps").unwrap_or_default();
    let ranges = maps.lines().filter(|line| line.contains(" /")).filter_map(|line| {
        let mut words = line.split(' ');
        let (start, end) = words.next()?.split_once('-')?;
        let [start, end] = [start, end].map(|address| usize::from_str_radix(address, 16).ok());
        matches!(words.next()?, "r-xp" | "r--p").then_some((start?, end?))
    });
    for (start, end) in ranges {
        // SAFETY: locking changes no memory, and the kernel checks the range.
        unsafe { libc::mlock2(start as *const libc::c_void, end - start, libc::MLOCK_ONFAULT) };
    }
}

/// A counter that this process shares with all that it forks later.
pub fn shared_counter() -> Option<&'static AtomicU64> {
    let length = NonZeroUsize::new(size_of::<AtomicU64>())?;
    let access = ProtFlags::PROT_READ | ProtFlags::PROT_WRITE;
    // SAFETY: the kernel chooses an unused address.
    let page = unsafe { mmap_anonymous(None, length, access, MapFlags::MAP_SHARED) }.ok()?;
    // SAFETY: the page is aligned, zeroed, never unmapped, and only used through this atomic.
    Some(unsafe { page.cast::<AtomicU64>().as_ref() })
}

const NUMA_NODES: &str = "/sys/devices/system/node";

/// The NUMA nodes that have memory.
pub fn numa_nodes() -> Vec<u32> {
    let list = fs::read_to_string(format!("{NUMA_NODES}/has_memory")).unwrap_or_default();
    super::cpu_list::parse(&list).into_iter().flatten().collect()
}

/// All bytes of a NUMA node, and the free ones.
pub fn numa_node_bytes(node: u32) -> Option<(u64, u64)> {
    let text = fs::read_to_string(format!("{NUMA_NODES}/node{node}/meminfo")).ok()?;
    Some((bytes_in(&text, "MemTotal:")?, bytes_in(&text, "MemFree:")?))
}

/// The machine's pages that are dirty or under writeback.
pub fn node_dirty_bytes() -> Option<u64> {
    let text = fs::read_to_string("/proc/meminfo").ok()?;
    Some(bytes_in(&text, "\nDirty:")? + bytes_in(&text, "\nWriteback:")?)
}

/// The free memory that the CPUs keep for themselves. The file grows with their number, so this is not for every poll.
#[must_use]
pub fn cpu_list_bytes() -> u64 {
    zone_bytes(super::parse::cpu_list_pages)
}

/// The free memory up to which the kernel reclaims in the background.
pub fn high_watermark_bytes() -> u64 {
    zone_bytes(super::parse::high_watermark_pages)
}

fn zone_bytes(pages: fn(&[u8]) -> u64) -> u64 {
    pages(&fs::read("/proc/zoneinfo").unwrap_or_default()).saturating_mul(page_bytes())
}

fn bytes_in(meminfo: &str, key: &str) -> Option<u64> {
    Some(meminfo.split_once(key)?.1.split_whitespace().next()?.parse::<u64>().ok()? << 10)
}
