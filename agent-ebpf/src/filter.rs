//! Keeps an isolated task away from the node's own services, from other people's tasks and from denied networks.
//!
//! `filter_egress` decides. It sees each packet after routing and address translation, so no spelling
//! of an address gets past it. But TCP retries a dropped SYN for minutes, so the programs on `connect`
//! come to the same decision first and make the call fail at once.
#![cfg(target_arch = "bpf")]

use crate::object::context;
use aya_ebpf::{
    Global,
    bindings::{__sk_buff, BPF_F_NO_PREALLOC, bpf_sock, bpf_sock_addr},
    helpers::{
        bpf_sk_ancestor_cgroup_id, bpf_sk_cgroup_id, bpf_sk_lookup_tcp, bpf_sk_lookup_udp,
        bpf_sk_release, bpf_skb_ancestor_cgroup_id, bpf_skb_cgroup_id, bpf_skc_to_tcp_sock,
    },
    macros::{cgroup_skb, cgroup_sock_addr, map},
    maps::{HashMap, LpmTrie, lpm_trie::Key},
    programs::{SkBuffContext, SockAddrContext},
};
use core::ffi::c_void;
use headroom_agent_ebpf::network::{DNS_PORT, MAX_NETWORK_ENTRIES, MAX_OWNED_CGROUPS, Rule};

use crate::socket::{IPPROTO_TCP, LOOPBACK, MAX_LEVELS, Socket, TCP_NOTSENT_LOWAT};

/// An IPv6 address in network order. IPv4 addresses are mapped into `::ffff:0:0/96`.
type Address = [u32; 4];

/// The [`Rule`] of each network.
#[map]
static NETWORK_RULES: LpmTrie<Address, u8> =
    LpmTrie::with_max_entries(MAX_NETWORK_ENTRIES, BPF_F_NO_PREALLOC);

/// The node's ports that the operator has allowed.
#[map]
static HOST_PORTS: HashMap<u16, u8> =
    HashMap::with_max_entries(MAX_NETWORK_ENTRIES, BPF_F_NO_PREALLOC);

/// Whose task each cgroup is, by its ID in the v2 tree.
#[map]
static TASK_OWNERS: HashMap<u64, u64> =
    HashMap::with_max_entries(MAX_OWNED_CGROUPS, BPF_F_NO_PREALLOC);

/// The value of `TCP_NOTSENT_LOWAT` by which Headroom's own listeners admit isolated tasks.
#[unsafe(no_mangle)]
static OPEN_LISTENER: Global<u32> = Global::new(0);

const IPPROTO_ICMP: u32 = 1;
const IPPROTO_UDP: u32 = 17;
const IPPROTO_ICMPV6: u32 = 58;
const TCP_FLAGS_AT: usize = 13;
const SYN: u8 = 0x02;
const ACK: u8 = 0x10;
/// The state of a connected UDP socket too.
const TCP_ESTABLISHED: u32 = 1;
const CURRENT_NETNS: u64 = u64::MAX;
const MAPPED: u32 = 0xffff_u32.to_be();

const PASS: i32 = 1;
/// The caller gets EPERM.
const REFUSE: i32 = 0;
const DROP_QUIETLY: i32 = 2;

/// The kernel's `struct bpf_sock_tuple` for IPv6. All in network order.
#[repr(C)]
#[derive(Clone, Copy, Default)]
struct Tuple {
    source: Address,
    destination: Address,
    source_port: u16,
    port: u16,
}

/// Where a socket was created.
#[derive(Clone, Copy)]
struct Origin {
    cgroup_id: u64,
    /// 0: in no task.
    owner: u64,
}

impl Origin {
    /// `ancestor` gives the IDs of the cgroup and its ancestors, one for each level from 1 on, and then 0.
    #[inline(always)]
    fn new(cgroup_id: u64, mut ancestor: impl FnMut(i32) -> u64) -> Self {
        for level in 1..=MAX_LEVELS {
            let id = ancestor(level);
            if id == 0 {
                break;
            }
            // SAFETY: the kernel frees a deleted entry only after the program has returned.
            if let Some(owner) = unsafe { TASK_OWNERS.get(id) } {
                return Self { cgroup_id, owner: *owner };
            }
        }
        Self { cgroup_id, owner: 0 }
    }

    #[inline(always)]
    fn of(socket: Socket) -> Self {
        let mut cgroup = socket.cgroup();
        Self::new(cgroup.cgroup_id(), |_| {
            let id = cgroup.cgroup_id();
            cgroup = cgroup.parent();
            id
        })
    }

    #[inline(always)]
    const fn admits(self, sender: Self) -> bool {
        self.cgroup_id == sender.cgroup_id || (self.owner != 0 && self.owner == sender.owner)
    }
}

/// What the destination alone says.
enum Destination {
    Allowed,
    Denied,
    /// The receiving socket decides.
    Host,
}

#[inline(always)]
fn destination(tuple: &Tuple, is_routed_to_host: bool) -> Destination {
    let port = u16::from_be(tuple.port);
    let rule = NETWORK_RULES.get(Key::new(128, tuple.destination));
    let rule = rule.map_or(Rule::Remote as u8, |rule| *rule);
    if rule == Rule::Denied as u8 || (rule == Rule::Resolver as u8 && port != DNS_PORT) {
        Destination::Denied
    } else if (rule == Rule::Host as u8 || (rule == Rule::Remote as u8 && is_routed_to_host))
        // Nobody can listen on port 0. Packets without ports have it too.
        && port != 0
        && HOST_PORTS.get_ptr(port).is_none()
    {
        Destination::Host
    } else {
        Destination::Allowed
    }
}

#[inline(always)]
const fn is_ipv4(address: &Address) -> bool {
    address[0] == 0 && address[1] == 0 && address[2] == MAPPED
}

/// The socket that would receive the packet, or null. The caller releases it.
#[inline(always)]
fn receiver<const PROTOCOL: u32>(ctx: *mut c_void, tuple: &Tuple) -> *mut bpf_sock {
    let lookup = |tuple: *mut c_void, bytes: u32| {
        // SAFETY: `tuple` points to that many bytes.
        unsafe {
            match PROTOCOL {
                IPPROTO_TCP => bpf_sk_lookup_tcp(ctx, tuple.cast(), bytes, CURRENT_NETNS, 0),
                _ => bpf_sk_lookup_udp(ctx, tuple.cast(), bytes, CURRENT_NETNS, 0),
            }
        }
    };
    if is_ipv4(&tuple.destination) {
        let ports = u32::from(tuple.source_port) | u32::from(tuple.port) << 16;
        let mut short = [tuple.source[3], tuple.destination[3], ports];
        lookup((&raw mut short).cast(), 12)
    } else {
        lookup(core::ptr::from_ref(tuple).cast_mut().cast(), size_of::<Tuple>() as u32)
    }
}

/// Whether the TCP listener admits this sender. `None`: nobody listens. The tuple has no
/// source port, or an earlier connection in TIME_WAIT would hide the listener.
#[inline(always)]
fn listener_admits(ctx: *mut c_void, tuple: &Tuple, sender: Origin) -> Option<bool> {
    let listener = receiver::<IPPROTO_TCP>(ctx, tuple);
    if listener.is_null() {
        return None;
    }
    // SAFETY: the cast gives null or a `struct tcp_sock *`, which is not used after its release.
    unsafe {
        let admits = Socket::new(bpf_skc_to_tcp_sock(listener.cast()).cast()).is_some_and(|it| {
            it.field::<u32>(&TCP_NOTSENT_LOWAT) == OPEN_LISTENER.load()
                || Origin::of(it).admits(sender)
        });
        bpf_sk_release(listener.cast());
        Some(admits)
    }
}

#[cgroup_sock_addr(connect4)]
pub(crate) fn filter_connect4(ctx: SockAddrContext) -> i32 {
    let call = ctx.sock_addr;
    connect(call, [0, 0, MAPPED, context!(call, user_ip4)])
}

#[cgroup_sock_addr(connect6)]
pub(crate) fn filter_connect6(ctx: SockAddrContext) -> i32 {
    let call = ctx.sock_addr;
    let (a, b) = (context!(call, user_ip6[0]), context!(call, user_ip6[1]));
    connect(call, [a, b, context!(call, user_ip6[2]), context!(call, user_ip6[3])])
}

#[inline(always)]
fn connect(call: *mut bpf_sock_addr, mut address: Address) -> i32 {
    if context!(call, protocol) != IPPROTO_TCP {
        return PASS;
    }
    // The kernel takes the unspecified address for loopback.
    if address[3] == 0 && is_ipv4(&address) {
        address[3] = 0x7f00_0001_u32.to_be();
    } else if address[0] | address[1] | address[2] | address[3] == 0 {
        address[3] = 1_u32.to_be();
    }
    let port = context!(call, user_port) as u16;
    let tuple = Tuple { destination: address, port, ..Tuple::default() };
    match destination(&tuple, false) {
        Destination::Allowed => return PASS,
        Destination::Denied => return REFUSE,
        Destination::Host => {}
    }
    let own = context!(call, __bindgen_anon_1.sk);
    // SAFETY: the cast gives null or a `struct tcp_sock *`.
    let Some(own) = (unsafe { Socket::new(bpf_skc_to_tcp_sock(own.cast()).cast()) }) else {
        return PASS;
    };
    match listener_admits(call.cast(), &tuple, Origin::of(own)) {
        Some(true) => PASS,
        Some(false) => REFUSE,
        None => {
            // The caller expects ECONNREFUSED, which port 0 is sure to give.
            // SAFETY: these programs may write the field.
            unsafe { (&raw mut (*call).user_port).write_volatile(0) };
            PASS
        }
    }
}

#[cgroup_skb(egress)]
pub(crate) fn filter_egress(ctx: SkBuffContext) -> i32 {
    // What cannot be read does not pass.
    egress(&ctx).unwrap_or(REFUSE)
}

#[inline(always)]
fn egress(ctx: &SkBuffContext) -> Option<i32> {
    let packet = ctx.skb.skb;
    let mut tuple = Tuple::default();
    let (protocol, payload_at) = read_ip_header(ctx, &mut tuple)?;
    // Only the first packet of a connection is checked. Answers to others' connections pass.
    if protocol == IPPROTO_TCP
        && ctx.load::<u8>(payload_at + TCP_FLAGS_AT).ok()? & (SYN | ACK) != SYN
    {
        return Some(PASS);
    }
    let is_routed_to_host = context!(packet, ifindex) == LOOPBACK;
    match protocol {
        IPPROTO_TCP => tuple.port = ctx.load(payload_at + 2).ok()?,
        IPPROTO_UDP => [tuple.source_port, tuple.port] = ctx.load(payload_at).ok()?,
        IPPROTO_ICMP | IPPROTO_ICMPV6 => {}
        // Other protocols, and IPv6's extension headers, have no receiver that could be looked up.
        _ if is_routed_to_host => return Some(REFUSE),
        _ => {}
    }
    match destination(&tuple, is_routed_to_host) {
        Destination::Allowed => return Some(PASS),
        Destination::Denied => return Some(REFUSE),
        Destination::Host => {}
    }
    // SAFETY: `packet` is the context.
    let sender = unsafe {
        Origin::new(bpf_skb_cgroup_id(packet), |level| bpf_skb_ancestor_cgroup_id(packet, level))
    };
    let admits = match protocol {
        IPPROTO_TCP => listener_admits(packet.cast(), &tuple, sender),
        _ => datagram_socket_admits(packet, &tuple, sender),
    };
    // The lookup misses sockets that are bound to a device, so a packet without a receiver is dropped.
    Some(admits.map_or(DROP_QUIETLY, |admits| if admits { PASS } else { REFUSE }))
}

/// A socket that is connected to the sender has asked for its datagrams.
#[inline(always)]
fn datagram_socket_admits(packet: *mut __sk_buff, tuple: &Tuple, sender: Origin) -> Option<bool> {
    let socket = receiver::<IPPROTO_UDP>(packet.cast(), tuple);
    if socket.is_null() {
        return None;
    }
    let is_connected = context!(socket, state) == TCP_ESTABLISHED;
    // SAFETY: `socket` is not used after its release.
    unsafe {
        let ancestor = |level| bpf_sk_ancestor_cgroup_id(socket.cast(), level);
        let admits =
            is_connected || Origin::new(bpf_sk_cgroup_id(socket.cast()), ancestor).admits(sender);
        bpf_sk_release(socket.cast());
        Some(admits)
    }
}

/// Fills in the addresses. Returns the next protocol and the offset of its header.
#[inline(always)]
fn read_ip_header(ctx: &SkBuffContext, tuple: &mut Tuple) -> Option<(u32, usize)> {
    let start = ctx.load::<[u8; 10]>(0).ok()?;
    if start[0] >> 4 == 4 {
        let [source, destination] = ctx.load::<[u32; 2]>(12).ok()?;
        (tuple.source, tuple.destination) = ([0, 0, MAPPED, source], [0, 0, MAPPED, destination]);
        Some((start[9].into(), usize::from(start[0] & 0xf) * 4))
    } else {
        [tuple.source, tuple.destination] = ctx.load(8).ok()?;
        Some((start[6].into(), 40))
    }
}
