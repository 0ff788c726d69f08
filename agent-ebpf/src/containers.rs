//! The programs that are loaded for single containers. They are an object of their own: they read no kernel structs,
//! so they work without BTF, and a kernel that lacks one of their maps can still load the others.
#![cfg_attr(target_arch = "bpf", no_std, no_main)]

mod gpu_access;
mod object;
mod redirect;
mod service_lookup;

#[cfg(not(target_arch = "bpf"))]
fn main() {
    eprintln!("these programs run in the kernel: build them with `cargo xtask build-ebpf`");
}
