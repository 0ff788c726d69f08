//! Opens a listener to the isolated tasks of its own machine.
//!
//! The agent's network filter keeps them from the machine's services. Headroom's own servers check their
//! callers and have changing ports, so they mark their sockets: with a value of `TCP_NOTSENT_LOWAT` that
//! is too large to have an effect. Only the owner of a socket can set it.

use nix::{
    libc, setsockopt_impl,
    sys::socket::{setsockopt, sockopt::SetUsize},
};
use std::os::fd::AsFd;

/// The mark.
pub const OPEN_LISTENER: u32 = 0x7f48_524d;

#[derive(Clone, Copy)]
struct NotSentLowat;
setsockopt_impl!(NotSentLowat, libc::IPPROTO_TCP, libc::TCP_NOTSENT_LOWAT, usize, SetUsize);

/// Marks a TCP socket. A kernel that refuses the option has no filter either.
pub fn open_to_tasks(listener: &impl AsFd) {
    let _ = setsockopt(listener, NotSentLowat, &(OPEN_LISTENER as usize));
}
