//! Headroom's own APIs for agents, frameworks, jobs and operators, with the store of files, events and metrics.
#![forbid(unsafe_code)]
// These macros panic if the write fails, as it does on a full disk.
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

pub mod admission;
pub mod agents;
pub mod events;
pub mod frameworks;
pub mod images;
pub mod job_errors;
pub mod jobs;
pub mod limits;
pub mod members;
pub mod metrics;
pub mod operator;
pub mod reflection;
pub mod secrets;
pub mod store;
pub mod user_share;
