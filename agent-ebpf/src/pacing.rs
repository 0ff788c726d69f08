//! Measures and limits the traffic of lent TCP sockets. The program is attached to the lent cgroup.
//!
//! TCP is slowed without loss: uploads by the socket's pacing rate, downloads by its receive window.
//! Dropping would act only after the link was used, and senders would answer with pauses and bursts.
#![cfg(target_arch = "bpf")]

use crate::object::context;
use core::ffi::c_void;

use aya_ebpf::{
    bindings::{
        BPF_SK_STORAGE_GET_F_CREATE, BPF_SOCK_OPS_ACTIVE_ESTABLISHED_CB,
        BPF_SOCK_OPS_HDR_OPT_LEN_CB, BPF_SOCK_OPS_PASSIVE_ESTABLISHED_CB,
        BPF_SOCK_OPS_WRITE_HDR_OPT_CB_FLAG, bpf_sock_ops,
    },
    btf_maps::{Array, SkStorage},
    helpers::{
        bpf_ktime_get_ns, bpf_setsockopt, bpf_sk_storage_get, bpf_skc_to_tcp_sock,
        bpf_sock_ops_cb_flags_set,
    },
    macros::{btf_map, sock_ops},
    programs::SockOpsContext,
};
use headroom_agent_ebpf::network::{PATHS, Pace, RECEIVED, SENT};

use crate::{
    atomic::{add, add_32},
    gate::Gate,
    socket::{Socket, TCP_RCV_RTT},
    traffic::{SLOTS, TRAFFIC, note_lent_connection, slot_of},
};

#[btf_map]
pub(crate) static PACE: Array<Pace, 1, 0> = Array::new();

#[btf_map]
static FLOWS: SkStorage<Flow> = SkStorage::new();

/// By the hash of their address. Peers that share a slot evict each other.
#[btf_map]
static PEERS: Array<Peer, SLOTS, 0> = Array::new();

/// The shortest round trip to a host. A connection that opens while others fill the queue never sees it.
#[repr(C)]
struct Peer {
    address: u32,
    min_rtt_us: u32,
    /// Routes change.
    expires_ns: u64,
}
const PEER_LIFETIME_NS: u64 = 600_000_000_000;

/// A lent TCP connection.
#[repr(C)]
pub(crate) struct Flow {
    /// The time of the last update. 0: there was none.
    updated_ns: u64,
    /// The socket's totals then.
    bytes: [u64; 2],
    /// Over its whole life. The kernel forgets its own minimum after five minutes in a queue.
    min_rtt_us: u32,
    /// 0: not limited.
    receive_window: u32,
    is_paced: u32,
    pub(crate) gate: Gate,
}

/// Levels and names of socket options.
const SO_MAX_PACING_RATE: (i32, i32) = (1, 47);
const TCP_WINDOW_CLAMP: (i32, i32) = (6, 10);
const TCP_BPF_SNDCWND_CLAMP: (i32, i32) = (6, 1002);
/// The largest window of TCP (RFC 7323).
const MAX_WINDOW: u64 = 1 << 30;

/// A flow is updated after this time or this many bytes.
const UPDATE_NS: u64 = 10_000_000;
const UPDATE_BYTES: u64 = 32 << 10;
/// Receivers measure round trips by TCP's timestamps, which count milliseconds.
const TIMESTAMP_US: u64 = 1_000;
/// The queue that a paced upload can build if the link shrinks: enough for the agent to notice.
const SEND_SLACK_US: u64 = 4_000;
/// What a download's window holds beyond its shortest round trip.
const RECEIVE_SLACK_US: u64 = 1_000;
/// On shorter paths, downloads pass a [`Gate`].
const NEARBY_US: u32 = 1_000;
#[sock_ops]
pub(crate) fn pace_tcp(ctx: SockOpsContext) -> u32 {
    let ops = ctx.ops;
    let op = context!(ops, op);
    let is_new =
        matches!(op, BPF_SOCK_OPS_ACTIVE_ESTABLISHED_CB | BPF_SOCK_OPS_PASSIVE_ESTABLISHED_CB);
    if is_new {
        if is_loopback(ops) {
            return 1;
        }
        // The only callback that a pure receiver gets regularly: before each segment that it sends.
        let flags = context!(ops, bpf_sock_ops_cb_flags) | BPF_SOCK_OPS_WRITE_HDR_OPT_CB_FLAG;
        // SAFETY: `ops` is the context.
        unsafe { bpf_sock_ops_cb_flags_set(ops, flags as i32) };
    }
    if is_new || op == BPF_SOCK_OPS_HDR_OPT_LEN_CB {
        let _ = follow(ops, is_new);
    }
    1
}

#[inline(always)]
fn is_loopback(ops: *mut bpf_sock_ops) -> bool {
    /// What IPv6 sockets have as their IPv4 address (`LOOPBACK4_IPV6`).
    const NO_IPV4: u32 = 0x7f00_0006;
    let remote = context!(ops, remote_ip4);
    if u32::from_be(remote) != NO_IPV4 {
        return u32::from_be(remote) >> 24 == 127 || remote == context!(ops, local_ip4);
    }
    context!(ops, remote_ip6[0]) == context!(ops, local_ip6[0])
        && context!(ops, remote_ip6[1]) == context!(ops, local_ip6[1])
        && context!(ops, remote_ip6[2]) == context!(ops, local_ip6[2])
        && context!(ops, remote_ip6[3]) == context!(ops, local_ip6[3])
}

/// # Safety
/// `sk` must be a locked socket.
#[inline(always)]
pub(crate) unsafe fn flow_of<'a>(sk: *mut c_void, flags: u32) -> Option<&'a mut Flow> {
    let flows = (&raw const FLOWS).cast_mut().cast();
    // SAFETY: the map's values are flows, and the lock excludes other writers.
    unsafe {
        bpf_sk_storage_get(flows, sk, core::ptr::null_mut(), flags.into()).cast::<Flow>().as_mut()
    }
}

#[inline(always)]
fn follow(ops: *mut bpf_sock_ops, is_new: bool) -> Option<()> {
    let sk = context!(ops, __bindgen_anon_2.sk).cast::<c_void>();
    if sk.is_null() {
        return None;
    }
    // SAFETY: `sk` is a socket, whose lock the kernel holds during this callback.
    let (flow, now_ns) = unsafe { (flow_of(sk, BPF_SK_STORAGE_GET_F_CREATE)?, bpf_ktime_get_ns()) };
    let bytes = [context!(ops, bytes_acked), context!(ops, bytes_received)];
    if flow.updated_ns == 0 {
        // The programs of an earlier agent may have limited a socket that is not new.
        (flow.is_paced, flow.receive_window) = (u32::from(!is_new), u32::from(!is_new));
        (flow.bytes, flow.min_rtt_us) = (bytes, u32::MAX);
    }
    let moved = [bytes[SENT] - flow.bytes[SENT], bytes[RECEIVED] - flow.bytes[RECEIVED]];
    if now_ns >= flow.updated_ns + UPDATE_NS || moved[SENT] + moved[RECEIVED] >= UPDATE_BYTES {
        (flow.updated_ns, flow.bytes) = (now_ns, bytes);
        // SAFETY: the result is null or a `struct tcp_sock *`.
        let socket = unsafe { Socket::new(bpf_skc_to_tcp_sock(sk).cast()) }?;
        let pace = PACE.get(0)?;
        let mut rates = [0; 2];
        if socket.is_lent() {
            update_min_rtt(ops, socket, flow, now_ns);
            rates = count(ops, socket, flow, pace, moved);
        }
        limit_upload(ops, flow, rates[SENT]);
        limit_download(ops, flow, rates[RECEIVED]);
    }
    flow.gate.decide(ops, bytes[RECEIVED], now_ns);
    // The kernel's autotuning overwrites the clamp.
    if flow.receive_window != 0 {
        set(ops, TCP_WINDOW_CLAMP, flow.receive_window as i32);
    }
    Some(())
}

/// The receiver's estimate, which the kernel keeps times 8. 0: it has none.
#[inline(always)]
fn receiver_rtt_us(socket: Socket) -> u32 {
    // SAFETY: the field has 32 bits.
    unsafe { socket.field::<u32>(&TCP_RCV_RTT) >> 3 }
}

#[inline(always)]
fn update_min_rtt(ops: *mut bpf_sock_ops, socket: Socket, flow: &mut Flow, now_ns: u64) {
    flow.min_rtt_us = flow.min_rtt_us.min(context!(ops, rtt_min));
    // As a sender, a download measures only its handshake and its request.
    let received_us = receiver_rtt_us(socket);
    if received_us != 0 {
        flow.min_rtt_us = flow.min_rtt_us.min(received_us + TIMESTAMP_US as u32);
    }
    let address = peer_address(ops);
    let Some(peer) = PEERS.get_ptr_mut(slot_of(address)) else { return };
    // SAFETY: `peer` is in the map.
    let peer = unsafe { &mut *peer };
    if peer.address == address && now_ns < peer.expires_ns && peer.min_rtt_us <= flow.min_rtt_us {
        flow.min_rtt_us = peer.min_rtt_us;
    } else {
        *peer =
            Peer { address, min_rtt_us: flow.min_rtt_us, expires_ns: now_ns + PEER_LIFETIME_NS };
    }
}

/// Folded into 32 bits.
#[inline(always)]
fn peer_address(ops: *mut bpf_sock_ops) -> u32 {
    context!(ops, remote_ip4)
        ^ context!(ops, remote_ip6[0])
        ^ context!(ops, remote_ip6[1]).rotate_left(8)
        ^ context!(ops, remote_ip6[3]).rotate_left(16)
}

/// Adds the bytes to the peer's paths, and returns the rates that hold on them.
#[inline(always)]
fn count(
    ops: *mut bpf_sock_ops,
    socket: Socket,
    flow: &Flow,
    pace: &Pace,
    moved: [u64; 2],
) -> [u64; 2] {
    note_lent_connection(socket);
    // Long paths jitter more.
    let calm_us = u64::from(flow.min_rtt_us) * 9 / 8 + pace.queue_delay_us;
    // The kernel keeps the average times 8.
    let sender_rtt_us = u64::from(context!(ops, srtt_us) >> 3);
    // The peer delays the acknowledgement of a single segment, which is no queue.
    let is_streaming = context!(ops, packets_out) > 1;
    let peer = slot_of(peer_address(ops)) as usize;
    let is_download_queued = u64::from(receiver_rtt_us(socket)) > calm_us + TIMESTAMP_US;
    [
        count_on_path::<SENT>(pace, peer, moved[SENT], is_streaming && sender_rtt_us > calm_us),
        count_on_path::<RECEIVED>(pace, peer, moved[RECEIVED], is_download_queued),
    ]
}

#[inline(always)]
fn count_on_path<const DIRECTION: usize>(
    pace: &Pace,
    peer: usize,
    bytes: u64,
    is_queued: bool,
) -> u64 {
    let Some(traffic) = TRAFFIC.get_ptr_mut(0) else { return 0 };
    // The barrier keeps the compiler from dropping the remainder, which the verifier needs.
    let peer = core::hint::black_box(peer) % SLOTS;
    let path = usize::from(pace.path_of_peer[DIRECTION][peer]) % PATHS;
    // SAFETY: `traffic` is in the map.
    unsafe {
        add(&raw mut (*traffic).bytes[DIRECTION][path], bytes);
        if is_queued {
            add(&raw mut (*traffic).queued_bytes[DIRECTION][path], bytes);
            add_32(&raw mut (*traffic).queued_bytes_of_peer[DIRECTION][peer], bytes as u32);
        }
    }
    pace.socket_bytes_per_s[DIRECTION][path]
}

/// The congestion window bounds the bursts, which on a short path have 64 KiB whatever the pace.
#[inline(always)]
fn limit_upload(ops: *mut bpf_sock_ops, flow: &mut Flow, bytes_per_s: u64) {
    if bytes_per_s != 0 {
        let window = window(bytes_per_s, 2 * u64::from(flow.min_rtt_us) + SEND_SLACK_US);
        let segments = window / u64::from(context!(ops, mss_cache)).max(1);
        set(ops, SO_MAX_PACING_RATE, bytes_per_s.min(i32::MAX as u64) as i32);
        set(ops, TCP_BPF_SNDCWND_CLAMP, segments.max(4) as i32);
    } else if flow.is_paced != 0 {
        set(ops, SO_MAX_PACING_RATE, -1);
        set(ops, TCP_BPF_SNDCWND_CLAMP, i32::MAX);
    }
    flow.is_paced = u32::from(bytes_per_s != 0);
}

/// With less than two segments, each would wait for a delayed acknowledgement.
#[inline(always)]
fn limit_download(ops: *mut bpf_sock_ops, flow: &mut Flow, bytes_per_s: u64) {
    flow.gate.bytes_per_s = if flow.min_rtt_us < NEARBY_US { bytes_per_s } else { 0 };
    if bytes_per_s != 0 {
        let window = window(bytes_per_s, u64::from(flow.min_rtt_us) + RECEIVE_SLACK_US);
        flow.receive_window = (window as u32).max(2 * context!(ops, mss_cache));
    } else if flow.receive_window != 0 {
        set(ops, TCP_WINDOW_CLAMP, MAX_WINDOW as i32);
        flow.receive_window = 0;
    }
}

/// The bytes in flight at this rate and round-trip time.
#[inline(always)]
fn window(bytes_per_s: u64, rtt_us: u64) -> u64 {
    (bytes_per_s / 1_000 * rtt_us / 1_000).min(MAX_WINDOW)
}

#[inline(always)]
fn set(ops: *mut bpf_sock_ops, (level, name): (i32, i32), mut value: i32) {
    // SAFETY: `ops` is the and the value has this size.
    unsafe { bpf_setsockopt(ops.cast(), level, name, (&raw mut value).cast(), 4) };
}
