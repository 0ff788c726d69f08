//! Limits a download from a nearby host, which even the smallest window lets fill the link.
#![cfg(target_arch = "bpf")]

use crate::object::context;
use aya_ebpf::bindings::bpf_sock_ops;

/// The credit and the debt of a gate: about one pause.
const GATE_NS: u64 = 8_000_000;
/// A gate opens before the sender's probe, which comes after 2 ms or more. If that got no answer either,
/// the sender would wait for 200 ms.
const CLOSED_NS: u64 = 1_500_000;
const ACK: u32 = 0x10;

/// Pauses a download by withholding acknowledgements. The sender asks again after a few milliseconds,
/// with a tail loss probe (RFC 8985), and keeps its speed.
#[repr(C)]
pub(crate) struct Gate {
    /// 0: the gate is always open.
    pub(crate) bytes_per_s: u64,
    /// The socket's total at the last segment.
    bytes: u64,
    /// When these bytes are paid for.
    due_ns: u64,
    /// When the first acknowledgement of this pause was withheld. 0: there is no pause.
    closed_ns: u64,
    /// Whether `pace_egress` shall drop the segment that the socket is about to send.
    pub(crate) withholds: u64,
}

impl Gate {
    #[inline(always)]
    pub(crate) fn decide(&mut self, ops: *mut bpf_sock_ops, bytes: u64, now_ns: u64) {
        let new_bytes = bytes - core::mem::replace(&mut self.bytes, bytes);
        self.withholds = 0;
        if self.bytes_per_s == 0 {
            return;
        }
        let cost_ns = new_bytes * 1_000_000_000 / self.bytes_per_s;
        self.due_ns = (self.due_ns.max(now_ns - GATE_NS) + cost_ns).min(now_ns + GATE_NS);
        if context!(ops, skb_tcp_flags) != ACK || context!(ops, skb_len) != 0 {
            return;
        }
        if self.closed_ns == 0 && self.due_ns > now_ns {
            self.closed_ns = now_ns;
        } else if now_ns > self.closed_ns + CLOSED_NS {
            self.closed_ns = 0;
        }
        self.withholds = u64::from(self.closed_ns != 0);
    }
}
