//! Offsets of the kernel fields that the programs read. The agent finds them in the running
//! kernel's BTF and sets them before it loads the programs. The verifier then treats them as
//! constants and checks each access against the real struct.
#![cfg(target_arch = "bpf")]

use aya_ebpf::Global;

/// Declares globals. The agent sets them by these names (agent/src/measure/probe/offsets.rs).
macro_rules! globals {
    ($($(#[$doc:meta])* $name:ident = $value:expr;)+) => {
        $($(#[$doc])* #[unsafe(no_mangle)] pub(crate) static $name: Global<u32> = Global::new($value);)+
    };
}

globals! {
    /// Rows per CPU, a power of two.
    SLOTS = headroom_agent_ebpf::DEFAULT_SLOTS;
    CPU_COUNT = 1;
    /// Rows of the map of threads, a power of two.
    TASK_ROWS = 1;
    /// 1 if `sched_switch` passes `prev_state` (Linux 5.18 and later).
    HAS_PREV_STATE = 0;
    /// 1 if the cpu controller is on cgroup v2, where a service may have a cgroup without that controller.
    IS_UNIFIED = 0;
    /// One of so many pages is sampled. A power of two.
    PAGE_STRIDE = 1;
    PAGE_SHIFT = 12;
    TASK_PID = 0;
    TASK_STATE = 0;
    TASK_SUM_EXEC = 0;
    TASK_RUN_DELAY = 0;
    TASK_PCOUNT = 0;
    TASK_GROUP = 0;
    TASK_CPU = 0;
    TASK_GROUP_CSS = 0;
    CSS_PARENT = 0;
    CSS_CGROUP = 0;
    CGROUP_KN = 0;
    KN_ID = 0;
    RQ_CMD_FLAGS = 0;
    RQ_DATA_LEN = 0;
    RQ_START_TIME = 0;
    RQ_BIO = 0;
    BIO_BLKG = 0;
    BLKG_BLKCG = 0;
    BLKCG_CSS = 0;
    BIO_BDEV = 0;
    BDEV_DISK = 0;
    DISK_MAJOR = 0;
    DISK_MINOR = 0;
    TASK_FLAGS = 0;
    TASK_TGID = 0;
    TASK_CSET = 0;
    CSET_CGROUP = 0;
    CGROUP_SELF = 0;
    FILE_INODE = 0;
    INODE_SB = 0;
    SB_DEV = 0;
    MAPPING_HOST = 0;
    INODE_NUMBER = 0;
    INODE_SIZE = 0;
    /// 0 before Linux 5.15.
    DISK_SEQUENCE = 0;
}
