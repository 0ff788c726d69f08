//! Reads what tasks and the node use: from eBPF programs, cgroup files and /proc.
#![cfg_attr(not(test), deny(unsafe_code))]
// These macros panic if the write fails, as it does on a full disk.
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

pub mod files;
pub mod io_meter;
#[allow(unsafe_code, reason = "it shares memory with eBPF programs")]
pub mod probe;
