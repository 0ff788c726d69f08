//! What the allocator and the agent both do as daemons: they accept connections, ask who calls, refuse
//! web pages of others, write messages, store input files, and keep a log.
#![forbid(unsafe_code)]
// These macros panic if the write fails, as it does on a full disk.
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

pub mod callers;
pub mod children;
pub mod clock;
pub mod connections;
pub mod descriptors;
pub mod exec_process;
pub mod file;
pub mod isolation_hint;
pub mod lending_report;
pub mod log;
pub mod mesos;
pub mod origin;
pub mod ownership;
pub mod private_variables;
pub mod redaction;
pub mod registry_login;
pub mod route;
pub mod s3;
pub mod store;
pub mod subcontainer;
pub mod task_access;
pub mod timestamps;
pub mod transfer;
pub mod users;
pub mod wire;
