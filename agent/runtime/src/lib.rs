//! Starts, isolates and supervises tasks, and finds them again after a restart of the agent.
//!
//! `containers` describes a task, `containerizer` starts and removes it, and `supervisor` is the process that runs it.
#![cfg_attr(not(test), deny(unsafe_code))]
// These macros panic if the write fails, as it does on a full disk.
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

pub mod caches;
pub mod containerizer;
pub mod containers;
pub mod descriptors;
pub mod exec_streams;
pub mod inputs;
pub mod inspection;
pub mod network;
pub mod outputs;
pub mod peers;
pub mod recovery;
pub mod sandbox;
pub mod sandboxes;
#[allow(unsafe_code, reason = "it forks, and runs code between fork and exec")]
pub mod supervisor;
pub mod write_ahead;
