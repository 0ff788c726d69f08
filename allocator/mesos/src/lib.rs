//! Shared code of the HTTP servers for Mesos' API: formats and status codes, paths, resources, and
//! the description of the allocator as a master.
#![forbid(unsafe_code)]
// These macros panic if the write fails, as it does on a full disk.
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

pub(crate) mod attribute;
pub(crate) mod chunked;
pub(crate) mod http;
pub(crate) mod master;
pub(crate) mod node;
pub(crate) mod operation;
pub mod operator;
pub mod paths;
pub(crate) mod resources;
pub mod scheduler;
pub(crate) mod stream_abort;
