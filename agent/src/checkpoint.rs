//! Small JSON documents that must survive the agent, written atomically, and the scan that finds
//! containers again after a restart.

mod error;
mod format;
mod inspection;
mod recover;
mod state_file;
mod write_ahead;

pub use error::CheckpointError;
pub use format::FORMAT;
pub use inspection::inspect;
pub use recover::{Condition, CutShort, Quarantined, Recovered, Recovery, recover};
pub use state_file::{
    load, load_or_quarantine, load_or_quarantine_up_to, load_or_set_aside, save, save_compact,
    save_volatile,
};
pub(crate) use state_file::{overwrite, save_bytes, save_bytes_volatile};
pub(crate) use write_ahead::WriteAhead;
pub use write_ahead::replay;
