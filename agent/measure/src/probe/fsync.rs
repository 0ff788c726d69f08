//! Attaches the programs that time fsync to the file systems that have tracepoints at its start and end.

use std::fs;

use aya::{Ebpf, programs::RawTracePoint};

use super::{error::LoadError, object::from_program};

const EXIT: &str = "fsync_exit";

struct FileSystem {
    /// The types that mountinfo shows for it.
    types: &'static [&'static str],
    enter: &'static str,
    exit: &'static str,
    enter_program: &'static str,
}

const FILE_SYSTEMS: [FileSystem; 2] = [
    FileSystem {
        types: &["ext4", "ext3", "ext2"],
        enter: "ext4_sync_file_enter",
        exit: "ext4_sync_file_exit",
        enter_program: "fsync_enter_file",
    },
    FileSystem {
        types: &["btrfs"],
        enter: "btrfs_sync_file_enter",
        exit: "btrfs_sync_file_exit",
        enter_program: "fsync_enter",
    },
];

/// Local file systems that servers keep data on.
const DATA_TYPES: [&str; 6] = ["ext4", "ext3", "btrfs", "xfs", "zfs", "f2fs"];

/// Attaches the programs. Returns the types of file system that are timed. One whose module is not loaded
/// has no tracepoints.
pub(super) fn start(ebpf: &mut Ebpf) -> Result<Vec<&'static str>, LoadError> {
    program(ebpf, EXIT)?.load().map_err(from_program)?;
    let mut timed = Vec::new();
    for system in &FILE_SYSTEMS {
        if program(ebpf, EXIT)?.attach(system.exit).is_ok() {
            let enter = program(ebpf, system.enter_program)?;
            enter.load().map_err(from_program)?;
            enter.attach(system.enter).map_err(from_program)?;
            timed.extend(system.types);
        }
    }
    Ok(timed)
}

/// The mounted file systems on which an agent could not time fsync. It loads nothing, and needs no rights.
#[must_use]
pub fn untimed_file_systems() -> Vec<&'static str> {
    let mut untimed = mounted_except(FILE_SYSTEMS[0].types);
    // ext4 always has its tracepoints. The kernel's symbols say whether others do, but are slow to read.
    if !untimed.is_empty() {
        let symbols = fs::read_to_string("/proc/kallsyms").unwrap_or_default();
        for system in FILE_SYSTEMS.iter().filter(|system| symbols.contains(system.exit)) {
            untimed.retain(|kind| !system.types.contains(kind));
        }
    }
    untimed
}

/// Why fsync is not timed on some mounted file systems. `None`: it is.
pub(super) fn why_incomplete(timed: &[&str]) -> Option<String> {
    let untimed = mounted_except(timed).join(" and ");
    (!untimed.is_empty()).then(|| {
        format!(
            "not on {untimed}, where this kernel has no tracepoint at the end of fsync; \
             its writes and flushes still count as block latency"
        )
    })
}

fn mounted_except(timed: &[&str]) -> Vec<&'static str> {
    data_types(&fs::read_to_string("/proc/mounts").unwrap_or_default(), timed)
}

fn data_types(mounts: &str, except: &[&str]) -> Vec<&'static str> {
    let is_mounted = |kind: &&str| mounts.lines().any(|line| line.split(' ').nth(2) == Some(kind));
    DATA_TYPES.into_iter().filter(|kind| !except.contains(kind)).filter(is_mounted).collect()
}

fn program<'a>(ebpf: &'a mut Ebpf, name: &str) -> Result<&'a mut RawTracePoint, LoadError> {
    let program = ebpf.program_mut(name).and_then(|program| program.try_into().ok());
    program.ok_or_else(|| LoadError::Missing { name: name.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_mounted_file_systems_are_missed() {
        let mounts =
            "/dev/sda1 / ext4 rw 0 0\n/dev/sdb /data xfs rw 0 0\ntmpfs /run tmpfs rw 0 0\n";
        assert_eq!(data_types(mounts, &["ext4"]), ["xfs"]);
        assert!(data_types(mounts, &["ext4", "xfs"]).is_empty());
    }
}
