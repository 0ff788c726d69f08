//! Ports for programs that bind them later, or again after a restart.

use std::{
    net::{Ipv4Addr, TcpListener},
    process,
    sync::atomic::{AtomicU32, Ordering},
};

/// The kernel gives ports from 32768 on to others, and agents give those from 31000 on to tasks.
const FIRST: u16 = 20_000;
const COUNT: u32 = 10_000;
/// Distance between the first ports of test processes that run at once. It has no factor in common
/// with [`COUNT`].
const SPREAD: u32 = 97;

/// The first of `count` free ports in a row. The tests of this process get other ones.
///
/// # Panics
/// There are none.
pub fn free_ports(count: u16) -> u16 {
    static TAKEN: AtomicU32 = AtomicU32::new(0);
    let is_free = |port| TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).is_ok();
    let next = |_| {
        let taken = TAKEN.fetch_add(count.into(), Ordering::Relaxed);
        let offset = process::id().wrapping_mul(SPREAD).wrapping_add(taken) % COUNT;
        FIRST + u16::try_from(offset).expect("below COUNT")
    };
    let mut firsts = (0..COUNT).map(next);
    firsts.find(|first| (*first..first + count).all(is_free)).expect("free ports")
}

/// A free port, which no other test of this process gets.
///
/// # Panics
/// There is none.
#[must_use]
pub fn free_port() -> u16 {
    free_ports(1)
}
