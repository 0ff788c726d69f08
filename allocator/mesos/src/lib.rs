//! Mesos' HTTP APIs for schedulers and operators. docs/reference/mesos-api.md lists the calls.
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
