//! Small JSON documents that must survive the agent, written atomically.

mod error;
mod format;
pub mod state_file;

pub use error::CheckpointError;
pub use format::FORMAT;
pub use state_file::{
    load, load_or_quarantine, load_or_quarantine_up_to, load_or_set_aside, save, save_compact,
    save_volatile,
};
pub use state_file::{overwrite, save_bytes, save_bytes_volatile};
