//! The counter files of one container, and their latest values.

use super::{FileId, Reader};
use headroom_agent_cgroups::{Controller, Group, GroupDir};
use headroom_agent_core::unavailable::Absence;
use headroom_linux::{memory::has_swap, parse};
use std::path::PathBuf;

/// Counters and levels of a container at the last read. `None` means "not measured";
/// [`TaskFiles::absences`] has the reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FileSample {
    /// CPU time.
    pub cpu_usage_ns: Option<u64>,
    /// Time for which the quota stopped the container, summed over all CPUs.
    pub throttled_ns: Option<u64>,
    /// Charged memory, including page cache.
    pub memory_bytes: Option<u64>,
    /// Charged memory without inactive file pages. Both are read together, else files that a task
    /// has just read or written would count.
    pub working_set_bytes: Option<u64>,
    /// Inactive file pages. Read with [`Cadence::All`](super::Cadence::All), and at once for a new
    /// task.
    pub inactive_file_bytes: Option<u64>,
    /// Active file pages, read as often. The working set has them, and the node counts them as available.
    pub active_file_bytes: Option<u64>,
    /// File pages that no process has mapped, read as often. The kernel drops them before it kills.
    pub cache_bytes: Option<u64>,
    /// `memory_bytes` without them, read as often.
    pub needed_bytes: Option<u64>,
    /// File pages that were read again soon after their eviction, read as often.
    pub refaults: Option<u64>,
    /// Memory that is in swap and nowhere else, read as often.
    pub swap_bytes: Option<u64>,
    /// Bytes read from block devices.
    pub io_read_bytes: Option<u64>,
    /// Bytes written to block devices.
    pub io_write_bytes: Option<u64>,
    /// Time for which at least one process waited for a CPU.
    pub psi_cpu_some_us: Option<u64>,
}

/// The kinds of files, in the order of reading. Each kind is read for all tasks before the next,
/// because alternating between kinds makes the kernel flush its statistics every time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    CpuUsage,
    CpuStat,
    MemoryUsage,
    PsiCpu,
    Swap,
    MemoryStat,
    IoStat,
    IoBytes,
}

impl Kind {
    pub(super) const ALL: [Kind; 8] = [
        Kind::CpuUsage,
        Kind::CpuStat,
        Kind::MemoryUsage,
        Kind::PsiCpu,
        Kind::Swap,
        Kind::MemoryStat,
        Kind::IoStat,
        Kind::IoBytes,
    ];

    const BASIC: [Kind; 5] =
        [Kind::CpuUsage, Kind::CpuStat, Kind::MemoryUsage, Kind::PsiCpu, Kind::MemoryStat];

    fn what(self) -> &'static str {
        match self {
            Kind::CpuUsage => "cpu_usage_ns",
            Kind::CpuStat => "throttled_ns",
            Kind::MemoryUsage => "memory_bytes",
            Kind::PsiCpu => "psi_cpu",
            Kind::Swap => "swap_bytes",
            Kind::MemoryStat => "working_set_bytes",
            Kind::IoStat | Kind::IoBytes => "io_bytes",
        }
    }

    fn controller(self) -> Controller {
        match self {
            Kind::CpuUsage => Controller::Cpuacct,
            Kind::CpuStat => Controller::Cpu,
            Kind::MemoryUsage | Kind::MemoryStat | Kind::Swap => Controller::Memory,
            Kind::IoStat | Kind::IoBytes => Controller::Io,
            Kind::PsiCpu => Controller::Unified,
        }
    }

    /// The file's path. `None` if another kind covers this version of the controller.
    fn file(self, dir: &GroupDir) -> Option<PathBuf> {
        let name = match (self, dir.v2) {
            (Kind::CpuUsage, false) => "cpuacct.usage",
            (Kind::CpuUsage | Kind::CpuStat, _) => "cpu.stat",
            (Kind::MemoryUsage, false) => "memory.usage_in_bytes",
            (Kind::MemoryUsage, true) => "memory.current",
            (Kind::PsiCpu, _) => "cpu.pressure",
            (Kind::MemoryStat, _) => "memory.stat",
            (Kind::IoStat, true) => "io.stat",
            (Kind::IoBytes, false) => return Some(recursive(dir)),
            (Kind::Swap, true) if has_swap() => "memory.swap.current",
            (Kind::Swap, _) | (Kind::IoStat, false) | (Kind::IoBytes, true) => return None,
        };
        Some(dir.path.join(name))
    }
}

/// The table for the whole subtree, or that of the cgroup alone before Linux 4.16 (v1 blkio).
fn recursive(dir: &GroupDir) -> PathBuf {
    let whole = dir.path.join("blkio.throttle.io_service_bytes_recursive");
    if whole.exists() { whole } else { dir.path.join("blkio.throttle.io_service_bytes") }
}

/// See block/blk-throttle.c.
const V1_IO_NOT_COUNTED: &str =
    "cgroup v1 counts block I/O only on devices with a limit; or there has been no I/O yet";

/// The open counter files of one container.
#[derive(Debug)]
pub struct TaskFiles {
    files: [Option<FileId>; Kind::ALL.len()],
    sample: FileSample,
    absences: Vec<Absence>,
    gone: bool,
    charged_swap_bytes: Option<u64>,
    pub(super) activity: Activity,
}

impl TaskFiles {
    /// Opens all files that this host has for `group`. Missing ones become absences.
    pub fn open(reader: &mut Reader, group: &Group) -> TaskFiles {
        Self::open_some(reader, group, &Kind::ALL)
    }

    /// Opens only those with CPU time, waits and memory.
    pub fn open_basic(reader: &mut Reader, group: &Group) -> TaskFiles {
        Self::open_some(reader, group, &Kind::BASIC)
    }

    fn open_some(reader: &mut Reader, group: &Group, kinds: &[Kind]) -> TaskFiles {
        let mut task = TaskFiles {
            files: [None; Kind::ALL.len()],
            sample: FileSample::default(),
            absences: Vec::new(),
            gone: false,
            charged_swap_bytes: None,
            activity: Activity::default(),
        };
        let mut cpu_stat_has_usage = false;
        for kind in kinds.iter().copied() {
            let Some(dir) = group.dir(kind.controller()) else {
                let reason = format!("the {} controller is not usable", kind.controller().name());
                task.add_absence(kind, reason);
                continue;
            };
            if kind == Kind::CpuUsage {
                // On cgroup v2 one cpu.stat contains both usage and throttling, unless the cpu
                // controller is not enabled.
                cpu_stat_has_usage = dir.v2;
            }
            if kind == Kind::CpuStat && cpu_stat_has_usage && dir.v2 {
                continue;
            }
            let Some(path) = kind.file(dir) else { continue };
            match reader.open(&path) {
                Ok(id) => task.files[kind as usize] = Some(id),
                Err(e) => task.add_absence(kind, e.to_string()),
            }
        }
        task
    }

    /// Leaves out the time that the container waited for a CPU: a kernel program counts it.
    pub fn leave_out_waits(&mut self, reader: &mut Reader) {
        self.sample.psi_cpu_some_us = None;
        self.files[Kind::PsiCpu as usize].take().into_iter().for_each(|id| reader.close(id));
    }

    /// Closes all files.
    pub fn close(&mut self, reader: &mut Reader) {
        for file in &mut self.files {
            if let Some(id) = file.take() {
                reader.close(id);
            }
        }
    }

    /// The latest values.
    pub fn sample(&self) -> &FileSample {
        &self.sample
    }

    /// Counters that could not be measured, with the first reason for each. An entry stays even if
    /// a later read succeeds; the `None` in the sample shows the current state.
    pub fn absences(&self) -> &[Absence] {
        &self.absences
    }

    /// Whether the cgroup was deleted. The sample then contains its last values.
    pub fn is_gone(&self) -> bool {
        self.gone
    }

    pub(super) fn file(&self, kind: Kind) -> Option<FileId> {
        self.files[kind as usize]
    }

    /// Records that the cgroup was deleted, and keeps its last values.
    pub(super) fn mark_gone(&mut self, kind: Kind) {
        self.gone = true;
        self.files[kind as usize] = None;
    }

    /// Records a failed read. The values are absent until a read succeeds.
    pub(super) fn fail(&mut self, kind: Kind, reason: String) {
        self.store(kind, None);
        self.add_absence(kind, reason);
    }

    /// Parses the content of a file.
    pub(super) fn update(&mut self, kind: Kind, text: &[u8]) {
        if !self.store(kind, Some(text)) {
            let reason = match kind {
                Kind::IoBytes => V1_IO_NOT_COUNTED,
                _ => "the file has an unknown format",
            };
            self.add_absence(kind, reason);
        }
    }

    /// Stores the values of a file, or their absence if `text` is `None`. Returns whether the main
    /// value is present. An empty text differs from none: an empty io.stat means zero I/O.
    fn store(&mut self, kind: Kind, text: Option<&[u8]>) -> bool {
        let sample = &mut self.sample;
        match kind {
            Kind::CpuUsage => {
                let stat = text.map(parse::cpu_stat).unwrap_or_default();
                sample.cpu_usage_ns = stat.usage_ns.or(text.and_then(parse::number));
                if stat.usage_ns.is_some() {
                    sample.throttled_ns = stat.throttled_ns;
                }
                sample.cpu_usage_ns.is_some()
            }
            Kind::CpuStat => {
                sample.throttled_ns = text.and_then(|text| parse::cpu_stat(text).throttled_ns);
                sample.throttled_ns.is_some()
            }
            Kind::MemoryUsage => {
                sample.memory_bytes = text.and_then(parse::number);
                sample.memory_bytes.is_some()
            }
            Kind::MemoryStat => {
                let value = |name| text.and_then(|text| parse::memory_stat(text, name));
                sample.inactive_file_bytes = value("inactive_file");
                sample.active_file_bytes = value("active_file");
                // Before Linux 5.9 only file pages were counted, under the shorter name.
                sample.refaults =
                    value("workingset_refault_file").or_else(|| value("workingset_refault"));
                sample.set_working_set();
                sample.cache_bytes = text.and_then(parse::cache_bytes);
                let both = sample.memory_bytes.zip(sample.cache_bytes);
                sample.needed_bytes = both.map(|(all, cache)| all.saturating_sub(cache));
                // Cgroup v1 has it here. On v2 a page that was read back also keeps its place in swap.
                sample.swap_bytes = value("swap").or(self
                    .charged_swap_bytes
                    .map(|bytes| bytes.saturating_sub(value("swapcached").unwrap_or(0))));
                sample.inactive_file_bytes.is_some()
            }
            Kind::Swap => {
                self.charged_swap_bytes = text.and_then(parse::number);
                self.charged_swap_bytes.is_some()
            }
            Kind::PsiCpu => {
                sample.psi_cpu_some_us = text.and_then(parse::pressure_us);
                sample.psi_cpu_some_us.is_some()
            }
            Kind::IoStat => sample.set_io(text.and_then(parse::io_stat)),
            Kind::IoBytes => sample.set_io(text.and_then(v1_io)),
        }
    }

    /// Keeps only the first reason for each counter, so the list is bounded by the number of kinds.
    fn add_absence(&mut self, kind: Kind, reason: impl Into<String>) {
        if !self.absences.iter().any(|absence| absence.what == kind.what()) {
            self.absences.push(Absence::new(kind.what(), reason.into()));
        }
    }
}

/// A table of zeros may mean that the kernel does not count: see [`V1_IO_NOT_COUNTED`].
fn v1_io(text: &[u8]) -> Option<(u64, u64)> {
    parse::throttle_table(text).filter(|(read, write)| *read > 0 || *write > 0)
}

impl FileSample {
    /// The memory that the container cannot do without.
    pub fn needed_with_swap_bytes(&self) -> Option<u64> {
        Some(self.needed_bytes? + self.swap_bytes.unwrap_or(0))
    }

    fn set_working_set(&mut self) {
        let both = self.memory_bytes.zip(self.inactive_file_bytes);
        // The two values are read one after the other, so the difference could be negative.
        self.working_set_bytes = both.map(|(all, inactive)| all.saturating_sub(inactive));
    }

    fn set_io(&mut self, bytes: Option<(u64, u64)>) -> bool {
        (self.io_read_bytes, self.io_write_bytes) = bytes.unzip();
        bytes.is_some()
    }
}

// Notices that a cgroup has not run. Most of its counters then cannot have changed, and most cgroups of a
// node sleep most of the time.

/// `memory.stat` is read after so many omissions at the latest: the kernel also ages the pages of a sleeper.
const MAX_OMISSIONS: u32 = 5;
const MIN_LEAP_BYTES: u64 = 8 << 20;

/// A cgroup's counters at earlier reads.
#[derive(Debug, Default)]
pub(super) struct Activity {
    cpu_usage_ns: Option<u64>,
    /// Whether it has used no CPU between the last two samples.
    pub(super) is_idle: bool,
    /// CPU time and memory when `memory.stat` was last read.
    at_memory_stat: Option<(u64, u64)>,
    omissions: u32,
}

impl Activity {
    /// Takes the CPU time of each sample.
    pub(super) fn observe(&mut self, cpu_usage_ns: Option<u64>) {
        self.is_idle = cpu_usage_ns.is_some() && cpu_usage_ns == self.cpu_usage_ns;
        self.cpu_usage_ns = cpu_usage_ns;
    }

    /// Whether its memory has changed so much that `memory.stat` cannot wait for its turn.
    pub(super) fn has_leapt(&self, sample: &FileSample) -> bool {
        let both = self.at_memory_stat.zip(sample.memory_bytes);
        both.is_some_and(|((_, before), now)| {
            now.abs_diff(before) > MIN_LEAP_BYTES.max(before / 20)
        })
    }

    /// Whether `memory.stat` has to be read, now that it is due.
    pub(super) fn needs_memory_stat(&mut self, sample: &FileSample) -> bool {
        let present = self.cpu_usage_ns.zip(sample.memory_bytes);
        let is_same = present.is_some() && present == self.at_memory_stat;
        let can_omit =
            is_same && sample.working_set_bytes.is_some() && self.omissions < MAX_OMISSIONS;
        self.omissions = if can_omit { self.omissions + 1 } else { 0 };
        self.at_memory_stat = present;
        !can_omit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_stat_is_read_after_any_change_and_now_and_then_without_one() {
        let mut activity = Activity::default();
        let mut is_read = |cpu_ns, bytes| {
            activity.observe(cpu_ns);
            let (memory_bytes, working_set_bytes) = (Some(bytes), Some(1));
            let sample = FileSample { memory_bytes, working_set_bytes, ..FileSample::default() };
            activity.needs_memory_stat(&sample)
        };
        let asleep: Vec<_> = (0..13).filter(|_| is_read(Some(7), 100)).collect();
        assert_eq!(asleep, [0, 6, 12]);
        assert!(is_read(Some(8), 100) && is_read(Some(8), 99) && !is_read(Some(8), 99));
        assert!(is_read(None, 99) && is_read(None, 99));
    }
}
