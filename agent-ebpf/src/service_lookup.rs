//! Hands a container's connections to the other services of its job to one socket, whatever their port.
#![cfg(target_arch = "bpf")]

use aya_ebpf::{
    bindings::sk_action::SK_PASS,
    macros::{map, sk_lookup},
    maps::SockMap,
    programs::SkLookupContext,
};
use headroom_agent_ebpf::network::SERVICE_NETWORK;

use crate::object::context;

const AF_INET: u32 = 2;
const IPPROTO_TCP: u32 = 6;

#[map]
static FORWARDER: SockMap = SockMap::with_max_entries(1, 0);

/// The kernel continues with the assigned socket, or with its own lookup.
#[sk_lookup]
pub(crate) fn service_lookup(ctx: SkLookupContext) -> u32 {
    let [a, b, ..] = context!(ctx.lookup, local_ip4).to_ne_bytes();
    if context!(ctx.lookup, family) == AF_INET
        && context!(ctx.lookup, protocol) == IPPROTO_TCP
        && a == SERVICE_NETWORK[0]
        && b == SERVICE_NETWORK[1]
    {
        let _ = FORWARDER.redirect_sk_lookup(&ctx, 0, 0);
    }
    SK_PASS
}
