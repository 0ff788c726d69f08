//! Reads what tasks and the node use: from eBPF programs, cgroup files and /proc.

pub mod files;
pub mod io_meter;
pub mod node;
#[allow(unsafe_code, reason = "it shares memory with eBPF programs")]
pub mod probe;
