//! The allocator: the daemon round `headroom-allocator-core`.
//!
//! It owns the services (gRPC for agents, frameworks and operators; text for browsers and scrapers),
//! the clock, the registry on disk and the thread that the core runs on. That core decides who gets which
//! resources, and `headroom-jobs` what becomes of each job's tasks.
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
