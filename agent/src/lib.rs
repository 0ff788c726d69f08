//! The node agent. It runs tasks in cgroups, measures each with the kernel's counters, and reclaims
//! lent resources when their owner needs them.

#![cfg_attr(not(test), deny(unsafe_code))]
// These macros panic if the write fails, as it does on a full disk.
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

// It comes first, because the other modules use its macro `log_line!`.
#[macro_use]
#[allow(unsafe_code, reason = "it wraps system calls")]
pub mod sys;

pub mod cgroup;
pub mod config;
pub mod daemon;
pub mod guard;
pub mod http;
pub mod link;
pub mod measure;
pub mod meter;
pub mod migrate;
pub mod runtime;
pub mod sandbox;
pub mod state;
pub mod tasks;
