//! The allocator's daemon. It starts, takes part in the election, and assembles the service and the APIs for each
//! term. README.md lists their crates.
#![forbid(unsafe_code)]
// These macros panic if the write fails, as it does on a full disk.
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

pub mod daemon;
pub mod http;

pub use daemon::{
    boxed::{Boxed, serve, start},
    leader::Running,
    serve_error::ServeError,
};
