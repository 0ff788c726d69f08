//! Containers of the node's Docker daemon.
//!
//! This crate makes every request to the daemon. It runs a container from its pull to its removal, in the task's
//! supervisor process. The container's cgroup is below the task's, which carries all limits. Docker sets none.
#![forbid(unsafe_code)]
// These macros panic if the write fails, as it does on a full disk.
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

mod availability;
mod backend;
mod body;
mod checks;
mod container_name;
mod create;
pub mod credentials;
mod daemon;
mod error;
mod exec;
mod exec_session;
mod files;
mod flags;
mod gc;
mod hooks;
mod image;
mod instance;
mod job_network;
mod lifecycle;
mod main_process;
mod mounts;
mod names;
mod namespaces;
mod options;
mod output;
mod parameter;
mod pull;
mod requests;
mod service;
mod start;
#[cfg(test)]
mod tests;
mod volume_check;

pub use availability::{ATTRIBUTE, watch};
pub use backend::Docker;
pub use daemon::Daemon;
pub use error::DockerError;
pub use gc::{Sweeper, absence};
pub use namespaces::{PROJECT_LABEL, SERVICE_LABEL};
pub use requests::Requests;
