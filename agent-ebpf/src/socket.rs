//! Reads the kernel's sockets, and finds the class of their cgroups.
#![cfg(target_arch = "bpf")]

use aya_ebpf::{
    Global,
    bindings::{BPF_F_NO_PREALLOC, bpf_sock},
    helpers::bpf_sk_ancestor_cgroup_id,
    macros::map,
    maps::HashMap,
};
use headroom_agent_ebpf::network::{MAX_NETWORK_ENTRIES, SocketClass};

use crate::kernel::{Css, load};

/// Declares offsets. The agent sets them by these names (agent/src/measure/probe/network.rs).
macro_rules! offsets {
    ($($name:ident),+) => {
        $(#[unsafe(no_mangle)] pub(crate) static $name: Global<u32> = Global::new(0);)+
    };
}

offsets!(SK_FAMILY, SK_STATE, SK_PORTS, SK_PROTOCOL, SK_CGROUP, SK_WMEM_ALLOC);
offsets!(SKB_SK, SKB_DEV, SKB_LEN, DEV_IFINDEX, TCP_RCV_RTT, TCP_NOTSENT_LOWAT);

const AF_INET: u16 = 2;
const AF_INET6: u16 = 10;
pub(crate) const IPPROTO_TCP: u32 = 6;
/// In every network namespace (`LOOPBACK_IFINDEX`).
pub(crate) const LOOPBACK: u32 = 1;
/// How many levels of cgroups are searched for a class.
pub(crate) const MAX_LEVELS: i32 = 8;

/// The [`SocketClass`] of cgroups, by their IDs in the v2 tree.
#[map]
static SOCKET_CLASSES: HashMap<u64, u8> =
    HashMap::with_max_entries(MAX_NETWORK_ENTRIES, BPF_F_NO_PREALLOC);

/// A `struct sock *`, or a pointer to a struct that begins with one.
#[derive(Clone, Copy)]
pub(crate) struct Socket(*const u8);

impl Socket {
    /// # Safety
    /// `pointer` must be null, or point to a `struct sock`.
    #[inline(always)]
    pub(crate) unsafe fn new(pointer: *const u8) -> Option<Self> {
        (!pointer.is_null()).then_some(Self(pointer))
    }

    /// # Safety
    /// `T` must be the type of the field.
    #[inline(always)]
    pub(crate) unsafe fn field<T: Copy>(self, offset: &Global<u32>) -> T {
        // SAFETY: `self` points to a socket.
        unsafe { load(self.0, offset) }
    }

    #[inline(always)]
    pub(crate) fn is_ip(self) -> bool {
        // SAFETY: the family has 16 bits.
        matches!(unsafe { self.field::<u16>(&SK_FAMILY) }, AF_INET | AF_INET6)
    }

    /// The cgroup in the v2 tree in which the socket was created.
    #[inline(always)]
    pub(crate) fn cgroup(self) -> Css {
        // SAFETY: the field points to a `struct cgroup`, which begins with its own css.
        unsafe { Css::new(self.field(&SK_CGROUP)) }
    }

    /// Whether the nearest cgroup that has a class is lent.
    #[inline(always)]
    pub(crate) fn is_lent(self) -> bool {
        let mut cgroup = self.cgroup();
        for _ in 0..MAX_LEVELS {
            let id = cgroup.cgroup_id();
            if id == 0 {
                break;
            }
            if let Some(class) = class_of(id) {
                return class == SocketClass::Lent as u8;
            }
            cgroup = cgroup.parent();
        }
        false
    }
}

/// Whether the socket is in or below a cgroup of this class. For packet programs, which cannot turn
/// every kind of socket into a [`Socket`].
#[inline(always)]
pub(crate) fn is_below(socket: *mut bpf_sock, class: SocketClass) -> bool {
    for level in 1..=MAX_LEVELS {
        // SAFETY: the verifier checks that this is a socket.
        let id = unsafe { bpf_sk_ancestor_cgroup_id(socket.cast(), level) };
        if id == 0 {
            break;
        }
        if class_of(id) == Some(class as u8) {
            return true;
        }
    }
    false
}

#[inline(always)]
fn class_of(cgroup_id: u64) -> Option<u8> {
    // SAFETY: the kernel frees a deleted entry only after the program has returned.
    unsafe { SOCKET_CLASSES.get(cgroup_id).copied() }
}
