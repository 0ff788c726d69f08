//! `sched_switch`: CPU time, run-queue waits and preemptions for each task and owner.
//!
//! Only an uninterruptible sleep needs a clock, because the kernel keeps both sums for each thread.
//! `se.sum_exec_runtime` is current when a thread is switched out. `sched_info.run_delay` includes
//! a wait from the moment the thread is switched in (kernel/sched/stats.h). Their growth since the
//! thread was last switched out is its CPU time and its wait. `sched_info.pcount` counts how often
//! it was switched in, which shows whether a switch was missed.
//!
//! Everything is counted when a thread is switched out. The counters at its switch-in are only a
//! fallback for an unknown last switch-out: some kernels do not trace every switch away from idle,
//! and a thread may have waited on several CPUs.
#![cfg(target_arch = "bpf")]

use aya_ebpf::{
    helpers::{bpf_get_smp_processor_id, bpf_ktime_get_ns},
    macros::btf_tracepoint,
    programs::BtfTracePointContext,
};
use headroom_agent_ebpf::{
    CpuRow, MAX_WAITING, Member, OF_OTHERS, Preemptor, Saturation, SchedClass, SchedRow, TaskRow,
    bucket_of,
};

use crate::{
    kernel::{Task, load},
    maps::{CPUS, DISPLACED, SAVING, TASKS, member_of, sched_row},
    offsets::{
        HAS_PREV_STATE, TASK_PCOUNT, TASK_PID, TASK_ROWS, TASK_RUN_DELAY, TASK_STATE, TASK_SUM_EXEC,
    },
    waiting::{is_searching, note},
};

/// A thread that still does not get the CPU has moved to another one, or is stopped by its quota.
const MAX_INTERRUPTS: u32 = 4;

#[btf_tracepoint(function = "sched_switch")]
pub(crate) fn sched_switch(ctx: BtfTracePointContext) -> i32 {
    // SAFETY: the function has no preconditions.
    let cpu = unsafe { bpf_get_smp_processor_id() };
    let Some(state) = CPUS.get_ptr_mut(cpu) else { return 0 };
    // SAFETY: the row belongs to this CPU, whose context switches do not overlap.
    let state = unsafe { &mut *state };
    let prev: *const u8 = ctx.arg(1);
    let next: *const u8 = ctx.arg(2);
    // SAFETY: both arguments are `struct task_struct *`.
    let (prev_pid, next_pid) =
        unsafe { (load::<u32>(prev, &TASK_PID), load::<u32>(next, &TASK_PID)) };
    let css = Task { task: next, pid: next_pid }.css();
    let entering = member_of(css);
    // Without a search, only the thread that leaves the CPU is known to wait.
    let mut owner_waits = prev_pid != 0
        && switch_out(&ctx, Task { task: prev, pid: prev_pid }, (next_pid, entering), cpu, state);
    let mut still_waiting = 0;
    for waiting in &mut state.waiting {
        if *waiting & !OF_OTHERS == next_pid {
            *waiting = 0;
        }
        still_waiting |= *waiting;
    }
    if still_waiting == 0 || next_pid == 0 || state.interrupts >= MAX_INTERRUPTS {
        // This compiles to a call of `memset`, which loops over bytes. Usually nobody waits.
        if still_waiting != 0 {
            state.waiting = [0; MAX_WAITING];
        }
        state.interrupts = 0;
    } else if entering.is(SchedClass::Lent) {
        state.interrupts += 1;
        owner_waits = true;
    }
    if entering.is(SchedClass::Lent) && owner_waits {
        // SAFETY: the function has no preconditions.
        let is_saturated = state.saturation.note_displacement(unsafe { bpf_ktime_get_ns() });
        if !(is_saturated && SAVING.get(0).is_some_and(|on| *on != 0)) {
            // The scheduler picks again when the agent's interrupter wakes up here. If the buffer is full, that is
            // awake.
            DISPLACED.output(&ctx, &0, 0);
        }
    } else if next_pid == 0 {
        state.saturation = Saturation::NONE;
    }
    state.cgroup_id = css.cgroup_id();
    state.member = entering;
    // SAFETY: `next` is a `struct task_struct *`.
    unsafe {
        state.pid = next_pid;
        state.sum_exec_ns = load(next, &TASK_SUM_EXEC);
        state.run_delay_ns = load(next, &TASK_RUN_DELAY);
    }
    0
}

/// Counts the CPU time and the wait of a thread since it was last switched out. Returns whether it is an owner's,
/// and goes on waiting for the CPU.
#[inline(always)]
fn switch_out(
    ctx: &BtfTracePointContext,
    prev: Task,
    (next_pid, entering): (u32, Member),
    cpu: u32,
    state: &mut CpuRow,
) -> bool {
    let css = prev.css();
    let is_known = state.pid == prev.pid && state.cgroup_id == css.cgroup_id();
    let leaving = if is_known { state.member } else { member_of(css) };
    let prev_state = state_of(ctx, prev.task);
    let is_preempted = prev_state == 0;
    let owner_waits = is_preempted && !leaving.is(SchedClass::Lent);
    if owner_waits && is_searching() {
        note(&mut state.waiting, prev.pid, leaving);
    }
    if is_known && leaving.is(SchedClass::Lent) {
        // SAFETY: `prev` is a `struct task_struct *`.
        let sum_exec_ns: u64 = unsafe { load(prev.task, &TASK_SUM_EXEC) };
        state.saturation.note_lent_slice(sum_exec_ns.wrapping_sub(state.sum_exec_ns));
    }
    let Some(row) = sched_row(cpu, leaving) else { return owner_waits };
    // SAFETY: only this CPU writes the row.
    let row = unsafe { &mut *row };
    // SAFETY: `prev` is a `struct task_struct *`.
    let now = unsafe {
        TaskRow {
            pid: prev.pid,
            pcount: load::<u64>(prev.task, &TASK_PCOUNT) as u32,
            sum_exec_ns: load(prev.task, &TASK_SUM_EXEC),
            run_delay_ns: load(prev.task, &TASK_RUN_DELAY),
            blocked_since_ns: if is_blocked(prev_state) { bpf_ktime_get_ns() } else { 0 },
        }
    };
    if let Some((before, blocked_since_ns)) = last_switch_out(&now, state)
        && let Some((run_ns, wait_ns)) = now.since(before)
    {
        add_slice(row, run_ns, wait_ns);
        if blocked_since_ns != 0 {
            // SAFETY: the function has no preconditions.
            let away_ns = unsafe { bpf_ktime_get_ns() }.saturating_sub(blocked_since_ns);
            row.blocked_ns += away_ns.saturating_sub(run_ns + wait_ns);
        }
    } else {
        state.discontinuities = state.discontinuities.wrapping_add(1);
    }
    if is_preempted {
        row.involuntary += 1;
        if next_pid != 0
            && let Some(count) = row.preempted_by.get_mut(preemptor(entering, leaving) as usize)
        {
            *count += 1;
        }
    }
    owner_waits
}

/// Returns both sums at the thread's last switch-out and when it blocked then, and stores the current ones.
#[inline(always)]
fn last_switch_out(now: &TaskRow, state: &CpuRow) -> Option<((u64, u64), u64)> {
    let remembered = TASKS.get_ptr_mut(now.pid & (TASK_ROWS.load() - 1))?;
    // SAFETY: the row is in the map. A thread with the same row may write at the same time on
    // another CPU. Each writer first sets the PID to 0, so the fields are consistent if the PID is
    // right before and after reading them.
    unsafe {
        let pid = &raw mut (*remembered).pid;
        let before = pid.read_volatile();
        let pcount = (&raw const (*remembered).pcount).read_volatile();
        let sums = (
            (&raw const (*remembered).sum_exec_ns).read_volatile(),
            (&raw const (*remembered).run_delay_ns).read_volatile(),
        );
        let blocked_since_ns = (&raw const (*remembered).blocked_since_ns).read_volatile();
        let known = before == now.pid
            && pid.read_volatile() == now.pid
            && pcount.wrapping_add(1) == now.pcount;
        pid.write_volatile(0);
        (&raw mut (*remembered).pcount).write_volatile(now.pcount);
        (&raw mut (*remembered).sum_exec_ns).write_volatile(now.sum_exec_ns);
        (&raw mut (*remembered).run_delay_ns).write_volatile(now.run_delay_ns);
        (&raw mut (*remembered).blocked_since_ns).write_volatile(now.blocked_since_ns);
        pid.write_volatile(now.pid);
        if known {
            Some((sums, blocked_since_ns))
        } else if now.pcount == 1 {
            // This is the thread's first time slice. Both sums start at zero after a fork.
            Some(((0, 0), 0))
        } else if state.pid == now.pid {
            Some(((state.sum_exec_ns, state.run_delay_ns), 0))
        } else {
            None
        }
    }
}

#[inline(always)]
fn add_slice(row: &mut SchedRow, run_ns: u64, wait_ns: u64) {
    row.run_ns += run_ns;
    row.wait_ns += wait_ns;
    row.switches += 1;
    if let Some(count) = row.waits.get_mut(bucket_of(wait_ns)) {
        *count = count.wrapping_add(1);
    }
}

#[inline(always)]
fn preemptor(entering: Member, leaving: Member) -> Preemptor {
    if entering == leaving {
        Preemptor::Same
    } else if entering.is(SchedClass::Guaranteed) {
        Preemptor::Guaranteed
    } else if entering.is(SchedClass::Lent) {
        Preemptor::Revocable
    } else {
        Preemptor::System
    }
}

/// 0: the thread was still runnable, by the kernel's own rule for `nivcsw`.
#[inline(always)]
fn state_of(ctx: &BtfTracePointContext, task: *const u8) -> u32 {
    let preempted: u64 = ctx.arg(0);
    if preempted as u8 != 0 {
        0
    } else if HAS_PREV_STATE.load() != 0 {
        ctx.arg(3)
    } else {
        // SAFETY: `task` is a `struct task_struct *`. The field is `__state`, and before Linux 5.14
        // `state`.
        unsafe { load(task, &TASK_STATE) }
    }
}

/// Whether the thread counts for the load average while it sleeps (include/linux/sched.h).
#[inline(always)]
const fn is_blocked(state: u32) -> bool {
    const TASK_UNINTERRUPTIBLE: u32 = 0x2;
    const TASK_NOLOAD: u32 = 0x400;
    state & (TASK_UNINTERRUPTIBLE | TASK_NOLOAD) == TASK_UNINTERRUPTIBLE
}
