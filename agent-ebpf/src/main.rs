//! The kernel programs, one file per hook. `cargo xtask build-ebpf` builds them.
#![cfg_attr(target_arch = "bpf", no_std, no_main, feature(asm_experimental_arch))]

mod accounts;
mod atomic;
mod block;
mod empty;
mod filter;
mod fsync;
mod gate;
mod kernel;
mod maps;
mod object;
mod offsets;
mod pacing;
mod pacing_packets;
mod page_reads;
mod sched;
mod socket;
mod socket_bytes;
mod traffic;
mod waiting;

#[cfg(not(target_arch = "bpf"))]
fn main() {
    eprintln!("these programs run in the kernel: build them with `cargo xtask build-ebpf`");
}
