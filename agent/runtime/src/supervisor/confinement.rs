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
use std::{
    collections::BTreeMap,
    env::consts::ARCH,
    sync::{
        LazyLock,
        atomic::{AtomicBool, Ordering},
    },
};

/// More capabilities than any kernel has; it refuses the first number that it does not know.
const MAX_CAPABILITIES: c_long = 64;
/// Flags of clone(2) that make namespaces. All are in the lower word.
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

const IS_EQUAL: u32 = libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K;
const IS_AT_LEAST: u32 = libc::BPF_JMP | libc::BPF_JGE | libc::BPF_K;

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

static HAS_DROPPED: AtomicBool = AtomicBool::new(false);

/// The filter, compiled before the fork. It is a single one, because the kernel takes long to install each.
pub(super) struct Confinement(BpfProgram);

impl Confinement {
    /// Compiles it once for this process and those that it forks.
    pub(super) fn get(denies_huge_pages: bool) -> Result<&'static Self, String> {
        static COMPILED: LazyLock<[Result<Confinement, String>; 2]> =
            LazyLock::new(|| [false, true].map(Confinement::new));
        COMPILED[usize::from(denies_huge_pages)].as_ref().map_err(Clone::clone)
    }

    fn new(denies_huge_pages: bool) -> Result<Self, String> {
        let mut rules = rules().map_err(|error| failed(&error))?;
        if denies_huge_pages {
            rules.extend(huge_page_rules().map_err(|error| failed(&error))?);
        }
        let architecture = ARCH.try_into().map_err(|error| failed(&error))?;
        let refusal = SeccompAction::Errno(Errno::EPERM as u32);
        let filter = SeccompFilter::new(rules, SeccompAction::Allow, refusal, architecture);
        let by_arguments: Result<BpfProgram, _> =
            filter.map_err(|error| failed(&error))?.try_into();
        let mut program = by_arguments.map_err(|error| failed(&error))?;
        // What these rules allow is then judged by its number.
        for (distance, instruction) in (0..).zip(program.iter_mut().rev()) {
            if *instruction == answer(libc::SECCOMP_RET_ALLOW) {
                *instruction = step(libc::BPF_JMP | libc::BPF_JA, [0, 0], distance);
            }
        }
        program.extend(by_number());
        Ok(Self(program))
    }

    /// Before the process becomes the task's user, who may not do this.
    pub(super) fn drop_capabilities() -> Result<(), Errno> {
        if HAS_DROPPED.load(Ordering::Relaxed) {
            return Ok(());
        }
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

    /// Does that once for all later children of this process, which keeps the capabilities that it has.
    pub(super) fn drop_capabilities_of_children() {
        HAS_DROPPED.store(Self::drop_capabilities().is_ok(), Ordering::Relaxed);
    }

    /// Leaves this process only pairs of connected sockets. It allocates.
    pub(super) fn forbid_sockets() -> Result<(), Errno> {
        let compile = || -> Result<BpfProgram, BackendError> {
            // A datagram socket can send to any address, and SOCK_RAW means the same for Unix sockets.
            let has_type = |kind: i32| {
                let is_it = SeccompCmpOp::MaskedEq(0xf);
                SeccompRule::new(vec![SeccompCondition::new(
                    1,
                    SeccompCmpArgLen::Dword,
                    is_it,
                    kind as u64,
                )?])
            };
            let pairs = vec![has_type(libc::SOCK_DGRAM)?, has_type(libc::SOCK_RAW)?];
            let always = [libc::SYS_socket, libc::SYS_connect, libc::SYS_io_uring_setup]
                .map(|call| (call, Vec::new()));
            let rules = always.into_iter().chain([(libc::SYS_socketpair, pairs)]).collect();
            let refusal = SeccompAction::Errno(Errno::EPERM as u32);
            SeccompFilter::new(rules, SeccompAction::Allow, refusal, ARCH.try_into()?)?.try_into()
        };
        let program = compile().map_err(|_| Errno::EINVAL)?;
        // The second one refuses the calls of the x32 kind, which would get around the first.
        [program, by_number()].iter().try_for_each(|it| apply_filter(it).map_err(|_| Errno::last()))
    }

    /// The last step before the task's program, or before its files are fetched.
    pub(super) fn enter(&self) -> Result<(), Errno> {
        set_no_new_privs()?;
        empty_capabilities()?;
        apply_filter(&self.0).map_err(|_| Errno::last())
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

/// The calls that fail for some arguments.
fn rules() -> Result<BTreeMap<c_long, Vec<SeccompRule>>, BackendError> {
    let first_is = |op, value| SeccompCondition::new(0, SeccompCmpArgLen::Dword, op, value);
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
    Ok(some.into())
}

/// The calls that take reserved huge pages. The memory controller does not count those, and stock systems do not enable
/// the one for them.
fn huge_page_rules() -> Result<Vec<(c_long, Vec<SeccompRule>)>, BackendError> {
    let flags = [
        (libc::SYS_mmap, 3, libc::MAP_HUGETLB as u64),
        (libc::SYS_shmget, 2, libc::SHM_HUGETLB as u64),
        (libc::SYS_memfd_create, 1, u64::from(libc::MFD_HUGETLB)),
    ];
    let rule = |(call, argument, flag)| {
        let has_flag = SeccompCmpOp::MaskedEq(flag);
        let condition = SeccompCondition::new(argument, SeccompCmpArgLen::Dword, has_flag, flag)?;
        Ok((call, vec![SeccompRule::new(vec![condition])?]))
    };
    flags.into_iter().map(rule).collect()
}

/// Forbidden calls fail with EPERM, as without the privilege. The flags of clone3(2) cannot be examined, and ENOSYS
/// makes libraries use clone(2) instead.
fn by_number() -> BpfProgram {
    let mut calls: Vec<_> = FORBIDDEN.iter().map(|call| *call as u32).collect();
    calls.sort_unstable();
    let error = |errno: Errno| answer(libc::SECCOMP_RET_ERRNO | errno as u32);
    let start = [
        // The call's number is the first word.
        step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, [0, 0], 0),
        step(IS_AT_LEAST, [1, 0], X32),
        step(IS_EQUAL, [0, 1], libc::SYS_clone3 as u32),
        error(Errno::ENOSYS),
    ];
    let answers = [answer(libc::SECCOMP_RET_ALLOW), error(Errno::EPERM)];
    [&start[..], &search(&calls, 0), &answers].concat()
}

/// A binary search that skips `after` instructions, and one more if it has found the call. For each task, the kernel
/// compiles the filter and runs it for all calls that it has. So it has to be both short and quick.
fn search(calls: &[u32], after: u8) -> BpfProgram {
    const MAX_IN_A_ROW: usize = 6;
    if calls.len() <= MAX_IN_A_ROW {
        let compare = |(number, left): (&u32, u8)| {
            step(IS_EQUAL, [left + after + 1, if left == 0 { after } else { 0 }], *number)
        };
        return calls.iter().zip((0..calls.len() as u8).rev()).map(compare).collect();
    }
    let (lower, upper) = calls.split_at(calls.len() / 2);
    let of_upper = search(upper, after);
    let of_lower = search(lower, after + of_upper.len() as u8);
    [vec![step(IS_AT_LEAST, [of_lower.len() as u8, 0], upper[0])], of_lower, of_upper].concat()
}

/// A jump skips `jt` instructions if its condition holds, and otherwise `jf`.
const fn step(code: u32, [jt, jf]: [u8; 2], k: u32) -> sock_filter {
    sock_filter { code: code as u16, jt, jf, k }
}

const fn answer(value: u32) -> sock_filter {
    step(libc::BPF_RET | libc::BPF_K, [0, 0], value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(program: &[sock_filter], number: u32) -> u32 {
        let mut at = 1;
        loop {
            let sock_filter { code, jt, jf, k } = program[at];
            let holds = match u32::from(code) {
                IS_EQUAL => number == k,
                IS_AT_LEAST => number >= k,
                _ => return k,
            };
            at += 1 + usize::from(if holds { jt } else { jf });
        }
    }

    #[test]
    fn the_search_refuses_exactly_the_listed_calls() {
        let program = by_number();
        for number in (0..1_000).chain([X32, X32 + 1]) {
            let expected = match c_long::from(number) {
                call if FORBIDDEN.contains(&call) => libc::SECCOMP_RET_ERRNO | libc::EPERM as u32,
                call if call == libc::SYS_clone3 || number >= X32 => {
                    libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32
                }
                _ => libc::SECCOMP_RET_ALLOW,
            };
            assert_eq!(run(&program, number), expected, "call {number}");
        }
    }
}
