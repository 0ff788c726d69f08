//! Refuses lent tasks the ports that are reserved for owners, and reports the ports that owners bind.
#![cfg(target_arch = "bpf")]

use aya_ebpf::{
    Global,
    bindings::{bpf_sock, bpf_sock_addr},
    helpers::{bpf_get_current_ancestor_cgroup_id, bpf_get_netns_cookie, bpf_set_retval},
    macros::{cgroup_sock, cgroup_sock_addr, map},
    maps::{Array, HashMap, RingBuf},
    programs::{SockAddrContext, SockContext},
};
use core::ffi::c_void;
use headroom_agent_ebpf::network::{RESERVED_BY_NUMBER, RESERVED_FULLY, UDP_PORTS_AT};

use crate::object::context;

/// [`RESERVED_BY_NUMBER`] or [`RESERVED_FULLY`] for each reserved port.
#[map]
static RESERVED_PORTS: Array<u8> = Array::with_max_entries(2 * UDP_PORTS_AT, 0);
/// 1 for each UDP port that a lent task has bound by its number.
#[map]
static LENT_UDP_PORTS: Array<u8> = Array::with_max_entries(UDP_PORTS_AT, 0);
/// The indexes of the ports that owners want.
#[map]
static WANTED_PORTS: RingBuf = RingBuf::with_byte_size(1 << 16, 0);
/// The cgroups of lent tasks and of supervisors, by their IDs in the v2 tree.
#[map]
static NOT_OWNERS: HashMap<u64, u8> = HashMap::with_max_entries(64, 0);

/// The agent's network namespace. Containers with their own have other ports.
#[unsafe(no_mangle)]
static NODE_NETNS: Global<u64> = Global::new(0);
/// 0 before Linux 6.1, where each refusal is EPERM. The verifier then never reaches the helper.
#[unsafe(no_mangle)]
static CAN_SET_ERRNO: Global<u32> = Global::new(0);

const SOCK_STREAM: u32 = 1;
const SOCK_DGRAM: u32 = 2;
/// Programs such as Spark try the next port after this error, and give up after others.
const EADDRINUSE: i32 = 98;
/// How many levels of cgroups are searched.
const MAX_LEVELS: i32 = 16;
pub(crate) const PASS: i32 = 1;

#[inline(always)]
pub(crate) fn refuse(errno: i32) -> i32 {
    if CAN_SET_ERRNO.load() != 0 {
        // SAFETY: it takes a number.
        unsafe { bpf_set_retval(-errno) };
    }
    0
}

#[inline(always)]
pub(crate) fn is_on_node(ctx: *mut c_void) -> bool {
    // SAFETY: the verifier checks that this is the context.
    unsafe { bpf_get_netns_cookie(ctx) == NODE_NETNS.load() }
}

/// `None`: it is no port of the node.
#[inline(always)]
fn index_of(ctx: *mut c_void, socket_type: u32, port: u16) -> Option<u32> {
    if port == 0 || !is_on_node(ctx) {
        return None;
    }
    match socket_type {
        SOCK_STREAM => Some(u32::from(port)),
        SOCK_DGRAM => Some(UDP_PORTS_AT + u32::from(port)),
        _ => None,
    }
}

#[inline(always)]
fn requested_index(call: *mut bpf_sock_addr) -> Option<u32> {
    index_of(call.cast(), context!(call, type_), u16::from_be(context!(call, user_port) as u16))
}

#[inline(always)]
fn is_set(table: &Array<u8>, index: u32) -> bool {
    table.get(index).is_some_and(|flag| *flag != 0)
}

#[inline(always)]
fn set(table: &Array<u8>, index: u32, value: u8) {
    if let Some(flag) = table.get_ptr_mut(index) {
        // SAFETY: it points into the table.
        unsafe { flag.write_volatile(value) };
    }
}

#[cgroup_sock_addr(bind4)]
pub(crate) fn lent_bind4(ctx: SockAddrContext) -> i32 {
    lent_bind(ctx.sock_addr)
}

#[cgroup_sock_addr(bind6)]
pub(crate) fn lent_bind6(ctx: SockAddrContext) -> i32 {
    lent_bind(ctx.sock_addr)
}

/// It runs before the kernel takes the port, so not even a busy loop gets into an owner's way.
#[inline(always)]
fn lent_bind(call: *mut bpf_sock_addr) -> i32 {
    let Some(index) = requested_index(call) else { return PASS };
    if is_set(&RESERVED_PORTS, index) {
        return refuse(EADDRINUSE);
    }
    if index >= UDP_PORTS_AT {
        set(&LENT_UDP_PORTS, index - UDP_PORTS_AT, 1);
    }
    PASS
}

#[cgroup_sock(post_bind4)]
pub(crate) fn lent_bound4(ctx: SockContext) -> i32 {
    lent_bound(ctx.sock)
}

#[cgroup_sock(post_bind6)]
pub(crate) fn lent_bound6(ctx: SockContext) -> i32 {
    lent_bound(ctx.sock)
}

/// For port 0, the kernel may have chosen the port of a service that is restarting.
#[inline(always)]
fn lent_bound(socket: *mut bpf_sock) -> i32 {
    match index_of(socket.cast(), context!(socket, type_), context!(socket, src_port) as u16) {
        Some(index) if RESERVED_PORTS.get(index) == Some(&RESERVED_FULLY) => refuse(EADDRINUSE),
        _ => PASS,
    }
}

#[cgroup_sock_addr(bind4)]
pub(crate) fn owner_bind4(ctx: SockAddrContext) -> i32 {
    owner_bind(ctx.sock_addr);
    PASS
}

#[cgroup_sock_addr(bind6)]
pub(crate) fn owner_bind6(ctx: SockAddrContext) -> i32 {
    owner_bind(ctx.sock_addr);
    PASS
}

/// It runs for every process of the node, and refuses nothing.
#[inline(always)]
fn owner_bind(call: *mut bpf_sock_addr) {
    let Some(index) = requested_index(call) else { return };
    let is_tcp = index < UDP_PORTS_AT;
    let is_reserved = is_set(&RESERVED_PORTS, index);
    // A name server binds a random UDP port for each query.
    let is_wanted = is_tcp || is_reserved || is_set(&LENT_UDP_PORTS, index - UDP_PORTS_AT);
    let is_reported = is_wanted && is_owner() && WANTED_PORTS.output::<u32>(&index, 0).is_ok();
    // The agent has to know of each reserved port, or it would never expire.
    if is_reported && is_tcp && !is_reserved {
        set(&RESERVED_PORTS, index, RESERVED_BY_NUMBER);
    }
}

#[inline(always)]
fn is_owner() -> bool {
    for level in 1..=MAX_LEVELS {
        // SAFETY: it takes a number.
        let id = unsafe { bpf_get_current_ancestor_cgroup_id(level) };
        if id == 0 {
            break;
        }
        if NOT_OWNERS.get_ptr(id).is_some() {
            return false;
        }
    }
    true
}
