//! Rewrites the destination of a container's new connections, while a service is replaced start-first.
#![cfg(target_arch = "bpf")]

use aya_ebpf::{
    macros::{cgroup_sock_addr, map},
    maps::HashMap,
    programs::SockAddrContext,
};

use crate::object::context;

/// From one IPv4 address to another, in network order. All containers of the node share it.
#[map]
static REDIRECTS: HashMap<u32, u32> = HashMap::with_max_entries(1, 0);
/// The container's own addresses, at which it still reaches itself.
#[map]
static OWN_ADDRESSES: HashMap<u32, u8> = HashMap::with_max_entries(1, 0);

/// Java opens IPv6 sockets, and writes an IPv4 address behind two words of zeros and this one.
const MAPPED: u32 = 0xffff_u32.to_be();
const ALLOW: i32 = 1;

#[inline(always)]
fn redirected(address: u32) -> Option<u32> {
    if OWN_ADDRESSES.get_ptr(&address).is_some() {
        return None;
    }
    // SAFETY: the value is copied at once, and any bits are an address.
    unsafe { REDIRECTS.get(&address).copied() }
}

/// Loaded for `connect`, and again for `sendmsg`.
#[cgroup_sock_addr(connect4)]
pub(crate) fn redirect4(ctx: SockAddrContext) -> i32 {
    if let Some(address) = redirected(context!(ctx.sock_addr, user_ip4)) {
        // SAFETY: the verifier checks each access to the context.
        unsafe { (&raw mut (*ctx.sock_addr).user_ip4).write_volatile(address) };
    }
    ALLOW
}

#[cgroup_sock_addr(connect6)]
pub(crate) fn redirect6(ctx: SockAddrContext) -> i32 {
    let call = ctx.sock_addr;
    let zeros = context!(call, user_ip6[0]) | context!(call, user_ip6[1]);
    if zeros == 0
        && context!(call, user_ip6[2]) == MAPPED
        && let Some(address) = redirected(context!(call, user_ip6[3]))
    {
        // SAFETY: the verifier checks each access to the context.
        unsafe { (&raw mut (*call).user_ip6[3]).write_volatile(address) };
    }
    ALLOW
}
