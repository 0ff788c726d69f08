//! What a confined task can't do, whoever it runs as: get new privileges, use capabilities, or make the
//! system calls that Docker forbids in containers by default.
//!
//! These are the calls that change the kernel, the clock or mounts, or make namespaces
//! (`profiles/seccomp/default.json` in Docker's sources). Unlike Docker, it allows those that only choose
//! the memory of a process's own, because MPI and databases make them. Programs of 32 bits don't run.

use libc::c_long;
use nix::{errno::Errno, sys::prctl::set_no_new_privs};
use seccompiler::{
    BackendError, BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition,
    SeccompFilter, SeccompRule, apply_filter, sock_filter,
};
use std::{collections::BTreeMap, env::consts::ARCH, sync::LazyLock};

/// More capabilities than any kernel has; it refuses the first number that it does not know.
const MAX_CAPABILITIES: c_long = 64;
/// Flags of clone(2) that make namespaces.
const NAMESPACES: u64 = (libc::CLONE_NEWNS
    | libc::CLONE_NEWCGROUP
    | libc::CLONE_NEWUTS
    | libc::CLONE_NEWIPC
    | libc::CLONE_NEWUSER
    | libc::CLONE_NEWPID
    | libc::CLONE_NEWNET) as u64;

/// What personality(2) may be asked for: to tell the current one, Linux' own, and its versions for 32
/// bits and with an old number.
const PERSONALITIES: [u64; 5] = [0, 0x8, 0x2_0000, 0x2_0008, 0xffff_ffff];
/// Calls of the x32 kind have this bit in their numbers, and no filter here knows those.
const X32: u32 = 0x4000_0000;
/// Version 3 of the kernel's capability sets (capget(2)), which are three, of two words each.
const SETS: u32 = 0x2008_0522;

const FORBIDDEN: &[c_long] = &[
    libc::SYS_acct,
    libc::SYS_add_key,
    libc::SYS_bpf,
    libc::SYS_clock_settime,
    libc::SYS_delete_module,
    libc::SYS_fanotify_init,
    libc::SYS_finit_module,
    libc::SYS_fsconfig,
    libc::SYS_fsmount,
    libc::SYS_fsopen,
    libc::SYS_fspick,
    libc::SYS_init_module,
    libc::SYS_io_uring_enter,
    libc::SYS_io_uring_register,
    libc::SYS_io_uring_setup,
    libc::SYS_kcmp,
    libc::SYS_kexec_file_load,
    libc::SYS_kexec_load,
    libc::SYS_keyctl,
    libc::SYS_migrate_pages,
    libc::SYS_mount,
    libc::SYS_mount_setattr,
    libc::SYS_move_mount,
    libc::SYS_move_pages,
    libc::SYS_open_by_handle_at,
    libc::SYS_open_tree,
    libc::SYS_perf_event_open,
    libc::SYS_pidfd_getfd,
    libc::SYS_pivot_root,
    libc::SYS_process_madvise,
    libc::SYS_quotactl,
    libc::SYS_quotactl_fd,
    libc::SYS_reboot,
    libc::SYS_request_key,
    libc::SYS_setdomainname,
    libc::SYS_sethostname,
    libc::SYS_setns,
    libc::SYS_settimeofday,
    libc::SYS_swapoff,
    libc::SYS_swapon,
    libc::SYS_syslog,
    libc::SYS_umount2,
    libc::SYS_unshare,
    libc::SYS_userfaultfd,
    libc::SYS_vhangup,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_ioperm,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_iopl,
];

/// The filter, compiled before the fork.
pub(super) struct Confinement {
    /// Most calls fail with EPERM, as without the privilege.
    forbidden: BpfProgram,
    /// Its flags can't be examined. ENOSYS makes libraries use clone(2) instead.
    unknown: BpfProgram,
}

impl Confinement {
    /// Compiles it once for this process and those that it forks.
    pub(super) fn get() -> Result<&'static Self, String> {
        static COMPILED: LazyLock<Result<Confinement, String>> = LazyLock::new(Confinement::new);
        COMPILED.as_ref().map_err(Clone::clone)
    }

    fn new() -> Result<Self, String> {
        let rules = rules().map_err(|error| failed(&error))?;
        Ok(Self {
            forbidden: compile(rules, Errno::EPERM)?,
            unknown: compile(BTreeMap::from([(libc::SYS_clone3, Vec::new())]), Errno::ENOSYS)?,
        })
    }

    /// Before the process becomes the task's user, who may not do this.
    pub(super) fn drop_capabilities() -> Result<(), Errno> {
        for capability in 0..MAX_CAPABILITIES {
            // SAFETY: prctl with these arguments changes only this process.
            let dropped = unsafe { libc::prctl(libc::PR_CAPBSET_DROP, capability, 0, 0, 0) };
            match Errno::result(dropped) {
                // No such capability: these were all.
                Err(Errno::EINVAL) => break,
                // Without root there are none to drop.
                Err(Errno::EPERM) if !nix::unistd::geteuid().is_root() => break,
                done => _ = done?,
            }
        }
        Ok(())
    }

    /// The last step before the task's program, or before its files are fetched.
    pub(super) fn enter(&self) -> Result<(), String> {
        set_no_new_privs().map_err(|errno| format!("cannot give up new privileges: {errno}"))?;
        empty_capabilities().map_err(|errno| format!("cannot give up capabilities: {errno}"))?;
        #[cfg(target_arch = "x86_64")]
        apply_filter(&without_x32()).map_err(|error| failed(&error))?;
        apply_filter(&self.forbidden).map_err(|error| failed(&error))?;
        apply_filter(&self.unknown).map_err(|error| failed(&error))
    }
}

fn failed(error: &dyn std::fmt::Display) -> String {
    format!("cannot confine the task: {error}")
}

/// Root keeps its own until it executes a program, and what an agent without root was given goes on to
/// all its programs.
fn empty_capabilities() -> Result<(), Errno> {
    let (header, none) = ([SETS, 0], [0_u32; 6]);
    // SAFETY: both point to as many words as the kernel reads.
    let emptied = unsafe { libc::syscall(libc::SYS_capset, header.as_ptr(), none.as_ptr()) };
    Errno::result(emptied).map(drop)
}

/// The calls that fail, each with the arguments for which it does; none: for all.
fn rules() -> Result<BTreeMap<c_long, Vec<SeccompRule>>, BackendError> {
    let first_is = |op, value| SeccompCondition::new(0, SeccompCmpArgLen::Qword, op, value);
    let namespaces = (0..u64::BITS).map(|bit| 1 << bit).filter(|flag| NAMESPACES & flag != 0);
    let makes_namespace =
        |flag| SeccompRule::new(vec![first_is(SeccompCmpOp::MaskedEq(flag), flag)?]);
    let clone = namespaces.map(makes_namespace).collect::<Result<_, _>>()?;
    let others = PERSONALITIES
        .map(|value| SeccompCondition::new(0, SeccompCmpArgLen::Dword, SeccompCmpOp::Ne, value));
    let personality = SeccompRule::new(others.into_iter().collect::<Result<_, _>>()?)?;
    // To the machine that this one runs on.
    let family = SeccompCmpArgLen::Dword;
    let vsock = SeccompCondition::new(0, family, SeccompCmpOp::Eq, libc::AF_VSOCK as u64)?;
    let some = [
        (libc::SYS_clone, clone),
        (libc::SYS_personality, vec![personality]),
        (libc::SYS_socket, vec![SeccompRule::new(vec![vsock])?]),
    ];
    Ok(FORBIDDEN.iter().map(|call| (*call, Vec::new())).chain(some).collect())
}

/// Such calls do not exist on most kernels.
#[cfg(target_arch = "x86_64")]
fn without_x32() -> [sock_filter; 4] {
    let step = |code: u32, jt, jf, k| sock_filter { code: code as u16, jt, jf, k };
    [
        // The call's number is the first word.
        step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0, 0),
        step(libc::BPF_JMP | libc::BPF_JGE | libc::BPF_K, 0, 1, X32),
        step(libc::BPF_RET | libc::BPF_K, 0, 0, libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32),
        step(libc::BPF_RET | libc::BPF_K, 0, 0, libc::SECCOMP_RET_ALLOW),
    ]
}

fn compile(rules: BTreeMap<c_long, Vec<SeccompRule>>, answer: Errno) -> Result<BpfProgram, String> {
    let architecture = ARCH.try_into().map_err(|error| failed(&error))?;
    let answer = SeccompAction::Errno(answer as u32);
    let filter = SeccompFilter::new(rules, SeccompAction::Allow, answer, architecture);
    let program: Result<BpfProgram, _> = filter.map_err(|error| failed(&error))?.try_into();
    program.map_err(|error| failed(&error))
}
