//! What all APIs of the allocator stand on: the thread that runs the core and the job engine, the registry, and
//! access control.
#![forbid(unsafe_code)]
// These macros panic if the write fails, as it does on a full disk.
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

pub mod access;
pub mod config;
pub mod convert;
pub mod driver;
pub mod jobs;
pub mod migrate;
pub mod state;
