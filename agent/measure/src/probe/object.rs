//! Loads the kernel programs, which `cargo xtask build-ebpf` built into a committed object.

use std::{io, os::fd::OwnedFd};

use aya::{
    Btf, Ebpf, EbpfError, EbpfLoader,
    maps::Map,
    programs::{BtfTracePoint, Program, ProgramError},
    sys::{Stats, enable_stats},
};
use headroom_agent_ebpf::io_row::ROWS_PER_ACCOUNT;
use nix::sys::mman::ProtFlags;

use super::{error::LoadError, mapped::Mapped, offsets::Offsets};

pub(super) static OBJECT: &[u8] =
    aya::include_bytes_aligned!("../../../../agent-ebpf/prebuilt/headroom.bpf.o");

/// Number of lines of the verifier's log to include in an error. The last ones contain the reason.
const VERIFIER_LINES: usize = 4;

/// The parent cgroups of this agent and its predecessors that have an I/O class.
const MAX_PARENT_CGROUPS: u32 = 64;

/// Sizes of the maps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Size {
    pub(crate) cpus: usize,
    pub(crate) slots: usize,
    /// Rows for threads.
    pub(crate) tasks: u32,
}

/// Values that the programs receive before they are loaded.
pub(crate) struct Settings {
    pub(crate) offsets: Offsets,

    pub(crate) sched: Option<Size>,
    pub(crate) block: Option<Size>,
}

/// Creates the maps. No program is loaded yet. Maps of unused programs have one row.
pub(crate) fn open(settings: &Settings) -> Result<Ebpf, LoadError> {
    let mut loader = EbpfLoader::new();
    // The object has no CO-RE relocations, and the kernel's BTF is large.
    loader.btf(None);
    for (name, value) in &settings.offsets {
        loader.override_global(name, value, true);
    }

    if let Some(size) = &settings.sched {
        loader.override_global("TASK_ROWS", &size.tasks, true);
        loader.map_max_entries("SCHED_ROWS", (size.cpus * size.slots) as u32);
        loader.map_max_entries("SCHED_MEMBERS", size.slots as u32 + MAX_PARENT_CGROUPS);
        loader.map_max_entries("CPUS", size.cpus as u32);
        loader.map_max_entries("ALARMS", size.cpus as u32);
        loader.map_max_entries("TASKS", size.tasks);
    }
    if let Some(size) = settings.block {
        loader.map_max_entries("IO_ROWS", size.slots as u32 * ROWS_PER_ACCOUNT);
        // Two keys for each account, and for each parent cgroup of the agent.
        loader.map_max_entries("IO_PAYERS", 2 * (size.slots as u32 + MAX_PARENT_CGROUPS));
    }
    loader.load(OBJECT).map_err(from_object)
}

/// Loads a program and attaches it to its tracepoint. Dropping `ebpf` detaches it.
pub(crate) fn attach(
    ebpf: &mut Ebpf,
    name: &str,
    tracepoint: &str,
    btf: &Btf,
) -> Result<(), LoadError> {
    let program = program(ebpf, name)?;
    program.load(tracepoint, btf).map_err(from_program)?;
    program.attach().map_err(from_program)?;
    Ok(())
}

/// The kernel's BTF in aya's format, which provides the type IDs of tracepoints. It is large, so
/// drop it soon.
pub(crate) fn tracepoints() -> Result<Btf, LoadError> {
    Btf::from_sys_fs().map_err(|error| LoadError::Object(EbpfError::BtfError(error)))
}

/// Run time of a program since it was loaded. It counts only while a `ProgramTiming` exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ProgramCost {
    pub name: &'static str,
    /// Total run time.
    pub run_ns: u64,
    /// Number of runs.
    pub runs: u64,
}

/// The run time of a loaded program.
pub(crate) fn cost(ebpf: &Ebpf, name: &'static str) -> Option<ProgramCost> {
    let Some(Program::BtfTracePoint(program)) = ebpf.program(name) else { return None };
    let info = program.info().ok()?;
    Some(ProgramCost { name, run_ns: info.run_time().as_nanos() as u64, runs: info.run_count() })
}

/// While this exists, the kernel measures the run time of all eBPF programs.
pub(super) struct ProgramTiming {
    _switch: OwnedFd,
}

impl ProgramTiming {
    pub(crate) fn start() -> Result<Self, LoadError> {
        let switch = enable_stats(Stats::RunTime);
        let switch = switch.map_err(|error| from_program(ProgramError::SyscallError(error)))?;
        Ok(Self { _switch: switch })
    }
}

/// Finds a program in the object.
pub(crate) fn program<'a>(
    ebpf: &'a mut Ebpf,
    name: &str,
) -> Result<&'a mut BtfTracePoint, LoadError> {
    let missing = || LoadError::Missing { name: name.to_owned() };
    let program = ebpf.program_mut(name).ok_or_else(missing)?;
    program.try_into().map_err(|_: ProgramError| missing())
}

/// Takes a map out of the object.
pub(crate) fn take_map<M: TryFrom<Map>>(ebpf: &mut Ebpf, name: &str) -> Result<M, LoadError> {
    let map = ebpf.take_map(name).and_then(|map| map.try_into().ok());
    map.ok_or_else(|| LoadError::Missing { name: name.to_owned() })
}

/// Maps the rows of an array map into memory.
///
/// # Safety
/// The map's values must be of type `T`.
pub(crate) unsafe fn map<T: Copy>(
    ebpf: &Ebpf,
    name: &'static str,
    entries: usize,
) -> Result<Mapped<T>, LoadError> {
    // SAFETY: guaranteed by the caller.
    unsafe { map_with(ebpf, name, entries, ProtFlags::PROT_READ) }
}

/// As [`map`], with further rights.
///
/// # Safety
/// The map's values must be of type `T`.
pub(crate) unsafe fn map_with<T: Copy>(
    ebpf: &Ebpf,
    name: &'static str,
    entries: usize,
    protection: ProtFlags,
) -> Result<Mapped<T>, LoadError> {
    let Some(Map::Array(data)) = ebpf.map(name) else {
        return Err(LoadError::Missing { name: name.to_owned() });
    };
    // SAFETY: guaranteed by the caller.
    let mapped = unsafe { Mapped::with_protection(data.fd(), entries, protection) };
    mapped.map_err(|source| LoadError::Mapping { name, source })
}

pub(crate) fn from_program(error: ProgramError) -> LoadError {
    match error {
        ProgramError::LoadError { io_error, verifier_log } => {
            let log = verifier_log.to_string();
            // If the log is empty, the kernel stopped before the verifier.
            if log.is_empty() && io_error.kind() == io::ErrorKind::PermissionDenied {
                return LoadError::NotPermitted;
            }
            LoadError::Refused { cause: io_error, log: last_lines(&log) }
        }
        ProgramError::SyscallError(error)
            if error.io_error.kind() == io::ErrorKind::PermissionDenied =>
        {
            LoadError::NotPermitted
        }
        other => LoadError::Program(other),
    }
}

pub(super) fn from_object(error: EbpfError) -> LoadError {
    let mut source: Option<&(dyn std::error::Error + 'static)> = Some(&error);
    while let Some(cause) = source {
        let io = cause.downcast_ref::<io::Error>();
        if io.is_some_and(|io| io.kind() == io::ErrorKind::PermissionDenied) {
            return LoadError::NotPermitted;
        }
        source = cause.source();
    }
    LoadError::Object(error)
}

/// The last meaningful lines of a verifier log, joined into one.
fn last_lines(log: &str) -> String {
    let reported = |line: &&str| !line.is_empty() && !line.starts_with("processed ");
    let mut lines: Vec<&str> = log.lines().map(str::trim).filter(reported).collect();
    lines.split_off(lines.len().saturating_sub(VERIFIER_LINES)).join(" | ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_quotes_the_end_of_the_verifier_log() {
        let log = "0: R1=ctx()\n1: r0 = 1\n2: exit\n\na\nb\nR0 invalid mem access 'scalar'\nprocessed 4 insns\n";
        assert_eq!(last_lines(log), "2: exit | a | b | R0 invalid mem access 'scalar'");
        assert_eq!(last_lines(""), "");
    }
}
