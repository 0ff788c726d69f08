//! Runs containers, as processes or in Docker, and finds them again after a restart.

pub(crate) mod caches;
pub mod containers;
pub mod descriptors;
pub(crate) mod exec_streams;
pub(crate) mod inputs;
pub mod inspection;
pub mod network;
pub mod outputs;
pub mod peers;
pub mod recovery;
pub mod sandboxes;
#[allow(unsafe_code, reason = "it forks, and runs code between fork and exec")]
pub mod supervisor;
pub mod write_ahead;
