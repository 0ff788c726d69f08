//! Tables of the kernel that all processes share, and that no cgroup limits.

use headroom_agent_cgroups::Group;
use headroom_agent_core::reclaim::larger_half;
use std::fs;

pub(crate) const FOR_AIO: &str =
    "it held the slots for asynchronous I/O that owners need (fs.aio-max-nr)";
/// A ring has two `struct io_event` for each slot that it takes.
const RING_BYTES_PER_SLOT: u64 = 64;

/// The size of a table below /proc/sys, if three quarters of it are used.
fn size_if_nearly_full(used: &str, size: &str) -> Option<u64> {
    let read = |name| fs::read_to_string(format!("/proc/sys/{name}")).ok()?.trim().parse().ok();
    let used: u64 = read(used).filter(|used| *used > 0)?;
    read(size).filter(|size| *size > 0 && used > size / 4 * 3)
}

pub(crate) fn aio_slots_if_nearly_full() -> Option<u64> {
    size_if_nearly_full("fs/aio-nr", "fs/aio-max-nr")
}

/// The lent tasks to kill, if together they hold more than a quarter of the slots. It can wait for their locks.
pub(crate) fn aio_victims(slots: u64, tasks: &[(u64, Group)]) -> Vec<u64> {
    let held: Vec<_> = tasks.iter().map(|(handle, task)| (*handle, aio_slots(task))).collect();
    let is_to_blame = held.iter().map(|(_, slots)| slots).sum::<u64>() > slots / 4;
    if is_to_blame { larger_half(held) } else { Vec::new() }
}

fn aio_slots(task: &Group) -> u64 {
    let bytes = |mapping: &str| {
        let (start, end) = mapping.split(' ').next()?.split_once('-')?;
        u64::from_str_radix(end, 16).ok()?.checked_sub(u64::from_str_radix(start, 16).ok()?)
    };
    let of_process = |pid| {
        let maps = fs::read_to_string(format!("/proc/{pid}/maps")).unwrap_or_default();
        maps.lines().filter(|line| line.contains(" /[aio]")).filter_map(bytes).sum::<u64>()
    };
    task.procs().unwrap_or_default().into_iter().map(of_process).sum::<u64>() / RING_BYTES_PER_SLOT
}

/// The kernel does not say whose connections it tracks.
pub(super) fn conntrack_gap() -> Option<String> {
    let size =
        size_if_nearly_full("net/netfilter/nf_conntrack_count", "net/netfilter/nf_conntrack_max")?;
    Some(format!(
        "the table of {size} tracked connections is nearly full, and lent tasks can fill it"
    ))
}
