//! Measures tasks inside the kernel, with eBPF programs. Detects what the running kernel supports,
//! loads the programs, and reads their counters through shared memory. Unavailable
//! signals become absences with a reason. Cgroup files are read elsewhere ([`crate::files`]).

pub mod btf;
pub mod cost;
mod device_io;
mod error;
mod filter;
mod fsync;
mod histogram;
mod interrupt;
mod io;
mod listener;
mod mapped;
mod members;
mod mode;
mod mover;
mod network;
mod object;
mod offsets;
mod pacing;
mod page_reads;
mod ports;
mod sched;
mod sockets;
#[cfg(test)]
mod tests;
mod workload;

use std::{fs, path::Path};

use aya::Ebpf;
use btf::{KERNEL_BTF, KernelBtf};
pub use device_io::DeviceIo;
pub use error::LoadError;
pub use fsync::untimed_file_systems;
use headroom_agent_ebpf::MAX_TASK_ROWS;
pub use headroom_agent_ebpf::{
    DEFAULT_SLOTS, Preemptor, SchedClass,
    io_row::{IoClass, IoKind},
};
pub use headroom_linux::block::Device;
pub use histogram::WaitHistogram;
use interrupt::Interrupters;
pub use io::{AccountId, CgroupInodes, IoProbe, IoTotals};
pub use mode::{CgroupLayout, MeasurementMode};
use mover::Mover;
use object::{Settings, Size};
pub use page_reads::SIGNAL_PAGE_READS;
pub use sched::{NetworkBytes, RunTimes, SchedCounters, SchedHealth, SchedKey};
pub use sockets::{SIGNAL_NETWORK, SIGNAL_PACING};
pub use {filter::FilterPrograms, pacing::Pacing, ports::PortPrograms};

/// Maximum number of rows in a map.
pub const MAX_SLOTS: u32 = 1 << 16;

/// The names of signals in reports.
pub const SIGNAL_SCHED: &str = "run-queue wait";
pub const SIGNAL_INTERRUPT: &str = "interrupting lent threads";
pub const SIGNAL_MOVE: &str = "moving threads away from busy CPUs";
pub const SIGNAL_BLOCK: &str = "block latency";
pub const SIGNAL_FSYNC: &str = "fsync time";

/// The list of CPUs. A CPU that is added later is measured only after a restart.
const CPUS_PRESENT: &str = "/sys/devices/system/cpu/present";
/// The kernel's highest PID.
const PID_MAX: &str = "/proc/sys/kernel/pid_max";
/// Maximum number of CPUs.
const MAX_CPUS: usize = 8192;

/// What to measure.
#[derive(Clone, Debug)]
pub struct ProbeConfig {
    /// Number of tasks and owners that are counted at the same time. It is rounded up to a power of
    /// two.
    pub slots: u32,
    /// Inode number of the parent cgroup of guaranteed containers.
    pub guaranteed_parent_inode: Option<u64>,
    /// Inode number of the parent cgroup of containers on lent resources.
    pub revocable_parent_inode: Option<u64>,
    /// The layout of cgroups, which determines the mode.
    pub layout: CgroupLayout,
    /// Whether to measure scheduling.
    pub sched: bool,
    /// Whether to measure block I/O and fsync.
    pub block: bool,
    /// Whether to sample which pages of files owners read.
    pub page_reads: bool,
    /// Whether to interrupt lent threads that displace guaranteed ones, and to move guaranteed ones
    /// to the CPUs of lent ones.
    pub interrupt: bool,
}

impl Default for ProbeConfig {
    fn default() -> Self {
        Self {
            slots: DEFAULT_SLOTS,
            guaranteed_parent_inode: None,
            revocable_parent_inode: None,
            layout: CgroupLayout::Legacy,
            sched: true,
            block: true,
            page_reads: false,
            interrupt: true,
        }
    }
}

/// A signal that this node cannot provide, with the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Absence {
    pub signal: &'static str,
    /// Why, and if possible how to make it available.
    pub reason: String,
}

/// The loaded programs and their counters. Dropping this removes the programs from the kernel.
pub struct Probe {
    sched: Option<sched::Sched>,
    io: Option<IoProbe>,
    interrupters: Option<Interrupters>,
    mover: Option<Mover>,
    /// Until the guard takes it.
    pacing: Option<Pacing>,
    absences: Vec<Absence>,
    layout: CgroupLayout,
    ebpf: Option<Ebpf>,
    page_reads: Option<page_reads::PageReads>,
}

impl Probe {
    /// Loads the programs that this kernel supports. This never fails: see [`Self::absences`].
    pub fn load(config: &ProbeConfig) -> Self {
        return_freed_memory();
        let mut probe = Self {
            sched: None,
            io: None,
            interrupters: None,
            mover: None,
            pacing: None,
            absences: Vec::new(),
            layout: config.layout,
            ebpf: None,
            page_reads: None,
        };
        let settings = probe.prepare(config);
        if let Some(settings) = settings {
            probe.start(&settings, config);
        }
        trim_memory();
        probe
    }

    /// Determines the offsets of kernel fields, and which programs to load.
    fn prepare(&mut self, config: &ProbeConfig) -> Option<Settings> {
        let wanted = [(SIGNAL_SCHED, config.sched), (SIGNAL_BLOCK, config.block)];
        for (signal, _) in wanted.iter().filter(|(_, wanted)| !wanted) {
            self.add_absence(signal, "disabled in the configuration");
        }
        if !config.sched && !config.block {
            return None;
        }
        let ready = KernelBtf::read(Path::new(KERNEL_BTF))
            .map_err(|error| format!("{error}; eBPF programs need a kernel with BTF"))
            .and_then(|btf| Ok((btf, cpus_present()?)));
        let (btf, cpus) = match ready {
            Ok(ready) => ready,
            Err(reason) => {
                for (signal, _) in wanted.iter().filter(|(_, wanted)| *wanted) {
                    self.add_absence(signal, &reason);
                }
                return None;
            }
        };
        let slots = config.slots.clamp(2, MAX_SLOTS).next_power_of_two();
        let size = Size { cpus, slots: slots as usize, tasks: task_rows() };
        let mut settings = Settings {
            offsets: vec![
                ("SLOTS", slots),
                ("CPU_COUNT", cpus as u32),
                ("IS_UNIFIED", u32::from(config.layout == CgroupLayout::Unified)),
            ],
            sched: None,
            block: None,
        };
        if config.sched {
            settings.sched = self.resolve(SIGNAL_SCHED, offsets::sched(&btf), &mut settings, size);
            self.prepare_sockets(&btf, &mut settings);
        }
        if config.block {
            let found = offsets::block(&btf, host_pid());
            settings.offsets.extend(page_reads::globals());
            settings.block = self.resolve(SIGNAL_BLOCK, found, &mut settings, size);
        }
        (settings.sched.is_some() || settings.block.is_some()).then_some(settings)
    }

    /// Adds the offsets for a program to `settings`, or an absence if a field is missing.
    fn resolve(
        &mut self,
        signal: &'static str,
        found: Result<offsets::Offsets, btf::BtfError>,
        settings: &mut Settings,
        size: Size,
    ) -> Option<Size> {
        match found {
            Ok(offsets) => {
                settings.offsets.extend(offsets);
                Some(size)
            }
            Err(error) => {
                self.add_absence(signal, &error.to_string());
                None
            }
        }
    }

    /// Loads and attaches each program independently.
    fn start(&mut self, settings: &Settings, config: &ProbeConfig) {
        let opened = object::open(settings).and_then(|ebpf| Ok((ebpf, object::tracepoints()?)));
        let (mut ebpf, btf) = match opened {
            Ok(opened) => opened,
            Err(error) => {
                let reason = error.to_string();
                for (signal, size) in
                    [(SIGNAL_SCHED, settings.sched), (SIGNAL_BLOCK, settings.block)]
                {
                    if size.is_some() {
                        self.add_absence(signal, &reason);
                    }
                }
                return;
            }
        };
        if let Some(size) = settings.sched {
            let started = object::attach(&mut ebpf, sched::PROGRAM, sched::TRACEPOINT, &btf);
            if config.interrupt {
                let interrupters = Interrupters::start(&mut ebpf, size.cpus);
                self.interrupters = self.ok_or_absence(SIGNAL_INTERRUPT, interrupters);
                let mover = Mover::start(&mut ebpf, &btf, size.cpus);
                self.mover = self.ok_or_absence(SIGNAL_MOVE, mover);
            }
            let started = started.and_then(|()| sched::Sched::open(&mut ebpf, size));
            self.sched = self.ok_or_absence(SIGNAL_SCHED, started);
            for (parent, class) in [
                (config.guaranteed_parent_inode, SchedClass::Guaranteed),
                (config.revocable_parent_inode, SchedClass::Lent),
            ] {
                self.sched.iter_mut().zip(parent).for_each(|(sched, it)| sched.classify(it, class));
            }
            self.start_sockets(&mut ebpf, &btf);
        }
        if let Some(size) = settings.block {
            self.start_io(&mut ebpf, &btf, size);
            if config.page_reads && self.io.is_some() {
                self.start_page_reads(&mut ebpf, &btf);
            }
        }
        self.ebpf = Some(ebpf);
    }

    fn start_io(&mut self, ebpf: &mut Ebpf, btf: &aya::Btf, size: Size) {
        let started = IoProbe::start(ebpf, btf, size.slots);
        let Some(mut io) = self.ok_or_absence(SIGNAL_BLOCK, started) else { return };
        if let Some(timed) = self.ok_or_absence(SIGNAL_FSYNC, fsync::start(ebpf)) {
            io.has_fsync = !timed.is_empty();
            if let Some(reason) = fsync::why_incomplete(&timed) {
                self.add_absence(SIGNAL_FSYNC, &reason);
            }
        }
        io.follow_paths();
        self.io = Some(io);
    }

    fn ok_or_absence<T>(
        &mut self,
        signal: &'static str,
        started: Result<T, LoadError>,
    ) -> Option<T> {
        started.map_err(|error| self.add_absence(signal, &error.to_string())).ok()
    }

    fn add_absence(&mut self, signal: &'static str, reason: &str) {
        self.absences.push(Absence { signal, reason: reason.to_owned() });
        if signal == SIGNAL_BLOCK {
            self.add_absence(SIGNAL_FSYNC, reason);
        } else if signal == SIGNAL_SCHED {
            self.lose_network_bytes(reason);
        }
    }

    /// Says whether lent work runs. Only then are guaranteed threads moved to its CPUs.
    pub fn set_lending(&mut self, on: bool) {
        let (Some(mover), Some(ebpf)) = (&mut self.mover, &mut self.ebpf) else { return };
        if let Err(error) = mover.search(ebpf, on) {
            tracing::warn!("cannot switch {SIGNAL_MOVE}: {error}");
        }
    }

    /// Moves no more threads. To be called before the agent ends: see [`Mover::stop`].
    pub fn stop_moving(&mut self) {
        self.set_lending(false);
        if let Some(mover) = self.mover.take() {
            mover.stop();
        }
    }

    /// How often a lent thread was interrupted.
    #[cfg(test)]
    fn interrupts(&self) -> u64 {
        self.interrupters.as_ref().map_or(0, Interrupters::interrupts)
    }

    /// How many threads were moved.
    #[cfg(test)]
    fn moves(&self) -> u64 {
        self.mover.as_ref().map_or(0, Mover::moves)
    }

    /// The threads that are noted as waiting, by CPU.
    #[cfg(test)]
    fn waiting(&self) -> Vec<u32> {
        self.sched.as_ref().map_or_else(Vec::new, sched::Sched::waiting)
    }

    /// The counters of block I/O and fsync. `None` if the signal is absent.
    pub fn io(&self) -> Option<&IoProbe> {
        self.io.as_ref()
    }

    /// As [`Self::io`], to open and close accounts.
    pub fn io_mut(&mut self) -> Option<&mut IoProbe> {
        self.io.as_mut()
    }

    /// The signals that this node cannot provide.
    pub fn absences(&self) -> &[Absence] {
        &self.absences
    }

    /// The mode of this node.
    pub fn mode(&self) -> MeasurementMode {
        MeasurementMode::of(self.sched.is_some(), self.layout)
    }
}

/// Number of rows for CPUs: the highest CPU number plus one.
fn cpus_present() -> Result<usize, String> {
    let list =
        fs::read_to_string(CPUS_PRESENT).map_err(|error| format!("{CPUS_PRESENT}: {error}"))?;
    let last = list.trim().rsplit([',', '-']).next().and_then(|last| last.parse::<usize>().ok());
    match last {
        Some(last) if last < MAX_CPUS => Ok(last + 1),
        _ => Err(format!("{CPUS_PRESENT}: expected a list of CPUs, got {:?}", list.trim())),
    }
}

/// The PID by which the programs know this process. 0: it is in a PID namespace of its own.
fn host_pid() -> u32 {
    let namespace = fs::read_link("/proc/self/ns/pid").unwrap_or_default();
    if namespace.as_os_str() == mover::FIRST_PID_NAMESPACE { std::process::id() } else { 0 }
}

/// Number of rows for threads: one for each possible PID, up to the limit.
fn task_rows() -> u32 {
    let limit = fs::read_to_string(PID_MAX).ok().and_then(|text| text.trim().parse::<u32>().ok());
    limit.unwrap_or(MAX_TASK_ROWS).clamp(1, MAX_TASK_ROWS).next_power_of_two()
}

/// The allocator returns free memory at the end of the heap above this size. This is glibc's
/// default.
#[cfg(target_env = "gnu")]
const KEPT_FREE_BYTES: libc::c_int = 128 << 10;

/// Fixes the allocator's threshold for returning memory to the kernel. Otherwise glibc raises it
/// after the first large allocation, and the kernel's BTF, which is read only once, would occupy 10
/// MB forever.
fn return_freed_memory() {
    #[cfg(target_env = "gnu")]
    // SAFETY: sets a number inside the allocator.
    unsafe {
        libc::mallopt(libc::M_TRIM_THRESHOLD, KEPT_FREE_BYTES);
    }
}

/// Returns free memory between allocations to the kernel.
fn trim_memory() {
    #[cfg(target_env = "gnu")]
    // SAFETY: the function has no preconditions.
    unsafe {
        libc::malloc_trim(0);
    }
}
