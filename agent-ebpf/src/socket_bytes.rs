//! `sock_send_length` and `sock_recv_length` (Linux 6.3): the bytes that each cgroup sends and
//! receives through IP sockets.
//!
//! Both run in the calling thread, once for each system call. So they count in the thread's row of
//! `sched_switch`, and nothing is attached to the cgroups of others.
#![cfg(target_arch = "bpf")]

use aya_ebpf::{
    helpers::{bpf_get_current_task_btf, bpf_get_smp_processor_id},
    macros::btf_tracepoint,
    programs::BtfTracePointContext,
};
use headroom_agent_ebpf::SchedRow;

use crate::{
    atomic::add,
    kernel::Task,
    maps::{member_of, sched_row},
    socket::Socket,
};

/// These flags of `recvmsg` take nothing from the network (`MSG_PEEK`, `MSG_ERRQUEUE`).
const NOT_RECEIVED: u32 = 0x2 | 0x2000;

#[btf_tracepoint(function = "sock_send_length")]
pub(crate) fn sock_send_length(ctx: BtfTracePointContext) -> i32 {
    if let Some((row, bytes)) = row_and_bytes(&ctx) {
        // SAFETY: `row` is in the map.
        unsafe { add(&raw mut (*row).sent_bytes, bytes) };
    }
    0
}

#[btf_tracepoint(function = "sock_recv_length")]
pub(crate) fn sock_recv_length(ctx: BtfTracePointContext) -> i32 {
    if ctx.arg::<u32>(2) & NOT_RECEIVED == 0
        && let Some((row, bytes)) = row_and_bytes(&ctx)
    {
        // SAFETY: `row` is in the map.
        unsafe { add(&raw mut (*row).received_bytes, bytes) };
    }
    0
}

#[inline(always)]
fn row_and_bytes(ctx: &BtfTracePointContext) -> Option<(*mut SchedRow, u64)> {
    let bytes: i32 = ctx.arg(1);
    // SAFETY: the argument is a `struct sock *`.
    if bytes <= 0 || !unsafe { Socket::new(ctx.arg(0)) }?.is_ip() {
        return None;
    }
    // SAFETY: the functions have no preconditions.
    let (task, cpu) = unsafe { (bpf_get_current_task_btf(), bpf_get_smp_processor_id()) };
    let member = member_of(Task { task: task.cast(), pid: 0 }.css());
    Some((sched_row(cpu, member)?, bytes as u64))
}
