//! The node agent. It runs tasks in cgroups, measures each with the kernel's counters, and reclaims
//! lent resources when their owner needs them.

#![cfg_attr(not(test), deny(unsafe_code))]
// These macros panic if the write fails, as it does on a full disk.
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

pub mod config;
pub mod daemon;
pub mod guard;
pub mod http;
pub mod link;
pub mod meter;
pub mod migrate;
pub mod node;
pub mod signal;
pub mod tasks;
