//! The packet programs of the lent cgroup. Protocols other than TCP pass a token bucket, and TCP loses
//! the acknowledgements that its gate withholds.
#![cfg(target_arch = "bpf")]

use crate::object::context;
use aya_ebpf::{
    bindings::{__sk_buff, bpf_sock},
    helpers::{bpf_ktime_get_ns, bpf_sk_fullsock},
    macros::cgroup_skb,
    programs::SkBuffContext,
};
use headroom_agent_ebpf::network::{DEFAULT_PATH, RECEIVED, SENT, SocketClass};

use crate::{
    atomic::add,
    pacing::{PACE, flow_of},
    socket::{IPPROTO_TCP, LOOPBACK, is_below},
    traffic::TRAFFIC,
};

/// Depth of the token bucket.
const BURST_NS: u64 = 20_000_000;
/// Smaller datagrams, such as those of DNS, are never dropped.
const SMALL_BYTES: u64 = 512;

const PASS: i32 = 1;
const DROP: i32 = 0;
/// Drops and signals congestion. After [`DROP`], a UDP sender would get EPERM.
const DROP_QUIETLY: i32 = 2;

#[cgroup_skb(egress)]
pub(crate) fn pace_egress(ctx: SkBuffContext) -> i32 {
    let packet = ctx.skb.skb;
    let Some(sk) = socket_of(packet) else { return PASS };
    if context!(sk, protocol) != IPPROTO_TCP {
        return if is_over_limit::<SENT>(packet, sk) { DROP_QUIETLY } else { PASS };
    }
    // SAFETY: TCP sends with the socket locked.
    let flow = unsafe { flow_of(sk.cast(), 0) };
    if flow.is_some_and(|flow| core::mem::take(&mut flow.gate.withholds) != 0) {
        DROP
    } else {
        PASS
    }
}

#[cgroup_skb(ingress)]
pub(crate) fn pace_ingress(ctx: SkBuffContext) -> i32 {
    let packet = ctx.skb.skb;
    let Some(sk) = socket_of(packet) else { return PASS };
    if context!(sk, protocol) != IPPROTO_TCP && is_over_limit::<RECEIVED>(packet, sk) {
        DROP
    } else {
        PASS
    }
}

/// `None` also on loopback.
#[inline(always)]
fn socket_of(packet: *mut __sk_buff) -> Option<*mut bpf_sock> {
    let sk = context!(packet, __bindgen_anon_2.sk);
    if sk.is_null() || context!(packet, ifindex) == LOOPBACK {
        return None;
    }
    // SAFETY: `sk` is a socket.
    let sk = unsafe { bpf_sk_fullsock(sk) };
    (!sk.is_null()).then_some(sk)
}

/// Counts a packet that is not TCP, unless it must be dropped.
#[inline(always)]
fn is_over_limit<const DIRECTION: usize>(packet: *mut __sk_buff, sk: *mut bpf_sock) -> bool {
    if is_below(sk, SocketClass::Promoted) {
        return false;
    }
    let (Some(pace), Some(traffic)) = (PACE.get(0), TRAFFIC.get_ptr_mut(0)) else { return false };
    let (bytes, rate) =
        (u64::from(context!(packet, len)), pace.socket_bytes_per_s[DIRECTION][DEFAULT_PATH]);
    // SAFETY: `traffic` is in the map. CPUs that race here let a few packets too many pass.
    unsafe {
        let now_ns = bpf_ktime_get_ns();
        if rate != 0 && bytes > SMALL_BYTES {
            let due_ns = (*traffic).datagrams_due_ns[DIRECTION].max(now_ns);
            if due_ns > now_ns + BURST_NS {
                return true;
            }
            (*traffic).datagrams_due_ns[DIRECTION] = due_ns + bytes * 1_000_000_000 / rate;
        }
        add(&raw mut (*traffic).bytes[DIRECTION][DEFAULT_PATH], bytes);
    }
    false
}
