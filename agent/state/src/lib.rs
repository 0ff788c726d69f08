//! The files in the state directory that must survive the agent.
#![cfg_attr(not(test), deny(unsafe_code))]
// These macros panic if the write fails, as it does on a full disk.
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

pub mod checkpoint;
pub mod identity;
