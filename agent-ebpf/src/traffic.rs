//! `net_dev_queue`: whether owners use the network. It is attached only while lent traffic flows.
#![cfg(target_arch = "bpf")]

use aya_ebpf::{
    btf_maps::Array,
    helpers::bpf_ktime_get_ns,
    macros::{btf_map, btf_tracepoint},
    programs::BtfTracePointContext,
};
use headroom_agent_ebpf::network::{DEFAULT_PATH, PEER_SLOTS, SENT, Traffic};

use crate::{
    atomic::add,
    kernel::load,
    socket::{
        DEV_IFINDEX, IPPROTO_TCP, LOOPBACK, SK_PORTS, SK_PROTOCOL, SK_STATE, SK_WMEM_ALLOC,
        SKB_DEV, SKB_LEN, SKB_SK, Socket,
    },
};

/// One row, which the agent maps into its memory (`BPF_F_MMAPABLE`).
#[btf_map]
pub(crate) static TRAFFIC: Array<Traffic, 1, { 1 << 10 }> = Array::new();

/// The ports of busy lent connections, by [`slot_of`]. Connections that share a slot evict each other.
#[btf_map]
static LENT_PORTS: Array<u32, SLOTS, 0> = Array::new();
pub(crate) const SLOTS: usize = PEER_SLOTS;

/// A busy owner's packets cost only one comparison for this long after one was counted.
const OWNER_PAUSE_NS: u64 = 1_000_000;
/// Sockets in these states are only a `struct sock_common`, without a cgroup.
const TCP_TIME_WAIT: u8 = 6;
const TCP_NEW_SYN_RECV: u8 = 12;
/// A datagram socket with this much memory in the node's transmit queues sends faster than the link.
const BACKLOG_BYTES: u32 = 64 << 10;

#[btf_tracepoint(function = "net_dev_queue")]
pub(crate) fn net_dev_queue(ctx: BtfTracePointContext) -> i32 {
    // SAFETY: the argument is a `struct sk_buff *`.
    let _ = unsafe { observe(ctx.arg(0)) };
    0
}

#[inline(always)]
unsafe fn observe(packet: *const u8) -> Option<()> {
    // SAFETY: the types are those of the kernel's fields, and `traffic` is in the map.
    unsafe {
        let socket = Socket::new(load(packet, &SKB_SK))?;
        let device = load::<*const u8>(packet, &SKB_DEV);
        if device.is_null()
            || load::<u32>(device, &DEV_IFINDEX) == LOOPBACK
            || !socket.is_ip()
            || matches!(socket.field::<u8>(&SK_STATE), TCP_TIME_WAIT | TCP_NEW_SYN_RECV)
        {
            return None;
        }
        let traffic = TRAFFIC.get_ptr_mut(0)?;
        // Datagrams have no round-trip time.
        if u32::from(socket.field::<u16>(&SK_PROTOCOL)) != IPPROTO_TCP {
            let bytes = load::<u32>(packet, &SKB_LEN);
            if socket.field::<u32>(&SK_WMEM_ALLOC) > BACKLOG_BYTES + 2 * bytes && socket.is_lent() {
                add(&raw mut (*traffic).queued_bytes[SENT][DEFAULT_PATH], u64::from(bytes));
            }
        }
        let now_ns = bpf_ktime_get_ns();
        if now_ns < (*traffic).owner_seen_ns + OWNER_PAUSE_NS
            || is_end_of_lent_connection(socket)
            || socket.is_lent()
        {
            return None;
        }
        (*traffic).owner_seen_ns = now_ns;
        (*traffic).owner_cgroup_id = socket.cgroup().cgroup_id();
        add(&raw mut (*traffic).owner_packets, 1);
    }
    Some(())
}

/// Remembers a lent connection. Its other end may be in a container of this node, and is no owner
/// that needs the link.
#[inline(always)]
pub(crate) fn note_lent_connection(socket: Socket) {
    let ports = ports_of(socket);
    if let Some(slot) = LENT_PORTS.get_ptr_mut(slot_of(ports)) {
        // SAFETY: `slot` is in the map.
        unsafe { *slot = ports };
    }
}

#[inline(always)]
fn is_end_of_lent_connection(socket: Socket) -> bool {
    let ports = ports_of(socket);
    LENT_PORTS.get(slot_of(ports)) == Some(&ports)
}

/// Both ports in one number, which is the same at both ends of a connection.
#[inline(always)]
fn ports_of(socket: Socket) -> u32 {
    // SAFETY: `skc_portpair` has the remote port in network order, then the local one in host order.
    let pair = unsafe { socket.field::<u32>(&SK_PORTS) };
    let (remote, local) = (u32::from(u16::from_be(pair as u16)), pair >> 16);
    remote.min(local) << 16 | remote.max(local)
}

/// Fibonacci hashing.
#[inline(always)]
pub(crate) fn slot_of(key: u32) -> u32 {
    key.wrapping_mul(0x9e37_79b9) >> (u32::BITS - SLOTS.ilog2())
}
