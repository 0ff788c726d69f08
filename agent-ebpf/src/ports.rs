//! The programs that keep the node's ports for its owners. They are an object of their own, because they read no kernel
//! structs, and their tables are large.
#![cfg_attr(target_arch = "bpf", no_std, no_main)]

mod bind;
mod object;
mod socket_limit;

#[cfg(not(target_arch = "bpf"))]
fn main() {
    eprintln!("these programs run in the kernel: build them with `cargo xtask build-ebpf`");
}
