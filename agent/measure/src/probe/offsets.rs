//! The kernel fields that each program reads, and the globals that receive their offsets
//! (agent-ebpf/src/offsets.rs).

use super::btf::{BtfError, KernelBtf};

/// A global of the object and its kernel field. Renamed fields have several names.
pub(super) type Field = (&'static str, &'static [&'static str]);

pub(super) const CGROUP: &[Field] = &[
    ("CSS_PARENT", &["cgroup_subsys_state.parent"]),
    ("CSS_CGROUP", &["cgroup_subsys_state.cgroup"]),
    ("CGROUP_KN", &["cgroup.kn"]),
    ("KN_ID", &["kernfs_node.id"]),
];

const TASK_CGROUP: &[Field] = &[
    ("TASK_GROUP", &["task_struct.sched_task_group"]),
    ("TASK_GROUP_CSS", &["task_group.css"]),
    ("TASK_CSET", &["task_struct.cgroups"]),
    ("CSET_CGROUP", &["css_set.dfl_cgrp"]),
    ("CGROUP_SELF", &["cgroup.self"]),
];

const SCHED: &[Field] = &[
    ("TASK_PID", &["task_struct.pid"]),
    ("TASK_STATE", &["task_struct.__state", "task_struct.state"]),
    ("TASK_SUM_EXEC", &["task_struct.se.sum_exec_runtime"]),
    ("TASK_RUN_DELAY", &["task_struct.sched_info.run_delay"]),
    ("TASK_PCOUNT", &["task_struct.sched_info.pcount"]),
    ("TASK_CPU", &["task_struct.thread_info.cpu", "task_struct.cpu"]),
];

const BLOCK: &[Field] = &[
    ("RQ_CMD_FLAGS", &["request.cmd_flags"]),
    ("RQ_DATA_LEN", &["request.__data_len"]),
    ("RQ_START_TIME", &["request.start_time_ns"]),
    ("RQ_BIO", &["request.bio"]),
    ("BIO_BLKG", &["bio.bi_blkg"]),
    ("BLKG_BLKCG", &["blkcg_gq.blkcg"]),
    ("BLKCG_CSS", &["blkcg.css"]),
    ("BIO_BDEV", &["bio.bi_bdev"]),
    ("BDEV_DISK", &["block_device.bd_disk"]),
    ("DISK_MAJOR", &["gendisk.major"]),
    ("DISK_MINOR", &["gendisk.first_minor"]),
    ("TASK_FLAGS", &["task_struct.flags"]),
    ("TASK_TGID", &["task_struct.tgid"]),
    ("MAPPING_HOST", &["address_space.host"]),
    ("INODE_NUMBER", &["inode.i_ino"]),
    ("INODE_SIZE", &["inode.i_size"]),
    ("FILE_INODE", &["file.f_inode"]),
    ("INODE_SB", &["inode.i_sb"]),
    ("SB_DEV", &["super_block.s_dev"]),
];

/// `sched_switch` passes preempt, prev and next, and since Linux 5.18 also prev_state.
const ARGUMENTS_WITH_PREV_STATE: usize = 4;

/// Names and values of globals.
pub(crate) type Offsets = Vec<(&'static str, u32)>;

/// The offsets for `sched_switch`.
pub(crate) fn sched(btf: &KernelBtf) -> Result<Offsets, BtfError> {
    let mut offsets = resolve(btf, &[CGROUP, TASK_CGROUP, SCHED])?;
    let arguments = btf.tracepoint_arguments("sched_switch")?;
    offsets.push(("HAS_PREV_STATE", u32::from(arguments >= ARGUMENTS_WITH_PREV_STATE)));
    Ok(offsets)
}

/// The offsets for the programs of block I/O and fsync. `agent_pid`: 0 if unknown.
pub(crate) fn block(btf: &KernelBtf, agent_pid: u32) -> Result<Offsets, BtfError> {
    let mut offsets = resolve(btf, &[CGROUP, TASK_CGROUP, BLOCK])?;
    offsets.extend([
        ("DISK_SEQUENCE", btf.offset("gendisk.diskseq").unwrap_or(0)),
        ("AGENT_PID", agent_pid),
    ]);
    Ok(offsets)
}

pub(super) fn resolve(btf: &KernelBtf, tables: &[&[Field]]) -> Result<Offsets, BtfError> {
    let fields = tables.iter().copied().flatten();
    fields.map(|(global, names)| Ok((*global, btf.first_offset(names)?))).collect()
}
