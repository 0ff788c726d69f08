//! Finds threads of owners that wait for a CPU while lent work has one.
//!
//! - Lent work has the CPU that the thread woke up on, and goes on until the next tick: the scheduler found
//!   that the thread has had its share. The agent visits that CPU, after which the scheduler picks again.
//! - The thread waits behind another owner, and the scheduler picks lent work next. `sched_switch` sees that.
//! - Another CPU has it. An idle CPU fetches waiting threads from others; a CPU with lent work does not. And
//!   on a busy node the scheduler does not search for a better CPU when a thread wakes up. The agent moves
//!   the thread there, if it is one of a guaranteed task. It touches no thread that others have started.
//!
//! A timer looks for threads that go on waiting. It runs only while some do.
#![cfg(target_arch = "bpf")]

use aya_ebpf::{
    helpers::{
        bpf_get_smp_processor_id,
        generated::{bpf_timer_init, bpf_timer_set_callback, bpf_timer_start},
    },
    macros::btf_tracepoint,
    programs::BtfTracePointContext,
};
use core::ffi::c_void;
use headroom_agent_ebpf::{MAX_WAITING, Member, Move, OF_OTHERS, SchedClass};

use crate::{
    kernel::{Task, load},
    maps::{ALARMS, Alarm, CPUS, MOVES, SEARCHES, member_of},
    offsets::{CPU_COUNT, TASK_CPU, TASK_PID},
};

/// A thread is moved when it has been found waiting twice. So it has waited for one to two periods.
const PERIOD_NS: u64 = 100_000;
/// Then the thread is forgotten. It may run on another CPU, or have ended.
const MAX_POLLS: u32 = 40;
/// How many CPUs are searched for lent work. The next ones are probably the nearest.
const SEARCHED_CPUS: u32 = 64;
const CLOCK_MONOTONIC: u64 = 1;

/// Prepares the timer of the current CPU. To do so takes memory, which is not allowed at a wake-up or
/// a context switch. So the agent renames a thread of its own on each CPU, which runs this.
#[btf_tracepoint(function = "task_rename")]
pub(crate) fn task_rename(_ctx: BtfTracePointContext) -> i32 {
    // SAFETY: the function has no preconditions.
    let cpu = unsafe { bpf_get_smp_processor_id() };
    let Some(alarm) = ALARMS.get_ptr_mut(cpu) else { return 0 };
    // SAFETY: the timer is in this map, and the callback has the signature that the kernel expects.
    unsafe {
        let timer = &raw mut (*alarm).timer;
        bpf_timer_init(timer, (&raw const ALARMS).cast_mut().cast(), CLOCK_MONOTONIC);
        bpf_timer_set_callback(timer, fire as *mut c_void);
    }
    0
}

/// Notes the thread if it must wait, and the agent can do something about it.
#[btf_tracepoint(function = "sched_wakeup")]
pub(crate) fn sched_wakeup(ctx: BtfTracePointContext) -> i32 {
    let task: *const u8 = ctx.arg(0);
    // SAFETY: the argument is a `struct task_struct *`.
    let (pid, cpu) = unsafe { (load::<u32>(task, &TASK_PID), load::<u32>(task, &TASK_CPU)) };

    let Some(state) = CPUS.get_ptr_mut(cpu) else { return 0 };
    // SAFETY: the row is in the map. Another CPU may write it at the same time. Then a thread is
    // forgotten, or moved without need.
    unsafe {
        // An idle CPU starts it at once, and a thread can be woken before it has left its CPU.
        if (*state).pid == 0 || (*state).pid == pid {
            return 0;
        }
        let member = member_of(Task { task, pid }.css());
        if member.is(SchedClass::Lent) {
            return 0;
        }
        note(&mut (*state).waiting, pid, member);
        if !member.is(SchedClass::Guaranteed) && !(*state).member.is(SchedClass::Lent) {
            return 0;
        }
    }
    let Some(alarm) = ALARMS.get_ptr_mut(cpu) else { return 0 };
    // SAFETY: as above.
    unsafe {
        if (*alarm).runs == 0 {
            (*alarm).runs = 1;
            bpf_timer_start(&raw mut (*alarm).timer, PERIOD_NS, 0);
        }
    }
    0
}

/// The timer of a CPU has fired.
extern "C" fn fire(_map: *mut c_void, cpu: *const u32, alarm: *mut Alarm) -> i64 {
    // SAFETY: the kernel passes a key and its row. For races see `sched_wakeup`.
    unsafe {
        let cpu = *cpu;
        let Some(state) = CPUS.get_ptr_mut(cpu) else { return 0 };
        let (mut somebody_waits, mut has_moved) = (false, false);
        for at in 0..MAX_WAITING {
            let pid = (*state).waiting[at];
            let polls = if (*alarm).seen[at] == pid { (*alarm).polls[at] + 1 } else { 1 };
            (*alarm).seen[at] = pid;
            (*alarm).polls[at] = polls;
            let runs_lent = (*state).member.is(SchedClass::Lent);
            if pid == 0 || (pid & OF_OTHERS != 0 && !runs_lent) {
                continue;
            }
            somebody_waits = true;
            // The next thread would go to the same CPU.
            let moves = !has_moved
                && if runs_lent {
                    MOVES.output(&Move { pid: 0, cpu }, 0).is_ok()
                } else {
                    polls > 1 && ask_to_move(pid, cpu)
                };
            has_moved |= moves;
            if moves || polls > MAX_POLLS {
                (*state).waiting[at] = 0;
                (*alarm).seen[at] = 0;
            }
        }
        if !somebody_waits {
            (*alarm).runs = 0;
            return 0;
        }
        bpf_timer_start(&raw mut (*alarm).timer, PERIOD_NS, 0);
    }
    0
}

/// Without a search nobody needs notes, and they would keep the timers running.
#[inline(always)]
pub(crate) fn is_searching() -> bool {
    SEARCHES.get(0).is_some_and(|on| *on != 0)
}

/// Remembers a waiting thread, if there is room.
#[inline(always)]
pub(crate) fn note(waiting: &mut [u32; MAX_WAITING], pid: u32, member: Member) {
    let pid = if member.is(SchedClass::Guaranteed) { pid } else { pid | OF_OTHERS };
    for one in waiting {
        if *one == pid || *one == 0 {
            *one = pid;
            return;
        }
    }
}

/// Asks the agent to move the thread, if one of the next CPUs runs lent work.
#[inline(always)]
fn ask_to_move(pid: u32, from: u32) -> bool {
    for distance in 1..=SEARCHED_CPUS {
        let cpu = (from + distance).checked_rem(CPU_COUNT.load()).unwrap_or(0);
        let Some(state) = CPUS.get_ptr(cpu) else { return false };
        // SAFETY: the row is in the map.
        if unsafe { (*state).member }.is(SchedClass::Lent) {
            // If the buffer is full, the agent has other threads to move.
            return MOVES.output(&Move { pid, cpu }, 0).is_ok();
        }
    }
    false
}
