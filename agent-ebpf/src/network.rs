//! What the network programs share with the agent.

/// Index of traffic that lent sockets send.
pub const SENT: usize = 0;
/// Index of traffic that lent sockets receive.
pub const RECEIVED: usize = 1;

/// How many bottlenecks have limits of their own in each direction.
pub const PATHS: usize = 4;
/// The path of datagrams, and of the peers that have no other.
pub const DEFAULT_PATH: usize = 0;
/// Peers are told apart by a hash of their address, which is below this.
pub const PEER_SLOTS: usize = 1024;

/// The limits on lent sockets. The agent writes them, and they hold until the next agent starts.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// A round trip that takes this much longer than the connection's shortest has met a queue.
    pub queue_delay_us: u64,
    /// For each TCP socket, and for all other sockets together. 0: no limit.
    pub socket_bytes_per_s: [[u64; PATHS]; 2],
    pub path_of_peer: [[u8; PEER_SLOTS]; 2],
}

impl Pace {
    pub const UNLIMITED: Self = Self {
        queue_delay_us: 0,
        socket_bytes_per_s: [[0; PATHS]; 2],
        path_of_peer: [[DEFAULT_PATH as u8; PEER_SLOTS]; 2],
    };
}

/// Traffic that leaves or enters the node. The programs write it.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Traffic {
    /// Of lent sockets, by direction and path.
    pub bytes: [[u64; PATHS]; 2],
    /// Those of the bytes that met a queue.
    pub queued_bytes: [[u64; PATHS]; 2],
    /// The same by direction and peer. The counters wrap.
    pub queued_bytes_of_peer: [[u32; PEER_SLOTS]; 2],
    /// When the datagrams that have passed so far are paid for.
    pub datagrams_due_ns: [u64; 2],
    /// Keeps the fields below in a cache line that is seldom written.
    pub spare: [u64; 6],
    /// Packets that owners sent, at most one per millisecond. Receivers send acknowledgements.
    pub owner_packets: u64,
    /// The time of the last one.
    pub owner_seen_ns: u64,
    /// Its socket's cgroup in the v2 tree.
    pub owner_cgroup_id: u64,
}

/// What the sockets in a cgroup and its descendants are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum SocketClass {
    /// They are paced.
    Lent = 1,
    /// A socket stays in the cgroup that created it, also when its task becomes guaranteed.
    Promoted = 2,
}

/// What the filter does with packets to a network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Rule {
    /// They pass, unless the kernel routes them to this node.
    Remote = 0,
    /// They pass if the receiving socket is open to isolated tasks.
    Host = 1,
    Allowed = 2,
    Denied = 3,
    /// A name server in a denied network: only DNS passes.
    Resolver = 4,
}

/// The port of name servers.
pub const DNS_PORT: u16 = 53;
/// Maximum number of entries in each of the network programs' tables.
pub const MAX_NETWORK_ENTRIES: u32 = 4096;
/// Maximum number of cgroups whose owner the filter knows. Further tasks do not start.
pub const MAX_OWNED_CGROUPS: u32 = 32_768;

/// The first two bytes of the loopback addresses at which a container reaches the other services of its job.
pub const SERVICE_NETWORK: [u8; 2] = [127, 77];

/// The index of a UDP port in the table of reserved ports is its number plus this. That of a TCP port is its number.
pub const UDP_PORTS_AT: u32 = 1 << 16;
/// In that table: a lent task cannot ask for this port, but the kernel may choose it for port 0.
pub const RESERVED_BY_NUMBER: u8 = 1;
/// In that table: the kernel's choice is refused too.
pub const RESERVED_FULLY: u8 = 2;
