//! Parses the files of `/proc` that describe the whole node.

use super::{digits, keyed, lines, words};

/// CPU time of the node in clock ticks, summed over all CPUs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CpuTimes {
    /// User, nice, system, irq and softirq.
    pub busy_ticks: u64,
    /// Idle, including waiting for I/O.
    pub idle_ticks: u64,
    /// Hard and soft interrupts. Their time is also part of `busy_ticks`.
    pub irq_ticks: u64,
    /// Time that the hypervisor gave to others. Neither busy nor idle.
    pub steal_ticks: u64,
}

/// Parses the first line of /proc/stat: `cpu user nice system idle iowait irq softirq steal guest
/// ..`. User time includes guest time (proc(5)).
pub fn cpu_times(text: &[u8]) -> Option<CpuTimes> {
    times_in(lines(text).next()?.strip_prefix(b"cpu ")?)
}

/// The sum of the lines of some CPUs in /proc/stat.
pub fn cpu_times_of(text: &[u8], cpus: &crate::cpu_list::Cpus) -> Option<CpuTimes> {
    let each = lines(text).filter_map(|line| {
        let name = words(line).next()?;
        let cpu = u32::try_from(digits(name.strip_prefix(b"cpu")?)?).ok()?;
        times_in(&line[name.len()..]).filter(|_| cpus.contains(&cpu))
    });
    each.reduce(|sum, one| CpuTimes {
        busy_ticks: sum.busy_ticks + one.busy_ticks,
        idle_ticks: sum.idle_ticks + one.idle_ticks,
        irq_ticks: sum.irq_ticks + one.irq_ticks,
        steal_ticks: sum.steal_ticks + one.steal_ticks,
    })
}

fn times_in(numbers: &[u8]) -> Option<CpuTimes> {
    let mut words = words(numbers);
    let mut next = || words.next().and_then(digits);
    let (user, nice, system, idle) = (next()?, next()?, next()?, next()?);
    let (iowait, irq, softirq, steal) = (next()?, next()?, next()?, next()?);
    let irq_ticks = irq.checked_add(softirq)?;
    let busy_ticks = user.checked_add(nice)?.checked_add(system)?.checked_add(irq_ticks)?;
    let idle_ticks = idle.checked_add(iowait)?;
    Some(CpuTimes { busy_ticks, idle_ticks, irq_ticks, steal_ticks: steal })
}

/// Memory of the node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemInfo {
    /// Without the pages that are set aside for `hugetlbfs`: no other process can use them.
    pub total_bytes: u64,
    /// The kernel's estimate of the memory that new processes can use without swapping.
    pub available_bytes: u64,
    /// Configured swap.
    pub swap_total_bytes: u64,
    /// Free swap.
    pub swap_free_bytes: u64,
    /// Absent where a container runtime imitates the file and leaves these out.
    pub cache: Option<CacheInfo>,
}

/// The node's page cache, without shared memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheInfo {
    pub bytes: u64,
    pub active_bytes: u64,
    /// At least this much of it is mapped into processes.
    pub mapped_bytes: u64,
    /// Memory that is not even used as cache.
    pub free_bytes: u64,
}

/// Parses /proc/meminfo. Its unit is always KiB.
pub fn mem_info(text: &[u8]) -> Option<MemInfo> {
    let mut wanted: [(&[u8], Option<u64>); 10] = [
        (b"MemTotal:", None),
        (b"MemAvailable:", None),
        (b"SwapTotal:", None),
        (b"SwapFree:", None),
        (b"Hugetlb:", None),
        (b"MemFree:", None),
        (b"Active(file):", None),
        (b"Inactive(file):", None),
        (b"Mapped:", None),
        (b"Shmem:", None),
    ];
    for line in lines(text) {
        let mut words = words(line);
        let Some(key) = words.next() else { continue };
        if let Some((_, value)) = wanted.iter_mut().find(|(name, _)| *name == key) {
            *value = words.next().and_then(digits).and_then(|kib| kib.checked_mul(1024));
        }
    }
    let [total, available, swap_total, swap_free, huge, cache @ ..] =
        wanted.map(|(_, value)| value);
    Some(MemInfo {
        total_bytes: total?.saturating_sub(huge.unwrap_or(0)),
        available_bytes: available?,
        swap_total_bytes: swap_total?,
        swap_free_bytes: swap_free?,
        cache: cache_info(cache),
    })
}

fn cache_info([free, active, inactive, mapped, shared]: [Option<u64>; 5]) -> Option<CacheInfo> {
    Some(CacheInfo {
        bytes: active?.checked_add(inactive?)?,
        active_bytes: active?,
        mapped_bytes: mapped?.saturating_sub(shared?),
        free_bytes: free?,
    })
}

/// The sum of the zones' high watermarks in /proc/zoneinfo. The per-CPU lists there have `high:`.
pub fn high_watermark_pages(text: &[u8]) -> u64 {
    sum_of(text, b"high")
}

/// The free pages in the per-CPU lists of /proc/zoneinfo.
pub fn cpu_list_pages(text: &[u8]) -> u64 {
    sum_of(text, b"count:")
}

fn sum_of(text: &[u8], wanted: &[u8]) -> u64 {
    let values = lines(text).filter_map(keyed).filter(|(key, _)| *key == wanted);
    values.map(|(_, value)| value).fold(0, u64::saturating_add)
}

/// The part of ZFS' cache that it gives back when memory is short, from
/// /proc/spl/kstat/zfs/arcstats: lines of `name type value`.
pub fn arc_shrinkable_bytes(text: &[u8]) -> Option<u64> {
    Some(arc_value(text, b"size")?.saturating_sub(arc_value(text, b"c_min")?))
}

/// What ZFS has read more than once, as far as it would give that back.
pub fn arc_hot_bytes(text: &[u8]) -> u64 {
    let value = |name| arc_value(text, name).unwrap_or(0);
    value(b"mfu_size").saturating_sub(value(b"c_min"))
}

fn arc_value(text: &[u8], name: &[u8]) -> Option<u64> {
    lines(text)
        .find(|line| words(line).next() == Some(name))
        .and_then(|line| digits(words(line).nth(2)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proc_files_are_parsed() {
        let text = b"cpu  10 1 5 100 7 2 3 4 9 0\ncpu0 1 1 1 1\n";
        let times = CpuTimes { busy_ticks: 21, idle_ticks: 107, irq_ticks: 5, steal_ticks: 4 };
        assert_eq!(cpu_times(text), Some(times));
        assert_eq!(cpu_times(b"cpu0 1 2 3 4 5 6 7 8\n"), None);
        assert_eq!(cpu_times(b"cpu 1 2 3\n"), None);
        let text =
            b"MemTotal: 4 kB\nMemFree: 1 kB\nMemAvailable: 2 kB\nSwapTotal: 0 kB\nSwapFree: 0 kB\n";
        let info = MemInfo { total_bytes: 4096, available_bytes: 2048, ..MemInfo::default() };
        assert_eq!(mem_info(text), Some(info));
        assert_eq!(mem_info(b"MemTotal: 4 kB\n"), None);
        let huge = [&text[..], &b"HugePages_Total: 1\nHugetlb: 1 kB\n"[..]].concat();
        assert_eq!(mem_info(&huge).map(|info| info.total_bytes), Some(3072));
        let files = b"Active(file): 3 kB\nInactive(file): 4 kB\nMapped: 3 kB\nShmem: 1 kB\n";
        let cache =
            CacheInfo { bytes: 7168, active_bytes: 3072, mapped_bytes: 2048, free_bytes: 1024 };
        assert_eq!(mem_info(&[&text[..], files].concat()).unwrap().cache, Some(cache));
        assert_eq!(high_watermark_pages(b"  high  21\n   high:  9\n  high 4\n"), 25);
        assert_eq!(cpu_list_pages(b" cpu: 0\n  count: 7\n  high: 9\n cpu: 1\n  count: 5\n"), 12);
        let zfs = b"13 1 0x01 147 39984\nname type data\nc_min 4 100\nc_max 4 9\nsize 4 350\n";
        assert_eq!((arc_shrinkable_bytes(zfs), arc_shrinkable_bytes(b"size 4")), (Some(250), None));
        for path in ["/proc/stat", "/proc/meminfo"] {
            let text = std::fs::read(path).expect("proc");
            assert!(cpu_times(&text).is_some() || mem_info(&text).is_some(), "{path}");
        }
    }
}
