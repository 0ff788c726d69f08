//! Bounds the IP sockets of all lent tasks, because each can take one of the node's ephemeral ports.
#![cfg(target_arch = "bpf")]

use aya_ebpf::{
    helpers::bpf_get_socket_cookie,
    macros::{cgroup_sock, map},
    maps::HashMap,
    programs::SockContext,
};

use crate::bind::{PASS, is_on_node, refuse};

/// By their cookies. The agent sets the size, which is the bound. Accepted connections take no port, and are not in it.
#[map]
static LENT_SOCKETS: HashMap<u64, u8> = HashMap::with_max_entries(1, 0);

const ENFILE: i32 = 23;

#[inline(always)]
fn cookie(ctx: &SockContext) -> u64 {
    // SAFETY: the verifier checks that this is the context.
    unsafe { bpf_get_socket_cookie(ctx.sock.cast()) }
}

#[cgroup_sock(sock_create)]
pub(crate) fn lent_socket(ctx: SockContext) -> i32 {
    if is_on_node(ctx.sock.cast()) && LENT_SOCKETS.insert(cookie(&ctx), 1, 0).is_err() {
        return refuse(ENFILE);
    }
    PASS
}

#[cgroup_sock(sock_release)]
pub(crate) fn lent_release(ctx: SockContext) -> i32 {
    let _ = LENT_SOCKETS.remove(cookie(&ctx));
    PASS
}
